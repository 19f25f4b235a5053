//! Which disk is the root device.

use std::collections::HashMap;

use bessemer_domain::model::disks::root_candidates;
use bessemer_domain::model::node::DiskHints;
use bessemer_wire::inventory::disk_from_proto;

use crate::machine::FoundDisk;
use crate::task::TaskError;

/// The disk that `hints` mean. Several equal candidates are an error.
pub(crate) fn choose(
    disks: &[FoundDisk],
    hints: &HashMap<String, String>,
) -> Result<FoundDisk, TaskError> {
    let parsed = parse_hints("root_device", hints, disks)?;
    let matching = disks.iter().filter(|found| found.matches(&parsed));
    let matching: Vec<_> = matching.map(|found| disk_from_proto(found.disk.clone())).collect();
    let candidates = root_candidates(&matching, !hints.is_empty());
    let found: Vec<_> =
        disks.iter().filter(|it| candidates.iter().any(|disk| disk.name == it.disk.name)).collect();
    match found[..] {
        [] => Err(none(disks, hints)),
        [one] => Ok(one.clone()),
        _ => Err(TaskError::AmbiguousRootDevice { candidates: described(found) }),
    }
}

/// Parses hints, and refuses those that could not match any of `disks` for lack of udev.
pub(crate) fn parse_hints(
    field: &'static str,
    hints: &HashMap<String, String>,
    disks: &[FoundDisk],
) -> Result<DiskHints, TaskError> {
    let needs_udev = |name: &str, value: &str| {
        let reason =
            "cannot be evaluated for this machine's disks without udev; use wwn, serial or hctl";
        TaskError::invalid(field, format!("{name}: {value}"), reason)
    };
    if let Some(path) = hints.get("by_path")
        && !disks.is_empty()
        && disks.iter().all(|found| found.disk.by_path.is_empty())
    {
        return Err(needs_udev("by_path", path));
    }
    let mut hints = hints.clone();
    if let Some(name) = hints.get_mut("name")
        && let Some(start) = name.find("/dev/disk/")
    {
        let link = &name[start..];
        let device = std::fs::canonicalize(link)
            .ok()
            .or_else(|| Some(disks.iter().find(|found| has_link(found, link))?.path.clone()));
        let device = device.ok_or_else(|| needs_udev("name", name))?;
        name.replace_range(start.., &device.to_string_lossy());
    }
    DiskHints::parse(field, &hints).map_err(|it| TaskError::invalid(field, it.value, it.reason))
}

/// Whether udev would give the disk this link. Those by model and serial number are recognised by the latter.
fn has_link(found: &FoundDisk, link: &str) -> bool {
    let (wwn, serial) = (&found.disk.wwn, found.disk.serial.replace(' ', "_"));
    let Some(id) = link.strip_prefix("/dev/disk/by-id/") else {
        return crate::inventory::aliases(found).iter().any(|alias| alias.by_path == link);
    };
    let by_wwn = [
        format!("wwn-{wwn}"),
        format!("nvme-{wwn}"),
        format!("scsi-3{}", wwn.trim_start_matches("0x")),
    ];
    (!wwn.is_empty() && by_wwn.iter().any(|name| name == id))
        || (!serial.is_empty()
            && (id.ends_with(&format!("_{serial}")) || id == format!("virtio-{serial}")))
}

fn none(disks: &[FoundDisk], hints: &HashMap<String, String>) -> TaskError {
    let mut given: Vec<_> = hints.iter().map(|(name, value)| format!("{name}: {value}")).collect();
    given.sort();
    let hints = if given.is_empty() { "(none given)".to_owned() } else { given.join(", ") };
    let found = if disks.is_empty() { "no disk".to_owned() } else { described(disks) };
    TaskError::NoRootDevice { hints, found }
}

pub(crate) fn described<'a>(disks: impl IntoIterator<Item = &'a FoundDisk>) -> String {
    let disks = disks.into_iter().map(|found| disk_from_proto(found.disk.clone()).to_string());
    disks.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use bessemer_proto::v1::Disk;

    use super::*;

    const GIB: u64 = 1 << 30;

    fn found(name: &str, size_gib: u64, serial: &str) -> FoundDisk {
        let disk = Disk {
            name: name.to_owned(),
            size_bytes: size_gib * GIB,
            serial: serial.to_owned(),
            ..Disk::default()
        };
        FoundDisk { path: name.into(), disk }
    }

    fn chosen(disks: &[FoundDisk], hints: &[(&str, &str)]) -> Result<String, TaskError> {
        let hints = hints.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        choose(disks, &hints.collect()).map(|found| found.disk.name)
    }

    #[test]
    fn hints_choose_and_without_them_only_what_is_clear() {
        let disks = [found("sda", 100, "A"), found("sdb", 50, "B"), found("sdc", 2, "C")];
        assert_eq!(chosen(&disks, &[]).unwrap(), "sdb");
        assert_eq!(chosen(&disks[2..], &[]).unwrap(), "sdc");
        let with_array = [found("/dev/md0", 500, ""), found("/dev/sda", 50, "A")];
        assert_eq!(chosen(&with_array, &[]).unwrap(), "/dev/md0");
        assert_eq!(chosen(&disks, &[("serial", "a")]).unwrap(), "sda");
        assert_eq!(chosen(&disks, &[("size", ">= 10")]).unwrap(), "sda");
        assert_eq!(chosen(&disks, &[("size", ">= 10"), ("serial", "b")]).unwrap(), "sdb");
    }

    #[test]
    fn of_several_that_match_it_is_the_same_one_after_the_next_boot() {
        for (serials, same) in [(["A", "B"], "nvme0n1"), (["B", "A"], "nvme1n1")] {
            let disks = [found("nvme0n1", 50, serials[0]), found("nvme1n1", 50, serials[1])];
            assert_eq!(chosen(&disks, &[("rotational", "false")]).unwrap(), same);
        }
        let with_stick = [found("sda", 32, ""), found("sdb", 50, "B")];
        assert_eq!(chosen(&with_stick, &[("rotational", "false")]).unwrap(), "sdb");
        let with_array = [found("/dev/sda", 50, "A"), found("/dev/md0", 50, "")];
        assert_eq!(chosen(&with_array, &[("rotational", "false")]).unwrap(), "/dev/md0");
    }

    #[test]
    fn paths_are_refused_where_none_is_known() {
        let mut disks = [found("sda", 50, "A"), found("sdb", 50, "B")];
        let hints = [("by_path", "/dev/disk/by-path/pci-0000:00:1f.2-ata-2")];
        let error = chosen(&disks, &hints).unwrap_err();
        assert_eq!(error.reason(), "INVALID_TASK");
        assert!(error.to_string().contains("udev"), "{error}");
        disks[1].disk.by_path = hints[0].1.to_owned();
        assert_eq!(chosen(&disks, &hints).unwrap(), "sdb");
    }

    #[test]
    fn no_disk_is_an_error_that_lists_what_there_is() {
        let disks = [found("sda", 100, "A"), found("sdb", 50, "")];
        let error = chosen(&disks, &[("serial", "X")]).unwrap_err();
        assert_eq!(error.reason(), "NO_ROOT_DEVICE");
        assert_eq!(
            error.to_string(),
            "no disk matches root device hints serial: X; \
             found: sda (107374182400 bytes, serial A), sdb (53687091200 bytes)"
        );
        assert_eq!(chosen(&[], &[]).unwrap_err().reason(), "NO_ROOT_DEVICE");
    }

    #[test]
    fn equal_disks_are_never_guessed_between() {
        let disks = [found("sda", 50, "A"), found("sdb", 50, "B"), found("sdc", 100, "C")];
        let error = chosen(&disks, &[]).unwrap_err();
        assert_eq!(error.reason(), "AMBIGUOUS_ROOT_DEVICE");
        assert!(error.to_string().contains("sda") && error.to_string().contains("sdb"), "{error}");
        assert!(!error.to_string().contains("sdc"), "{error}");
    }
}
