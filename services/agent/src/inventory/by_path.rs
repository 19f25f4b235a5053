//! The names that udev gives a disk in `/dev/disk/by-path`, derived from sysfs, because the ramdisk has no udev.

use std::path::{Path, PathBuf};

use super::{attribute, entries};

/// The disk's names, the usual one first. None for a bus that is not known here.
pub(super) fn names(sysfs: &Path) -> Vec<String> {
    let mut device = std::fs::canonicalize(sysfs).unwrap_or_default();
    if pci_addresses(&device).is_empty() {
        // The parent of an NVMe namespace may be a subsystem, which links to its controllers.
        let mut linked = entries(&sysfs.join("device"))
            .into_iter()
            .filter_map(|link| std::fs::canonicalize(link).ok());
        device =
            linked.find(|controller| !pci_addresses(controller).is_empty()).unwrap_or_default();
    }
    let bus = pci_addresses(&device)
        .iter()
        .map(|address| format!("pci-{address}"))
        .collect::<Vec<_>>()
        .join("-");
    if bus.is_empty() {
        return Vec::new();
    }
    let names = match (attribute(&sysfs.join("nsid")), scsi_address(&device)) {
        (namespace, _) if !namespace.is_empty() => vec![format!("{bus}-nvme-{namespace}")],
        (_, Some(address)) => {
            scsi(&device, address).into_iter().map(|end| format!("{bus}-{end}")).collect()
        }
        (_, None) if ancestor(&device, "virtio").is_some() => {
            vec![bus.clone(), format!("virtio-{bus}")]
        }
        (_, None) => Vec::new(),
    };
    names.into_iter().map(|name| format!("/dev/disk/by-path/{name}")).collect()
}

/// The last device of each PCI domain on the path. There are two behind Intel's VMD.
pub(super) fn pci_addresses(device: &Path) -> Vec<String> {
    let is_address =
        |name: &str| name.matches(':').count() == 2 && name.contains('.') && !name.contains('-');
    let names: Vec<_> = device.iter().filter_map(|name| name.to_str()).collect();
    names
        .chunk_by(|one, other| is_address(one) == is_address(other))
        .filter_map(<[_]>::last)
        .filter(|it| is_address(it))
        .map(|it| (*it).to_owned())
        .collect()
}

fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// The nearest ancestor whose name is `prefix` and a digit, and whatever follows.
fn ancestor<'a>(device: &'a Path, prefix: &str) -> Option<&'a Path> {
    device.ancestors().find(|path| {
        name_of(path)
            .strip_prefix(prefix)
            .is_some_and(|rest| rest.starts_with(|it: char| it.is_ascii_digit()))
    })
}

/// An attribute of a device's class directory, such as `sas_device/end_device-0:1/phy_identifier`.
fn class_attribute(device: &Path, class: &str, name: &str) -> String {
    attribute(&device.join(class).join(name_of(device)).join(name))
}

/// Host, channel, target and LUN.
fn scsi_address(device: &Path) -> Option<[u64; 4]> {
    device.ancestors().find_map(|path| {
        name_of(path)
            .split(':')
            .map(|number| number.parse().ok())
            .collect::<Option<Vec<_>>>()?
            .try_into()
            .ok()
    })
}

fn scsi(device: &Path, [host, channel, target, lun]: [u64; 4]) -> Vec<String> {
    let lun_name = if lun < 256 {
        format!("lun-{lun}")
    } else {
        format!("lun-0x{:04x}{:04x}00000000", lun & 0xffff, (lun >> 16) & 0xffff)
    };
    if let Some(port) = ancestor(device, "ata") {
        let port = class_attribute(port, "ata_port", "port_no");
        let end = if channel == 0 {
            format!("ata-{port}.{target}")
        } else {
            format!("ata-{port}.{channel}.0")
        };
        return vec![end, format!("ata-{port}")];
    }
    if let Some(end) = ancestor(device, "end_device-") {
        let expander = ancestor(end, "expander-")
            .map(|it| format!("exp{}-", class_attribute(it, "sas_device", "sas_address")));
        return vec![format!(
            "sas-{}phy{}-{lun_name}",
            expander.unwrap_or_default(),
            class_attribute(end, "sas_device", "phy_identifier")
        )];
    }
    if let Some(target) = ancestor(device, "rport-").and_then(|_| ancestor(device, "target")) {
        return vec![format!(
            "fc-{}-{lun_name}",
            class_attribute(target, "fc_transport", "port_name")
        )];
    }
    let Some(adapter) = ancestor(device, "host")
        .and_then(Path::parent)
        .filter(|_| ancestor(device, "session").is_none())
    else {
        return Vec::new();
    };
    // Hosts are counted from the adapter's first, since their numbers depend on the order in which drivers load.
    let number = |path: &PathBuf| name_of(path).strip_prefix("host")?.parse::<u64>().ok();
    let first = entries(adapter).iter().filter_map(number).min().unwrap_or(host);
    let usb = ancestor(device, "usb")
        .and_then(|_| name_of(adapter).split_once('-'))
        .map(|(_, port)| format!("usb-0:{port}-"));
    vec![format!(
        "{}scsi-{}:{channel}:{target}:{lun}",
        usb.unwrap_or_default(),
        host.saturating_sub(first)
    )]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_match_udev() {
        type Files<'a> = &'a [(&'a str, &'a str)];
        let sas = "0000:3b:00.0/host0/port-0:0/expander-0:0";
        let cases: [(String, Files<'_>, &str); 8] = [
            (
                "0000:00:17.0/ata3/host2/target2:0:0/2:0:0:0/block/sda".into(),
                &[("../../../../../ata_port/ata3/port_no", "2")],
                "pci-0000:00:17.0-ata-2.0",
            ),
            (
                "0000:00:02.0/0000:18:00.0/host7/target7:2:1/7:2:1:0/block/sda".into(),
                &[],
                "pci-0000:18:00.0-scsi-0:2:1:0",
            ),
            ("0000:00:04.0/virtio1/block/vda".into(), &[], "pci-0000:00:04.0"),
            ("0000:5e:00.0/nvme/nvme0/nvme0n1".into(), &[("nsid", "1")], "pci-0000:5e:00.0-nvme-1"),
            (
                "0000:00:0e.0/pci10000:e0/10000:e0:06.0/10000:e1:00.0/nvme/nvme0/nvme0n1".into(),
                &[("nsid", "1")],
                "pci-0000:00:0e.0-pci-10000:e1:00.0-nvme-1",
            ),
            (
                "0000:00:14.0/usb2/2-3/2-3:1.0/host6/target6:0:0/6:0:0:0/block/sdb".into(),
                &[],
                "pci-0000:00:14.0-usb-0:3:1.0-scsi-0:0:0:0",
            ),
            (
                "0000:81:00.1/host4/rport-4:0-2/target4:0:1/4:0:1:3/block/sdc".into(),
                &[("../../../fc_transport/target4:0:1/port_name", "0x500507680b21ac77")],
                "pci-0000:81:00.1-fc-0x500507680b21ac77-lun-3",
            ),
            (
                format!("{sas}/port-0:0:5/end_device-0:0:5/target0:0:5/0:0:5:0/block/sdd"),
                &[
                    ("../../../../sas_device/end_device-0:0:5/phy_identifier", "9"),
                    ("../../../../../../sas_device/expander-0:0/sas_address", "0x500056b3"),
                ],
                "pci-0000:3b:00.0-sas-exp0x500056b3-phy9-lun-0",
            ),
        ];
        for (path, attributes, expected) in cases {
            let root = tempfile::tempdir().unwrap();
            let disk = root.path().join("pci0000:00").join(path);
            std::fs::create_dir_all(&disk).unwrap();
            for (name, value) in attributes {
                std::fs::create_dir_all(disk.join(name).parent().unwrap()).unwrap();
                std::fs::write(disk.join(name), value).unwrap();
            }
            assert_eq!(names(&disk)[0], format!("/dev/disk/by-path/{expected}"));
        }
    }
}
