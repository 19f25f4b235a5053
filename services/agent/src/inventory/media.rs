//! Every storage medium that the kernel knows, whether or not it can be written.

use std::path::{Path, PathBuf};

use bessemer_domain::disk::survey::{Access, Alias, Bus, SurveyedDisk};
use bessemer_domain::inspection::Disk;
use bessemer_wire::inventory::disk_from_proto;

use super::disks::{block_device, disk_at, file_properties, is_disk, members, paths, sysfs_of};
use super::{attachment, attribute, by_path, entries};

/// The media and the running arrays, by name, and without their contents.
pub(crate) fn all() -> Vec<SurveyedDisk> {
    let links = udev_links();
    let media = paths().into_iter().filter(|paths| is_disk(&paths[0]) && holds_data(&paths[0]));
    let mut media: Vec<_> = media.map(|paths| describe(&paths, &links)).collect();
    media.sort_by(|one, other| one.disk.name.cmp(&other.disk.name));
    media.extend(persistent_memory(Path::new("/sys")));
    media
}

/// The block device or the regular file at `path`. A file's udev record can name its bus.
pub(crate) fn at(path: &Path) -> SurveyedDisk {
    let disk = disk_from_proto(disk_at(path).disk);
    let Some(sysfs) = sysfs_of(path) else {
        let mut surveyed = SurveyedDisk::unexamined(disk);
        if file_properties(path).get("ID_BUS").is_some_and(|bus| bus == "usb") {
            surveyed.bus = Bus::Usb;
        }
        return surveyed;
    };
    let mut surveyed = describe(&[sysfs], &udev_links());
    surveyed.aliases.push(alias(&surveyed.disk));
    surveyed.disk = disk;
    surveyed
}

fn holds_data(sysfs: &Path) -> bool {
    match attribute(&sysfs.join("size")).as_str() {
        // Neither an empty card reader nor a stopped array does.
        "0" => attribute(&sysfs.join("removable")) != "1" && sysfs.join("device").exists(),
        // The boot areas of an eMMC are part of it, and the kernel protects them.
        _ => !sysfs.join("ro_lock_until_next_power_on").exists(),
    }
}

fn alias(disk: &Disk) -> Alias {
    let mut alias = Alias::default();
    alias.name.clone_from(&disk.name);
    alias.by_path.clone_from(&disk.by_path);
    alias.hctl.clone_from(&disk.hctl);
    alias
}

/// `paths` are the directories of one disk in sysfs, the best first.
fn describe(paths: &[PathBuf], links: &[(PathBuf, PathBuf)]) -> SurveyedDisk {
    let sysfs = &paths[0];
    let found = block_device(sysfs);
    let mut surveyed = SurveyedDisk::default();
    (surveyed.bus, surveyed.location) = attachment::of(sysfs, &found.disk);
    surveyed.removable = attribute(&sysfs.join("removable")) == "1";
    surveyed.access = access(sysfs);
    surveyed.members = members(&found).into_iter().map(|it| it.disk.name).collect();
    surveyed.members.sort();
    surveyed.disk = disk_from_proto(found.disk);
    for path in paths {
        let disk = disk_from_proto(block_device(path).disk);
        let by_paths =
            by_path::names(path).into_iter().map(|by_path| Disk { by_path, ..disk.clone() });
        let own = links.iter().filter(|(_, device)| *device == Path::new(&disk.name));
        let linked = own.map(|(link, _)| Disk { name: link.display().to_string(), ..disk.clone() });
        for other in by_paths.chain(linked).chain([disk.clone()]).map(|it| alias(&it)) {
            if other != alias(&surveyed.disk) && !surveyed.aliases.contains(&other) {
                surveyed.aliases.push(other);
            }
        }
    }
    surveyed
}

/// Each link in `/dev/disk` with its device. The ramdisk has none.
fn udev_links() -> Vec<(PathBuf, PathBuf)> {
    let links = entries(Path::new("/dev/disk")).into_iter().flat_map(|kind| entries(&kind));
    links.filter_map(|link| Some((link.clone(), std::fs::canonicalize(link).ok()?))).collect()
}

fn access(sysfs: &Path) -> Access {
    // Bit 2 of word 128 of IDENTIFY DEVICE, which starts at byte 60 of the ATA Information page.
    let page = std::fs::read(sysfs.join("device/vpd_pg89")).unwrap_or_default();
    if page.get(60 + 2 * 128).is_some_and(|security| security & 0b111 == 0b111) {
        Access::Locked
    } else if attribute(&sysfs.join("size")) == "0" {
        Access::NoCapacity
    } else if attribute(&sysfs.join("ro")) == "1" {
        Access::ReadOnly
    } else {
        Access::Writable
    }
}

/// The persistent memory that has no block device: a region without a namespace or in `devdax`
/// mode, or all of it if no driver has taken the firmware's table.
fn persistent_memory(sysfs: &Path) -> Vec<SurveyedDisk> {
    let medium = |name: String| {
        let disk = Disk { name, model: "persistent memory".into(), ..Disk::default() };
        let mut surveyed = SurveyedDisk::unexamined(disk);
        surveyed.bus = Bus::Pmem;
        surveyed.access = Access::NoBlockDevice;
        surveyed
    };
    let bus = sysfs.join("bus/nd/devices");
    if !bus.exists() {
        let has_table = sysfs.join("firmware/acpi/tables/NFIT").exists();
        return Vec::from_iter(has_table.then(|| medium("NFIT".into())));
    }
    let unreachable = |region: PathBuf| {
        let name = region.file_name()?.to_str().filter(|it| it.starts_with("region"))?.to_owned();
        let has_block_device = entries(&region).iter().any(|it| it.join("block").exists());
        (!has_block_device).then(|| medium(name))
    };
    entries(&bus).into_iter().filter_map(unreachable).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn access_tells_a_locked_drive_from_one_without_capacity() {
        for (security, size, read_only, expected) in [
            (0b001, "8", "0", Access::Writable),
            (0b011, "8", "1", Access::ReadOnly),
            (0b001, "0", "0", Access::NoCapacity),
            (0b111, "8", "0", Access::Locked),
            (0b111, "0", "0", Access::Locked),
        ] {
            let sysfs = tempfile::tempdir().unwrap();
            let mut page = vec![0; 572];
            page[316] = security;
            std::fs::create_dir(sysfs.path().join("device")).unwrap();
            std::fs::write(sysfs.path().join("device/vpd_pg89"), page).unwrap();
            std::fs::write(sysfs.path().join("size"), size).unwrap();
            std::fs::write(sysfs.path().join("ro"), read_only).unwrap();
            assert_eq!(access(sysfs.path()), expected);
        }
    }

    #[test]
    fn persistent_memory_lists_what_has_no_block_device() {
        let sysfs = tempfile::tempdir().unwrap();
        let after = |path: &str| {
            std::fs::create_dir_all(sysfs.path().join(path)).unwrap();
            persistent_memory(sysfs.path()).into_iter().map(|it| it.disk.name).collect::<Vec<_>>()
        };
        assert!(after("firmware/acpi/tables").is_empty());
        assert_eq!(after("firmware/acpi/tables/NFIT"), ["NFIT"]);
        assert_eq!(after("bus/nd/devices/region0/dax0.0"), ["region0"]);
        assert!(after("bus/nd/devices/region0/namespace0.0/block").is_empty());
    }
}
