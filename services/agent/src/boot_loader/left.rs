//! The system that a deployment leaves behind on another disk. The machine must not boot it, mount
//! its partitions by their ids, or read its config drive.

use std::path::Path;

use bessemer_domain::inspection::Disk;
use bessemer_image::partition::Table;

use crate::disk::OpenDisk;
use crate::task::TaskError;
use crate::{config_drive, partition};

/// Erases the disk's config drive, boot code and partition table. The data in its partitions stays.
pub(super) fn disable(left: &Disk) -> Result<(), TaskError> {
    let disk = OpenDisk::open(Path::new(&left.name))?;
    let Some(table) = partition::read(&disk)? else { return Ok(()) };
    for extent in config_drive::existing(&disk, &table)? {
        disk.zero(extent.offset_bytes, extent.size_bytes)?;
    }
    // The table goes last, so that a repeated task still finds the config drive.
    disk.flush()?;
    let sector_bytes = disk.sector_bytes();
    if matches!(table, Table::Gpt(_)) {
        disk.zero(disk.size_bytes() - sector_bytes, sector_bytes)?;
        disk.zero(sector_bytes, sector_bytes)?;
    }
    disk.zero(0, sector_bytes)?;
    disk.flush()?;
    disk.reread_partition_table();
    tracing::info!(disk = left.name, "erased the partition table of the old system");
    Ok(())
}
