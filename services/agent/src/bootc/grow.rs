//! Gives the scratch space to the root file system that bootc has installed before it.

use std::io;
use std::path::Path;
use std::process::Command;

use bessemer_configdrive::MAX_SIZE_BYTES;
use bessemer_image::partition::{Extent, Table};

use super::scratch::{self, STORAGE};
use crate::disk::OpenDisk;
use crate::partition;
use crate::program::run_checked;
use crate::task::TaskError;

const MIB: u64 = 1 << 20;

/// Extends the last partition, which is bootc's root, up to the room for a config drive, and grows its file system. Returns a
/// line for the installation's log: the system boots even if its file system could not be grown.
pub(super) fn root(path: &Path) -> Result<String, TaskError> {
    let disk = OpenDisk::open(path)?;
    let no_table = || TaskError::ContainerFailed {
        message: format!("bootc left no GPT with a partition on {}", disk.name()),
    };
    let Some(Table::Gpt(mut table)) = partition::read(&disk)? else { return Err(no_table()) };
    table.stretch_to(disk.geometry());
    let end_bytes = table.usable().end.saturating_sub(MAX_SIZE_BYTES) / MIB * MIB;
    let root = table.extend_last(end_bytes).ok_or_else(no_table)?;
    partition::write_gpt(&table, &disk)?;
    let grown = file_system(&disk, root.extent);
    scratch::release(path)?;
    let size_mib = root.extent.size_bytes / MIB;
    Ok(match grown {
        Ok(()) => format!("The root file system was grown to {size_mib} MiB."),
        Err(error) => format!(
            "The root partition has {size_mib} MiB, but its file system was not grown: {error}"
        ),
    })
}

fn file_system(disk: &OpenDisk, extent: Extent) -> io::Result<()> {
    let has = |offset_bytes: u64, magic: &[u8]| {
        let mut found = vec![0; magic.len()];
        disk.could_read_at(&mut found, extent.offset_bytes + offset_bytes) && found == magic
    };
    let device = scratch::attach(disk, extent.range(), false)?;
    let mount = |kind: &str| {
        run_checked(Command::new("mount").args(["-t", kind]).arg(&device).arg(STORAGE))
    };
    if has(0, b"LUKS") {
        Err(io::Error::other("it is encrypted"))
    } else if has(0, b"XFSB") {
        mount("xfs")?;
        run_checked(Command::new("xfs_growfs").arg(STORAGE))
    } else if has(0x1_0040, b"_BHRfS_M") {
        mount("btrfs")?;
        run_checked(Command::new("btrfs").args(["filesystem", "resize", "max", STORAGE]))
    } else if has(0x438, &[0x53, 0xef]) {
        // resize2fs demands a check. Its exit status is not 0 after a harmless repair, and resize2fs refuses real damage.
        run_checked(Command::new("e2fsck").arg("-fp").arg(&device)).ok();
        run_checked(Command::new("resize2fs").arg(&device))
    } else {
        Err(io::Error::other("its type is unknown"))
    }
}
