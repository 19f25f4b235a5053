//! Drives that erase themselves, including the spare blocks that cannot be written to.

use std::fs::File;
use std::io;
use std::path::Path;

use bessemer_domain::disk::erasure::Level;
use bessemer_domain::disk::survey::Access;

use super::ata;
use crate::machine::{FoundDisk, Machine};
use crate::{inventory, nvme, survey};

const HDPARM: &str = "hdparm";

/// The command set by which a drive may erase itself.
#[derive(Debug, Clone, Copy)]
pub(super) enum Drive {
    Nvme,
    Ata,
}

impl Drive {
    pub(super) fn of(found: &FoundDisk) -> Option<Self> {
        if !inventory::is_whole_local_disk(found) {
            return None;
        }
        let is_nvme = found.path.file_name()?.to_string_lossy().starts_with("nvme");
        // Behind a USB bridge or a RAID controller, a SATA drive has another vendor.
        if is_nvme { Some(Self::Nvme) } else { (found.disk.vendor == "ATA").then_some(Self::Ata) }
    }

    /// Returns the technique and its level. An error leaves the drive unchanged, or erased in part.
    pub(super) fn erase(self, found: &FoundDisk) -> io::Result<(&'static str, Level)> {
        let (technique, purges) = match self {
            Self::Nvme => {
                let technique = nvme::erase(&open(&found.path)?)?;
                (technique, technique != nvme::FORMAT_USER_DATA)
            }
            // NIST SP 800-88 does not rely on this command to reach the spare blocks of flash.
            Self::Ata => {
                let technique = ata::erase(Path::new(HDPARM), &found.path)?;
                // Only the enhanced mode reaches remapped sectors.
                (technique, found.disk.rotational && technique.ends_with("enhanced"))
            }
        };
        Ok((technique, if purges { Level::Purge } else { Level::Clear }))
    }
}

/// Unlocks the drives that an interrupted ATA erase has left locked. From Linux 6.18 on, such a
/// drive has no capacity until it is scanned again.
pub(crate) fn unlock_drives(machine: &Machine) {
    let locked = machine.media().into_iter().filter(|it| it.access == Access::Locked);
    for found in locked.map(|it| survey::found(&it)) {
        recover(&found);
        let Some(device) = inventory::sysfs_of(&found.path).map(|it| it.join("device")) else {
            continue;
        };
        // The scan of its host has libata read the drive's state again.
        let host = found.disk.hctl.split(':').next().unwrap_or_default();
        let scans = [
            (format!("/sys/class/scsi_host/host{host}/scan").into(), "- - -"),
            (device.join("rescan"), "1"),
        ];
        for (file, request) in scans {
            if let Err(error) = std::fs::write(&file, request) {
                tracing::warn!(disk = found.disk.name, %error, "cannot scan a drive again");
            }
        }
    }
}

/// Makes a drive usable again after an erasure that was interrupted. An unrecovered drive fails at
/// its first read.
pub(super) fn recover(found: &FoundDisk) {
    let recovered = match Drive::of(found) {
        Some(Drive::Nvme) => {
            open(&found.path).and_then(|device| nvme::finish_sanitize(&device).map(drop))
        }
        Some(Drive::Ata) => ata::unlock(Path::new(HDPARM), &found.path),
        None => Ok(()),
    };
    if let Err(error) = recovered {
        tracing::info!(disk = found.disk.name, %error, "cannot check for an interrupted erasure");
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).open(path)
}
