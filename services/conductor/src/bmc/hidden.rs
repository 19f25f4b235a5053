//! Finds the drives and volumes that a BMC lists and an agent does not see, such as hot spares.

use bessemer_domain::model::disks::selected;
use bessemer_domain::model::erasure::{Erasure, Medium, Outcome};
use bessemer_domain::model::node::{Disk, DiskPolicy};
use bessemer_domain::model::survey::identity::{has_similar_size, have_same_id, is_volume};
use bessemer_domain::model::survey::{Location, Survey};
use bessemer_hardware::{self as hardware, Volume};

use super::storage::{Storage, disk_of, matches_any, names_one_disk};

/// A shorter text could be part of any serial number.
const SERIAL_LENGTH_MIN: usize = 4;

/// `None` unless both have one. One side may add the model, a vendor's prefix or further digits.
pub(super) fn have_same_serial(one: &str, other: &str) -> Option<bool> {
    (one.len().min(other.len()) >= SERIAL_LENGTH_MIN)
        .then(|| one.ends_with(other) || other.ends_with(one) || is_extension(one, other))
}

/// SAS drives report 20 characters to Linux, of which BMCs show the first eight.
fn is_extension(seen: &str, listed: &str) -> bool {
    seen.starts_with(listed) && seen.len() >= 2 * listed.len()
}

/// Either id is enough: an NVMe namespace has another WWN than its drive.
pub(super) fn is_same(seen: &Disk, listed: &hardware::Disk) -> bool {
    have_same_id(seen, &disk_of(listed)) == Some(true)
        || have_same_serial(&seen.serial, &listed.serial) == Some(true)
}

fn take(disks: &mut Vec<&Disk>, matches: impl Fn(&Disk) -> bool) -> bool {
    disks.iter().position(|it| matches(it)).map(|index| disks.remove(index)).is_some()
}

/// The result of a comparison with the agent's disks.
struct Hidden<'a> {
    volumes: Vec<&'a Volume>,
    drives: Vec<&'a (String, hardware::Disk)>,
    /// The agent's disks that are none of the BMC's.
    unmatched: Vec<Disk>,
}

/// Each disk of the agent stands for one volume or drive: by an id, or else by its size.
fn find<'a>(storage: &'a Storage, seen: &[Disk]) -> Hidden<'a> {
    let is_seen = |listed: &hardware::Disk| seen.iter().any(|it| is_same(it, listed));
    let listed = storage.drives.iter().map(|it| &it.1);
    let listed: Vec<_> = listed.chain(storage.volumes.iter().map(|it| &it.disk)).collect();
    let mut rest: Vec<_> =
        seen.iter().filter(|it| !listed.iter().any(|own| is_same(it, own))).collect();

    // The agent sees the drives of a firmware RAID, or of a volume that passes one through.
    let is_exposed = |volume: &Volume| {
        let mut members = storage.drives.iter().filter(|it| Storage::is_in(volume, it));
        !volume.drives.is_empty() && members.all(|it| is_seen(&it.1))
    };
    let mut volumes: Vec<_> = storage.volumes.iter().collect();
    volumes.retain(|volume| {
        // Controllers give Linux another serial number for a volume than the BMC.
        let own = Disk { serial: String::new(), ..disk_of(&volume.disk) };
        // An NVMe namespace is not a SCSI volume.
        let is_other = |it: &Disk| {
            have_same_id(it, &own).is_some()
                || (own.wwn.starts_with("0x6") && it.wwn.starts_with("eui."))
        };
        let fits = |it: &Disk| has_similar_size(it, &own) && !is_other(it);
        !(is_seen(&volume.disk) || is_exposed(volume) || take(&mut rest, fits))
    });

    let mut drives: Vec<&(String, hardware::Disk)> = Vec::new();
    for drive in storage.single_drives() {
        let own = disk_of(&drive.1);
        let fits = |it: &Disk| {
            has_similar_size(it, &own) && have_same_serial(&it.serial, &own.serial).is_none()
        };
        // Some BMCs list a drive under two controllers.
        let is_repeated = drives.iter().any(|it| it.0 != drive.0 && is_same(&own, &it.1));
        if !(is_seen(&drive.1) || is_repeated || take(&mut rest, fits)) {
            drives.push(drive);
        }
    }
    Hidden { volumes, drives, unmatched: rest.into_iter().cloned().collect() }
}

/// Whether the BMC lists a controller's drives, and the agent sees what may be another volume.
pub(crate) fn may_omit_volume(storage: &Storage, seen: &Survey) -> bool {
    let disks: Vec<_> = seen.physical().map(|it| it.disk.clone()).collect();
    let Hidden { drives, unmatched, .. } = find(storage, &disks);
    let fixed = seen.physical().filter(|it| it.location == Location::Local && it.bus.rank() == 0);
    // A mirror has the size of its drives, so it may have been matched with one of those.
    let is_unlisted = |disk: &Disk| {
        let mut volumes = storage.volumes.iter().map(|it| &it.disk);
        !volumes.any(|it| is_same(disk, it) || has_similar_size(disk, &disk_of(it)))
            && !storage.drives.iter().any(|it| is_same(disk, &it.1))
    };
    let mut others =
        fixed.map(|it| &it.disk).filter(|it| unmatched.contains(it) || is_unlisted(it));
    !drives.is_empty() && others.any(|it| is_volume(it) || it.serial.is_empty())
}

/// Rewrites the entries that protect a hidden drive, so that they need not match a disk of the
/// agent. They still protect the drive if it appears.
pub(crate) fn make_optional(storage: &Storage, policy: &mut DiskPolicy, seen: &Survey) {
    let disks: Vec<_> = seen.physical().map(|it| it.disk.clone()).collect();
    let Hidden { drives, unmatched, .. } = find(storage, &disks);
    // The drive may belong to that volume.
    if may_omit_volume(storage, seen) {
        return;
    }
    let is_certain = |drive: &Disk| {
        !drive.serial.is_empty() && !unmatched.iter().any(|it| has_similar_size(it, drive))
    };
    let drives = drives.iter().filter(|it| storage.volume_without_drives(&it.0).is_none());
    let drives: Vec<_> = drives.map(|it| disk_of(&it.1)).filter(is_certain).collect();
    for entry in policy.skip.iter_mut().filter(|it| names_one_disk(it) && !matches_any(it, seen)) {
        if let [drive] = selected(entry, &drives)[..] {
            *entry = [("serial".to_owned(), format!("<in> {}", drive.serial))].into();
        }
    }
}

/// The entries that a report lacks. Its first `present` media are the agent's, and the others are
/// missing disks.
pub(crate) fn unreported(
    storage: &Storage,
    policy: &DiskPolicy,
    erasure: &Erasure,
    present: usize,
) -> Vec<Medium> {
    let disks = |media: &[Medium]| {
        let disk = |it: &Medium| Disk {
            size_bytes: it.size_bytes,
            serial: it.serial.clone(),
            wwn: it.wwn.clone(),
            ..Disk::default()
        };
        media.iter().filter(|it| it.media_type != "software array").map(disk).collect::<Vec<_>>()
    };
    let reported = disks(&erasure.media);
    let is_new = |listed: &hardware::Disk| !reported.iter().any(|it| is_same(it, listed));
    let entry = |listed: &hardware::Disk, note: String| {
        let disk = disk_of(listed);
        let is_required = erasure.minimum_level.is_some() && !policy.skips(&disk);
        Medium::of(&disk).with(if is_required { Outcome::Failed } else { Outcome::Skipped }, note)
    };
    let unknown = |listed, note: String| Medium::of(&disk_of(listed)).with(Outcome::Unknown, note);

    let hidden = find(storage, &disks(&erasure.media[..present]));
    let mut media = Vec::new();
    for volume in hidden.volumes.iter().filter(|it| is_new(&it.disk)) {
        let note = format!("RAID controller `{}` hides this volume", volume.controller);
        media.push(entry(&volume.disk, note));
    }
    for drive in storage.drives.iter().filter(|it| is_new(&it.1)) {
        let volumes = storage.volumes.iter().filter(|it| Storage::is_in(it, drive));
        let ids: Vec<_> = volumes.map(|it| it.disk.id.as_str()).collect();
        if !ids.is_empty() {
            let note =
                format!("a drive of volume `{}`; its other space is not erased", ids.join("`, `"));
            media.push(unknown(&drive.1, note));
        }
    }
    for (controller, drive) in hidden.drives.into_iter().filter(|it| is_new(&it.1)) {
        media.push(if let Some(volume) = storage.volume_without_drives(controller) {
            let id = &volume.disk.id;
            unknown(drive, format!("the BMC does not say whether it is a drive of volume `{id}`"))
        } else {
            let note = format!(
                "the BMC lists it on controller `{controller}`, and the agent does not see it; put \
                 it into a volume, or pass it through, or check its connection"
            );
            entry(drive, note)
        });
    }
    media
}

#[cfg(test)]
mod tests {
    use bessemer_domain::model::erasure::Level;
    use bessemer_domain::model::survey::SurveyedDisk;

    use super::*;

    fn listed(serial: &str, gib: u64) -> hardware::Disk {
        hardware::Disk {
            id: serial.to_owned(),
            serial: serial.to_owned(),
            size_bytes: gib << 30,
            ..Default::default()
        }
    }

    /// A controller with these drives, and a volume of 30 GiB if there are `members`.
    fn storage(drives: &[(&str, u64)], members: Option<&[&str]>) -> Storage {
        let volume = |members: &[&str]| Volume {
            disk: hardware::Disk { id: "os".to_owned(), ..listed("", 30) },
            drives: members.iter().map(|it| (*it).to_owned()).collect(),
            ..Volume::default()
        };
        Storage {
            volumes: members.map(volume).into_iter().collect(),
            drives: drives.iter().map(|(id, gib)| (String::new(), listed(id, *gib))).collect(),
        }
    }

    fn added(storage: &Storage, present: &[(&str, u64)], missing: &[(&str, u64)]) -> Vec<String> {
        let mut erasure = Erasure::default();
        erasure.minimum_level = Some(Level::Clear);
        let media = present.iter().chain(missing);
        erasure
            .media
            .extend(media.map(|(serial, gib)| Medium::of(&disk_of(&listed(serial, *gib)))));
        let added = unreported(storage, &DiskPolicy::default(), &erasure, present.len());
        added.iter().map(|it| format!("{} {}", it.device, it.outcome.as_str())).collect()
    }

    #[test]
    fn hidden_drive_is_not_taken_for_another_disk_of_its_size() {
        let storage = storage(&[("SPARE", 48)], None);
        assert_eq!(added(&storage, &[("OTHER", 48)], &[]), ["SPARE failed"]);
        assert_eq!(added(&storage, &[], &[("", 48)]), ["SPARE failed"]);
    }

    #[test]
    fn drive_that_is_in_the_report_is_not_added() {
        let storage = storage(&[("Z1Z0ABCD", 48)], None);
        for disk in
            [("", 48), ("Z1Z0ABCD", 40), ("Model_Z1Z0ABCD", 48), ("Z1Z0ABCD0000C4123XYZ", 48)]
        {
            assert_eq!(added(&storage, &[disk], &[]), [""; 0], "{disk:?}");
        }
        assert_eq!(added(&storage, &[], &[("Z1Z0ABCD", 48)]), [""; 0]);
    }

    #[test]
    fn entry_for_a_hidden_drive_is_optional_unless_a_disk_may_be_that_drive() {
        for (serial, gib, expected) in
            [("OTHER", 30, "<in> SPARE"), ("OTHER", 48, "SPARE"), ("", 96, "SPARE")]
        {
            let mut seen = Survey::default();
            seen.disks.push(SurveyedDisk::unexamined(disk_of(&listed(serial, gib))));
            let skip = vec![[("serial".to_owned(), "SPARE".to_owned())].into()];
            let mut policy = DiskPolicy { skip, ..DiskPolicy::default() };
            make_optional(&storage(&[("SPARE", 48)], None), &mut policy, &seen);
            assert_eq!(policy.skip[0]["serial"], expected);
        }
    }

    #[test]
    fn drive_under_two_controllers_is_added_once() {
        let mut storage = storage(&[("SPARE", 48), ("SPARE", 48)], None);
        storage.drives[1].0.push('B');
        assert_eq!(added(&storage, &[], &[]), ["SPARE failed"]);
    }

    #[test]
    fn volume_is_hidden_unless_the_agent_sees_it_or_all_of_its_drives() {
        let drives = [("DISK-A", 32), ("DISK-B", 32)];
        let mirror = storage(&drives, Some(&["DISK-A", "DISK-B"]));
        assert_eq!(added(&mirror, &[("", 30)], &[]), ["DISK-A unknown", "DISK-B unknown"]);
        assert_eq!(added(&mirror, &drives, &[]), [""; 0]);
        assert_eq!(added(&mirror, &drives[..1], &[]), ["os failed", "DISK-B unknown"]);
        let unlinked = storage(&drives, Some(&[]));
        assert_eq!(added(&unlinked, &[("", 30)], &[]), ["DISK-A unknown", "DISK-B unknown"]);
    }

    #[test]
    fn a_spare_of_the_size_of_a_mirror_is_not_taken_for_it() {
        let disk = |id: &str| hardware::Disk {
            id: id.into(),
            serial: id.into(),
            size_bytes: 1 << 40,
            ..hardware::Disk::default()
        };
        let mirror = Volume {
            disk: disk("volume"),
            controller: "C".into(),
            drives: vec!["1".into(), "2".into()],
            ..Volume::default()
        };
        let storage = Storage {
            volumes: vec![mirror],
            drives: ["1", "2", "spare", "direct"].map(|id| ("C".into(), disk(id))).into(),
        };
        let mut erasure = Erasure::default();
        erasure.media = ["direct", "sda"].map(|id| Medium::of(&disk_of(&disk(id)))).into();
        for (level, outcome) in [(None, Outcome::Skipped), (Some(Level::Clear), Outcome::Failed)] {
            erasure.minimum_level = level;
            let hidden = unreported(&storage, &DiskPolicy::default(), &erasure, 2);
            assert_eq!(
                hidden.iter().map(|it| (&*it.serial, it.outcome)).collect::<Vec<_>>(),
                [("1", Outcome::Unknown), ("2", Outcome::Unknown), ("spare", outcome)]
            );
        }
    }
}
