//! Tells which of the agent's disks a change of controller volumes may have removed.

use bessemer_domain::model::node::Disk;
use bessemer_domain::model::survey::identity::{has_similar_size, have_same_id, is_volume};

use super::hidden::{have_same_serial, is_same};
use super::storage::{Storage, disk_of};

/// A finished change of volumes.
pub(crate) struct VolumeChange {
    /// The sizes and WWNs of the volumes before the step, where the BMC gives them.
    pub(crate) earlier: Vec<Disk>,
    pub(crate) deletes: bool,
    pub(crate) after: Storage,
}

impl VolumeChange {
    /// In doubt the answer is yes: a disk that is wrongly expected would stop the next cleaning.
    /// `disk` is one of the `known` disks. `was_present` means that this plan's agent has seen it.
    pub(crate) fn may_have_removed(&self, disk: &Disk, known: &[Disk], was_present: bool) -> bool {
        if self.after.volumes.iter().any(|it| is_same(disk, &it.disk)) {
            return false;
        }
        let fits =
            |it: &&Disk| have_same_id(disk, it).unwrap_or_else(|| has_similar_size(disk, it));
        let earlier = self.earlier.iter().filter(fits).count();
        let is_unlisted =
            was_present && earlier == 0 && self.earlier.iter().all(|it| it.size_bytes > 0);
        // A failed attempt or an operator may have deleted it before this step.
        if !is_unlisted && (is_volume(disk) || disk.serial.is_empty()) {
            return self.deletes || earlier == 0;
        }
        // Each volume is one disk, and the WWNs of other disks may show which.
        let identified = known.iter().filter(|it| is_volume(it) && has_similar_size(disk, it));
        let may_be_earlier = earlier > identified.count();
        let names_members = self.after.volumes.iter().all(|it| !it.drives.is_empty());
        if names_members && self.after.single_drives().any(|it| is_same(disk, &it.1)) {
            return self.deletes && may_be_earlier;
        }
        // A drive may have joined a volume.
        let mut drives = self.after.drives.iter().map(|it| &it.1);
        (self.deletes && may_be_earlier)
            || drives.any(|drive| {
                let is_other = have_same_serial(&disk.serial, &drive.serial) == Some(false);
                is_same(disk, drive) || (!is_other && has_similar_size(disk, &disk_of(drive)))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sized(sizes: &[u64]) -> Vec<Disk> {
        sizes.iter().map(|it| Disk { size_bytes: *it, ..Disk::default() }).collect()
    }

    #[test]
    fn wwn_of_a_deleted_volume_overrides_its_size() {
        let disk = |wwn: &str, size_bytes| Disk { wwn: wwn.into(), size_bytes, ..Disk::default() };
        let earlier = vec![disk("0x600508b1001c0001", 2000)];
        let change = VolumeChange { earlier, deletes: true, after: Storage::default() };
        assert!(change.may_have_removed(&disk("0x600508b1001c0001", 2150), &[], true));
        assert!(!change.may_have_removed(&disk("0x600508b1001c0002", 2000), &[], true));
    }

    #[test]
    fn only_deleted_volumes_and_drives_of_the_controller_may_be_removed() {
        for (serial, wwn, size_bytes, by_creation, by_deletion) in [
            ("DRIVE", "", 900, true, true),
            ("", "", 1000, true, true),
            ("OTHER", "", 1000, false, false),
            ("", "", 2000, false, true),
            ("", "0x600508b1001c0001", 2000, false, true),
            ("", "0x600508b1001c0001", 3000, true, true),
        ] {
            let disk =
                Disk { serial: serial.into(), wwn: wwn.into(), size_bytes, ..Disk::default() };
            for (deletes, expected) in [(false, by_creation), (true, by_deletion)] {
                let drive = bessemer_hardware::Disk {
                    serial: "DRIVE".into(),
                    size_bytes: 1000,
                    ..Default::default()
                };
                let after = Storage {
                    drives: vec![(String::new(), drive)],
                    volumes: vec![bessemer_hardware::Volume::default()],
                };
                let change = VolumeChange { earlier: sized(&[2000]), deletes, after };
                assert_eq!(change.may_have_removed(&disk, &[], false), expected, "{disk}");
            }
        }
    }

    #[test]
    fn present_disk_stays_if_it_fits_no_earlier_volume() {
        for wwn in ["0x600508b1001c0001", "0x5000c500a1b2c3d4", ""] {
            let disk = Disk { wwn: wwn.into(), size_bytes: 3000, ..Disk::default() };
            for (size, expected) in [(2000, false), (3000, true), (0, true)] {
                let after = Storage::default();
                let change = VolumeChange { earlier: sized(&[size]), deletes: true, after };
                assert_eq!(change.may_have_removed(&disk, &[], true), expected, "{wwn} {size}");
            }
        }
    }

    #[test]
    fn disk_of_a_deleted_volumes_size_stays_if_another_disk_was_that_volume() {
        let nvme = Disk { serial: "NVME".into(), size_bytes: 2000, ..Disk::default() };
        let volume = Disk { wwn: "0x600508b1001c0001".into(), size_bytes: 2000, ..Disk::default() };
        let known = [nvme, volume];
        for (earlier_sizes, expected) in [(vec![2000], false), (vec![2000, 2000], true)] {
            let change = VolumeChange {
                earlier: sized(&earlier_sizes),
                deletes: true,
                after: Storage::default(),
            };
            assert_eq!(change.may_have_removed(&known[0], &known, true), expected);
            assert!(change.may_have_removed(&known[1], &known, true));
        }
    }
}
