//! Disks: those that the kernel knows, and regular files that act as one.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use bessemer_domain::disk::survey::Location;
use bessemer_proto::v1::Disk;

use super::{attachment, attribute, by_path, entries, multipath};
use crate::machine::FoundDisk;

const BLOCK_DIR: &str = "/sys/block";

/// The unit of /sys/block/*/size whatever the disk's sectors are, in bytes.
const SIZE_UNIT_BYTES: u64 = 512;

/// Sectors of a regular file that acts as a disk, in bytes.
const FILE_SECTOR_BYTES: u32 = 512;

/// Name prefixes of block devices to ignore: memory, optical, floppy, network and device mapper
/// devices.
const NOT_DISKS: [&str; 7] = ["loop", "ram", "zram", "sr", "fd", "nbd", "dm-"];

/// The writable disks, sorted by name. Includes RAID arrays but not their members.
pub(crate) fn disks() -> Vec<FoundDisk> {
    let mut disks: Vec<_> = paths()
        .into_iter()
        .filter(|paths| {
            is_disk(&paths[0])
                && !is_read_only(&paths[0])
                && !paths.iter().any(|path| is_in_array(path))
        })
        .map(|paths| block_device(&paths[0]))
        .filter(|found| found.disk.size_bytes > 0)
        .collect();
    disks.sort_by(|one, other| one.path.cmp(&other.path));
    disks
}

/// The directories of each block device in sysfs, one for each of its paths and the best first.
pub(super) fn paths() -> Vec<Vec<PathBuf>> {
    multipath::group(entries(Path::new(BLOCK_DIR)))
}

/// The udev record of a regular file that acts as a disk.
pub(super) fn file_properties(path: &Path) -> BTreeMap<String, String> {
    properties(&attribute(Path::new(&format!("{}.udev", path.display()))))
}

/// The disk at `path`: a block device or a regular file. A file takes its model, serial number and
/// WWN from the udev record in `PATH.udev`, if there is one.
pub(crate) fn disk_at(path: &Path) -> FoundDisk {
    let name = path.display().to_string();
    let Ok(metadata) = std::fs::metadata(path) else {
        // Reported with no size; opening it will produce the error.
        return FoundDisk { path: path.to_owned(), disk: Disk { name, ..Disk::default() } };
    };
    if !metadata.is_file()
        && let Some(sysfs) = sysfs_of(path)
    {
        let found = block_device(&sysfs);
        return FoundDisk { path: path.to_owned(), disk: Disk { name, ..found.disk } };
    }
    let mut udev = file_properties(path);
    let disk = Disk {
        name,
        size_bytes: metadata.len(),
        logical_sector_bytes: FILE_SECTOR_BYTES,
        model: udev.remove("ID_MODEL").unwrap_or_default(),
        serial: udev.remove("ID_SERIAL_SHORT").unwrap_or_default(),
        wwn: udev.remove("ID_WWN").unwrap_or_default(),
        ..Disk::default()
    };
    FoundDisk { path: path.to_owned(), disk }
}

/// The disk's location.
pub(crate) fn location(found: &FoundDisk) -> Location {
    sysfs_of(&found.path).map_or(Location::Local, |sysfs| attachment::of(&sysfs, &found.disk).1)
}

/// The disks that an array is made of; none for other disks.
pub(crate) fn members(found: &FoundDisk) -> Vec<FoundDisk> {
    let slaves = sysfs_of(&found.path).and_then(|it| std::fs::read_dir(it.join("slaves")).ok());
    let whole_disk = |member: PathBuf| {
        if member.join("partition").exists() { member.join("..") } else { member }
    };
    slaves.into_iter().flatten().flatten().map(|it| block_device(&whole_disk(it.path()))).collect()
}

/// The disks of which an array has only partitions.
pub(crate) fn partitioned_members(array: &Path) -> Vec<FoundDisk> {
    let members = sysfs_of(array).map(|sysfs| entries(&sysfs.join("slaves"))).unwrap_or_default();
    members
        .iter()
        .filter(|member| member.join("partition").exists())
        .map(|member| block_device(&member.join("..")))
        .collect()
}

/// Whether this is a whole local drive, so that an erase command affects nothing else.
pub(crate) fn is_whole_local_disk(found: &FoundDisk) -> bool {
    sysfs_of(&found.path).is_some_and(|sysfs| {
        !sysfs.join("partition").exists()
            && attachment::of(&sysfs, &found.disk).1 == Location::Local
    })
}

/// The directory of a block device in sysfs.
pub(crate) fn sysfs_of(path: &Path) -> Option<PathBuf> {
    let device = std::fs::metadata(path).ok().filter(|it| it.file_type().is_block_device())?.rdev();
    Some(
        format!("/sys/dev/block/{}:{}", rustix::fs::major(device), rustix::fs::minor(device))
            .into(),
    )
}

pub(super) fn is_disk(sysfs: &Path) -> bool {
    let name = sysfs.file_name().map(OsStr::to_string_lossy).unwrap_or_default();
    !NOT_DISKS.iter().any(|prefix| name.starts_with(prefix))
        && attribute(&sysfs.join("hidden")) != "1"
}

/// Whether the disk is a member of an active array.
fn is_in_array(sysfs: &Path) -> bool {
    let partitions = entries(sysfs).into_iter().filter(|entry| entry.join("partition").exists());
    partitions
        .chain([sysfs.to_owned()])
        .flat_map(|device| entries(&device.join("holders")))
        .any(|holder| holder.join("md").exists() && attribute(&holder.join("size")) != "0")
}

pub(super) fn block_device(sysfs: &Path) -> FoundDisk {
    let read = |name: &str| attribute(&sysfs.join(name));
    let number = |name: &str| read(name).parse::<u64>().unwrap_or_default();
    let resolved = std::fs::canonicalize(sysfs).unwrap_or_else(|_| sysfs.to_owned());
    let kernel_name = resolved.file_name().map(OsStr::to_string_lossy).unwrap_or_default();
    // The kernel writes `!` where a name has `/`.
    let path = Path::new("/dev").join(kernel_name.replace('!', "/"));
    let udev =
        properties(&attribute(&Path::new("/run/udev/data").join(format!("b{}", read("dev")))));
    let known = |key: &str| udev.get(key).cloned().unwrap_or_default();
    let disk = Disk {
        name: path.display().to_string(),
        size_bytes: number("size").saturating_mul(SIZE_UNIT_BYTES),
        logical_sector_bytes: u32::try_from(number("queue/logical_block_size")).unwrap_or_default(),
        model: first_of([
            ata_model(&std::fs::read(sysfs.join("device/vpd_pg89")).unwrap_or_default()),
            read("device/model"),
            known("ID_MODEL"),
            read("device/name"),
        ]),
        vendor: first_of([read("device/vendor"), known("ID_VENDOR")]),
        serial: first_of([
            known("ID_SERIAL_SHORT"),
            read("device/serial"),
            read("serial"),
            scsi_serial(&std::fs::read(sysfs.join("device/vpd_pg80")).unwrap_or_default()),
            usb_serial(&resolved),
        ]),
        wwn: first_of([
            known("ID_WWN_WITH_EXTENSION"),
            known("ID_WWN"),
            wwn(&read("wwid")),
            wwn(&read("device/wwid")),
        ]),
        rotational: number("queue/rotational") == 1,
        by_path: Some(known("ID_PATH"))
            .filter(|path| !path.is_empty())
            .map(|path| format!("/dev/disk/by-path/{path}"))
            .or_else(|| by_path::names(sysfs).into_iter().next())
            .unwrap_or_default(),
        hctl: hctl(&sysfs.join("device")),
    };
    FoundDisk { path, disk }
}

/// The serial number in the descriptor of the USB device that has this disk. That of a hub further
/// up would be the same for all of its disks.
fn usb_serial(sysfs: &Path) -> String {
    let device = sysfs.ancestors().find(|directory| directory.join("idVendor").exists());
    device.map(|device| attribute(&device.join("serial"))).unwrap_or_default()
}

/// The first that is not empty.
fn first_of<const N: usize>(texts: [String; N]) -> String {
    texts.into_iter().find(|text| !text.is_empty()).unwrap_or_default()
}

/// The properties in a record of udev's database: lines such as `E:ID_MODEL=QEMU`.
fn properties(record: &str) -> BTreeMap<String, String> {
    let lines = record.lines().filter_map(|line| line.strip_prefix("E:")?.split_once('='));
    lines.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

/// The serial number of a SCSI or SATA disk, from its Unit Serial Number page (SPC-4, 7.8.15): four bytes, the last two of them
/// its length, then the number.
fn scsi_serial(page: &[u8]) -> String {
    let Some((&[_, 0x80, high, low], number)) = page.split_first_chunk() else {
        return String::new();
    };
    let length = usize::from(u16::from_be_bytes([high, low]));
    let number = number.get(..length).unwrap_or(number);
    String::from_utf8_lossy(number).trim_matches(['\0', ' ']).to_owned()
}

/// The full model of a SATA disk, which the kernel truncates to 16 characters. In the ATA
/// Information page (SAT-4, 12.4.2), the IDENTIFY DEVICE data starts at byte 60, and has the model
/// in its bytes 54 to 93, swapped in pairs.
fn ata_model(page: &[u8]) -> String {
    let Some(model) = page.get(60 + 54..60 + 94).filter(|_| page[1] == 0x89) else {
        return String::new();
    };
    let (pairs, _) = model.as_chunks::<2>();
    let model: Vec<u8> = pairs.iter().flat_map(|[second, first]| [*first, *second]).collect();
    String::from_utf8_lossy(&model).trim_matches(['\0', ' ']).to_owned()
}

/// Converts the kernel's `wwid` to udev's form of a world wide name.
fn wwn(wwid: &str) -> String {
    match wwid.strip_prefix("naa.") {
        Some(digits) => format!("0x{digits}"),
        None if ["eui.", "nvme.", "uuid."].iter().any(|it| wwid.starts_with(it)) => wwid.to_owned(),
        // Vendor texts such as `t10.ATA ...` are not world wide names.
        None => String::new(),
    }
}

/// Host, channel, target and LUN of a SCSI disk; empty for others.
fn hctl(device: &Path) -> String {
    let resolved = std::fs::canonicalize(device).unwrap_or_default();
    let name = resolved.file_name().map(OsStr::to_string_lossy).unwrap_or_default();
    let is_hctl = name.split(':').count() == 4
        && name.split(':').all(|part| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit()));
    if is_hctl { name.into_owned() } else { String::new() }
}

fn is_read_only(sysfs: &Path) -> bool {
    attribute(&sysfs.join("ro")) == "1"
}

/// Empty if the disk reports none.
pub(crate) fn firmware_version(found: &FoundDisk) -> String {
    let read = |sysfs: PathBuf| {
        first_of(["device/firmware_rev", "device/rev"].map(|it| attribute(&sysfs.join(it))))
    };
    sysfs_of(&found.path).map(read).unwrap_or_default()
}

/// The sectors that were written since the boot; for a file, the time of its last change.
pub(crate) fn write_counter(found: &FoundDisk) -> Option<u64> {
    match sysfs_of(&found.path) {
        Some(sysfs) => attribute(&sysfs.join("stat"))
            .split_whitespace()
            .nth(6)?
            .parse()
            .ok()
            .filter(|it| *it > 0),
        None => {
            let changed = std::fs::metadata(&found.path).ok()?.modified().ok()?;
            changed.duration_since(std::time::UNIX_EPOCH).ok()?.as_nanos().try_into().ok()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn treats_file_as_disk() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(5 << 20).unwrap();
        let found = disk_at(file.path());
        assert_eq!(found.path, file.path());
        assert_eq!(found.disk.name, file.path().display().to_string());
        assert_eq!((found.disk.size_bytes, found.disk.logical_sector_bytes), (5 << 20, 512));
    }

    #[test]
    fn formats_wwn_like_udev() {
        assert_eq!(wwn("naa.5000c500a0b1c2d3"), "0x5000c500a0b1c2d3");
        assert_eq!(wwn("eui.0025385971b0a0f1"), "eui.0025385971b0a0f1");
        assert_eq!(wwn("t10.ATA     QEMU HARDDISK"), "");
    }

    #[test]
    fn serial_numbers_are_read_without_udev() {
        assert_eq!(scsi_serial(b"\0\x80\0\x06  S3Z \0\0"), "S3Z");
        assert_eq!(scsi_serial(b"\0\x80\0\x20S3Z"), "S3Z");
        assert_eq!(scsi_serial(b"\0\x83\0\x03S3Z"), "");
        assert_eq!(scsi_serial(b"\0\x80"), "");
    }

    #[test]
    fn reads_full_sata_model() {
        let mut page = vec![0; 572];
        page[1] = 0x89;
        page[114..154].copy_from_slice(b"aSsmnu gSS D68 0VE O05G0 B              ");
        assert_eq!(ata_model(&page), "Samsung SSD 860 EVO 500GB");
        page[1] = 0x80;
        assert_eq!(ata_model(&page), "");
        assert_eq!(ata_model(&[0, 0x89]), "");
    }

    #[test]
    fn parses_udev_records() {
        let record = "S:disk/by-id/x\nE:ID_SERIAL_SHORT=S3Z\nE:ID_PATH=pci-0000:00:1f.2-ata-1\nV:1";
        let properties = properties(record);
        assert_eq!(properties["ID_SERIAL_SHORT"], "S3Z");
        assert_eq!(properties["ID_PATH"], "pci-0000:00:1f.2-ata-1");
        assert_eq!(properties.len(), 2);
    }

    #[test]
    fn hctl_requires_four_numbers() {
        let directory = tempfile::tempdir().unwrap();
        for (name, expected) in
            [("0:1:2:3", "0:1:2:3"), ("nvme0", ""), ("1:2:3", ""), ("a:b:c:d", "")]
        {
            let device = directory.path().join(name);
            std::fs::create_dir(&device).unwrap();
            assert_eq!(hctl(&device), expected);
        }
    }
}
