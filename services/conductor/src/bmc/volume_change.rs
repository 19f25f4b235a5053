//! Tells which of the agent's disks a change of controller volumes may have removed.

use bessemer_domain::model::node::Disk;
use bessemer_domain::model::survey::identity::{has_similar_size, is_volume};

use super::hidden::{have_same_serial, is_same};
use super::storage::{Storage, disk_of};

/// A finished change of volumes.
pub(crate) struct VolumeChange {
    pub(crate) deleted_sizes: Vec<u64>,
    pub(crate) after: Storage,
}

impl VolumeChange {
    /// In doubt the answer is yes: a disk that is wrongly expected would stop the next cleaning.
    pub(crate) fn may_have_removed(&self, disk: &Disk) -> bool {
        if self.after.volumes.iter().any(|it| is_same(disk, &it.disk)) {
            return false;
        }
        if is_volume(disk) {
            return !self.deleted_sizes.is_empty();
        }
        let has_size =
            |size: &u64| has_similar_size(disk, &Disk { size_bytes: *size, ..Disk::default() });
        // A drive may have joined a volume, and not every BMC says which.
        let mut drives = self.after.drives.iter().map(|it| &it.1);
        self.deleted_sizes.iter().any(has_size)
            || drives.any(|drive| {
                let is_other = have_same_serial(&disk.serial, &drive.serial) == Some(false);
                is_same(disk, drive) || (!is_other && has_similar_size(disk, &disk_of(drive)))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_deleted_volumes_and_drives_of_the_controller_may_be_removed() {
        for (serial, wwn, size_bytes, by_creation, by_deletion) in [
            ("DRIVE", "", 900, true, true),
            ("", "", 1000, true, true),
            ("OTHER", "", 1000, false, false),
            ("", "", 2000, false, true),
            ("", "0x600508b1001c0001", 1000, false, true),
        ] {
            let disk =
                Disk { serial: serial.into(), wwn: wwn.into(), size_bytes, ..Disk::default() };
            for (deleted_sizes, expected) in [(vec![], by_creation), (vec![2000], by_deletion)] {
                let drive = bessemer_hardware::Disk {
                    serial: "DRIVE".into(),
                    size_bytes: 1000,
                    ..Default::default()
                };
                let after = Storage { drives: vec![(String::new(), drive)], volumes: Vec::new() };
                let change = VolumeChange { deleted_sizes, after };
                assert_eq!(change.may_have_removed(&disk), expected, "{disk}");
            }
        }
    }
}
