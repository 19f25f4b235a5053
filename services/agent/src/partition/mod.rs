//! Partition layout, and table I/O ordered so that a crash always leaves a readable table.

pub(crate) mod layout;

use bessemer_image::partition::{Gpt, Mbr, Patch, Table, protective};

use crate::disk::{DiskError, OpenDisk};

/// The table of `disk`; `None` when it has none that is valid.
pub(crate) fn read(disk: &OpenDisk) -> Result<Option<Table>, DiskError> {
    Table::read(disk.geometry(), |bytes, offset| disk.read_at(bytes, offset))
}

/// Writes both copies of a GPT, the backup first, and the protective MBR.
pub(crate) fn write_gpt(gpt: &Gpt, disk: &OpenDisk) -> Result<(), DiskError> {
    for copy in gpt.copies(disk.geometry()) {
        for Patch { offset_bytes, bytes } in copy {
            disk.write_at(&bytes, offset_bytes)?;
        }
        disk.flush()?;
    }
    let mut sector = [0; 512];
    disk.read_at(&mut sector, 0)?;
    if let Some(protective) = protective(&sector, disk.geometry()) {
        disk.write_at(&protective, 0)?;
        disk.flush()?;
    }
    Ok(())
}

/// Writes an MBR.
pub(crate) fn write_mbr(mbr: &Mbr, disk: &OpenDisk) -> Result<(), DiskError> {
    disk.write_at(mbr.sector(), 0)?;
    disk.flush()
}
