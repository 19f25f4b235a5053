//! SCSI disks that the kernel sees by several paths. They are one disk, which is used by its best path. The kernel itself joins the
//! paths of NVMe namespaces.

use std::path::{Path, PathBuf};

use super::attribute;

/// The identity shared by all paths of a disk. SATA and USB disks have one path, and cheap ones
/// share their identifiers.
fn identity(sysfs: &Path) -> Option<(String, String, Vec<u8>)> {
    let device = std::fs::canonicalize(sysfs).ok()?;
    let has_one_path = device
        .iter()
        .filter_map(|name| name.to_str())
        .any(|name| name.starts_with("ata") || name.starts_with("usb"));
    let wwid = Some(attribute(&sysfs.join("device/wwid")))
        .filter(|wwid| !has_one_path && ["naa.", "eui."].iter().any(|it| wwid.starts_with(it)))?;
    let serial = std::fs::read(sysfs.join("device/vpd_pg80")).unwrap_or_default();
    Some((wwid, attribute(&sysfs.join("size")), serial))
}

/// Lower is better. A standby path of an ALUA array fails all I/O.
fn rank(sysfs: &Path) -> (bool, u8) {
    let access = match attribute(&sysfs.join("device/access_state")).as_str() {
        "" | "active/optimized" => 0,
        "active/non-optimized" => 1,
        _ => 2,
    };
    (!["", "running"].contains(&attribute(&sysfs.join("device/state")).as_str()), access)
}

/// The paths of each disk among these directories in sysfs, the best first.
pub(super) fn group(devices: Vec<PathBuf>) -> Vec<Vec<PathBuf>> {
    let mut disks: Vec<(_, Vec<PathBuf>)> = Vec::new();
    for device in devices {
        let identity = identity(&device);
        match disks.iter_mut().find(|(other, _)| identity.is_some() && *other == identity) {
            Some((_, paths)) => paths.push(device),
            None => disks.push((identity, vec![device])),
        }
    }
    let sorted = |(_, mut paths): (_, Vec<PathBuf>)| {
        paths.sort_by_cached_key(|path| rank(path));
        paths
    };
    disks.into_iter().map(sorted).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_of_one_disk_are_joined_and_look_alikes_are_not() {
        let root = tempfile::tempdir().unwrap();
        let device = |(path, wwid, access): (&str, &str, &str)| {
            let sysfs = root.path().join(path);
            std::fs::create_dir_all(sysfs.join("device")).unwrap();
            std::fs::write(sysfs.join("device/wwid"), wwid).unwrap();
            std::fs::write(sysfs.join("device/access_state"), access).unwrap();
            sysfs
        };
        let devices = [
            ("rport-1/sda", "naa.6001", "standby"),
            ("rport-1/sdb", "naa.6002", ""),
            ("rport-2/sdc", "naa.6001", "active/optimized"),
            ("usb1/sdd", "naa.5000", ""),
            ("usb2/sde", "naa.5000", ""),
            ("host1/sdf", "t10.QEMU", ""),
            ("host1/sdg", "t10.QEMU", ""),
        ];
        let names = |paths: Vec<PathBuf>| {
            paths
                .iter()
                .map(|path| path.file_name().unwrap().to_str().unwrap())
                .collect::<Vec<_>>()
                .join(" ")
        };
        let disks: Vec<_> = group(devices.map(device).into()).into_iter().map(names).collect();
        assert_eq!(disks, ["sdc sda", "sdb", "sdd", "sde", "sdf", "sdg"]);
    }
}
