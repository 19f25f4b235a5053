//! The bus of a disk, and its location: inside the machine, over a storage network, or by the BMC.

use std::path::Path;

use bessemer_domain::disk::survey::{Bus, Location};
use bessemer_proto::v1::Disk;

use super::attribute;

/// Words in the vendor or model of a USB disk that a BMC presents.
const BMC_WORDS: [&str; 11] = [
    "aten", "avocent", "cimc", "gadget", "idrac", "ilo", "megarac", "openbmc", "virtual", "vkvm",
    "xcc",
];

/// The vendors and models of cards that hold the host's system, although the BMC's chip is their
/// reader.
const INTERNAL_CARDS: [(&str, &str); 1] = [("hp ilo", "internal sd-card")];

/// Directories in a device's path, and the bus that each shows. The first match applies.
const BUSES: [(&str, Bus); 7] = [
    ("usb", Bus::Usb),
    ("mmc_host", Bus::Mmc),
    ("ndbus", Bus::Pmem),
    ("nvme", Bus::Nvme),
    ("ata", Bus::Ata),
    ("target", Bus::Scsi),
    ("virtio", Bus::Virtio),
];

/// The version descriptors with which a target claims iSCSI (SPC-4, 6.6.2).
const ISCSI_VERSIONS: std::ops::RangeInclusive<u16> = 0x0960..=0x097f;

/// The bus and location of the disk with this directory in sysfs.
pub(super) fn of(sysfs: &Path, disk: &Disk) -> (Bus, Location) {
    let device = std::fs::canonicalize(sysfs).unwrap_or_default();
    let has = |prefix: &str| device.iter().any(|it| it.to_string_lossy().starts_with(prefix));
    // The parent of an NVMe namespace is its controller, or a subsystem that links to several.
    let parent = sysfs.join("device");
    let linked = std::fs::read_dir(&parent).into_iter().flatten().flatten().map(|it| it.path());
    let mut transports = linked.chain([parent]).map(|it| attribute(&it.join("transport")));
    if transports.any(|transport| ["fc", "rdma", "tcp"].contains(&transport.as_str())) {
        return (Bus::Nvme, Location::Remote);
    }
    if has("rport-") {
        return (Bus::Fc, Location::Remote);
    }
    if has("session") || claims_iscsi(sysfs) {
        return (Bus::Iscsi, Location::Remote);
    }
    let bus = BUSES.iter().find(|(prefix, _)| has(prefix)).map_or(Bus::Unknown, |(_, bus)| *bus);
    let bus = if sysfs.join("md").exists() { Bus::Md } else { bus };
    (bus, if bus == Bus::Usb && is_of_bmc(disk) { Location::Bmc } else { Location::Local })
}

/// An adapter that hides the network from the kernel still passes the target's inquiry data on.
fn claims_iscsi(sysfs: &Path) -> bool {
    let inquiry = std::fs::read(sysfs.join("device/inquiry")).unwrap_or_default();
    let (versions, _) = inquiry.get(58..inquiry.len().min(74)).unwrap_or_default().as_chunks();
    versions.iter().any(|version| ISCSI_VERSIONS.contains(&u16::from_be_bytes(*version)))
}

fn is_of_bmc(disk: &Disk) -> bool {
    let vendor = disk.vendor.to_ascii_lowercase();
    let model = disk.model.to_ascii_lowercase();
    let name = format!("{vendor} {model}");
    let mut words = name.split(|letter: char| !letter.is_ascii_alphabetic());
    !INTERNAL_CARDS.contains(&(&vendor, &model)) && words.any(|word| BMC_WORDS.contains(&word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attachment_follows_from_the_place_in_sysfs() {
        const USB: &str = "0000:00:14.0/usb1/1-14/1-14:1.0/host9/target9:0:0/9:0:0:0/block/sdc";
        let cases = [
            (
                "0000:00:17.0/ata1/host0/target0:0:0/0:0:0:0/block/sda",
                "ATA",
                "Samsung SSD",
                "",
                (Bus::Ata, Location::Local),
            ),
            (
                "0000:18:00.0/host0/target0:2:0/0:2:0:0/block/sda",
                "DELL",
                "Virtual Disk",
                "",
                (Bus::Scsi, Location::Local),
            ),
            (
                "0000:3b:00.0/host7/rport-7:0-2/target7:0:0/7:0:0:1/block/sdb",
                "PURE",
                "",
                "",
                (Bus::Fc, Location::Remote),
            ),
            (
                "platform/host8/session1/target8:0:0/8:0:0:0/block/sdb",
                "LIO-ORG",
                "",
                "",
                (Bus::Iscsi, Location::Remote),
            ),
            ("0000:5e:00.0/nvme/nvme0/nvme0n1", "", "", "pcie", (Bus::Nvme, Location::Local)),
            (
                "virtual/nvme-subsystem/nvme-subsys1/nvme1n1",
                "",
                "",
                "tcp",
                (Bus::Nvme, Location::Remote),
            ),
            (USB, "AMI", "Virtual HDisk0", "", (Bus::Usb, Location::Bmc)),
            (USB, "iDRAC", "MAS001", "", (Bus::Usb, Location::Bmc)),
            (USB, "Linux", "File-Stor Gadget", "", (Bus::Usb, Location::Bmc)),
            (USB, "HP iLO", "LUN 00 Media 0", "", (Bus::Usb, Location::Bmc)),
            (USB, "HP iLO", "Internal SD-CARD", "", (Bus::Usb, Location::Local)),
            (
                "0000:00:05.0/mmc_host/mmc0/mmc0:4567/block/mmcblk0",
                "",
                "",
                "",
                (Bus::Mmc, Location::Local),
            ),
            (USB, "Silicon", "Pilot", "", (Bus::Usb, Location::Local)),
        ];
        for (place, vendor, model, transport, expected) in cases {
            let root = tempfile::tempdir().unwrap();
            let sysfs = root.path().join(place);
            std::fs::create_dir_all(sysfs.join("device/nvme1")).unwrap();
            std::fs::write(sysfs.join("device/nvme1/transport"), transport).unwrap();
            let disk =
                Disk { vendor: vendor.to_owned(), model: model.to_owned(), ..Disk::default() };
            assert_eq!(of(&sysfs, &disk), expected, "{place} {model}");
        }
    }
}
