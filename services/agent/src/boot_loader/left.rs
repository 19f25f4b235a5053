//! The system that a deployment leaves behind on another disk. The machine must not boot it, mount
//! its partitions by their ids, or read its config drive.

use std::path::Path;

use bessemer_domain::Reason;
use bessemer_domain::model::Problem;
use bessemer_domain::model::node::Disk;
use bessemer_domain::model::survey::Fate;
use bessemer_image::partition::Table;

use super::esp::{self, Signature};
use crate::disk::OpenDisk;
use crate::machine::Machine;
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

/// The system before, on a disk that must not be changed.
#[derive(Debug)]
pub(crate) struct ProtectedSystem {
    disk: Disk,
    signatures: Vec<Signature>,
}

impl ProtectedSystem {
    /// `written` is the name of the new system's disk.
    pub(crate) fn of(machine: &Machine, written: &str) -> Option<Self> {
        let (disk, _) = machine.left_disk(written).filter(|it| it.1 == Fate::Protected)?;
        let signatures = esp::signatures(&OpenDisk::open_read_only(Path::new(&disk.name)).ok()?);
        Some(Self { disk, signatures: signatures.ok()? })
    }

    /// Refuses an image with this table if it has the ids of this system's partitions.
    pub(crate) fn check(&self, table: Option<&Table>) -> Result<(), TaskError> {
        let is_copy = |it: &Signature| *it != [0; 16] && self.signatures.contains(it);
        if !esp::signatures_in(table).iter().any(is_copy) {
            return Ok(());
        }
        let message = format!(
            "the protected disk {} has the old system, with the same partition ids as the image, so \
             the machine could boot or mount either; nothing was written. Remove that disk or its \
             protection, or use another image",
            self.disk
        );
        Err(Problem::new(Reason::AmbiguousRootDevice, message).into())
    }
}
