//! The attachment of a disk: inside the machine, over a storage network, or by the BMC.

use std::path::Path;

use bessemer_proto::v1::Disk;

use super::attribute;

/// Words in the vendor or model of a USB disk that a BMC presents.
const BMC_WORDS: [&str; 11] = [
    "aten", "avocent", "cimc", "gadget", "idrac", "ilo", "megarac", "openbmc", "virtual", "vkvm",
    "xcc",
];

/// The attachment of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attachment {
    /// A disk of this machine.
    Local,
    /// A Fibre Channel, iSCSI or NVMe-oF volume, which other machines may use.
    Remote,
    /// Virtual media, or the BMC's own storage.
    Bmc,
}

/// The attachment of the disk with this directory in sysfs.
pub(super) fn of(sysfs: &Path, disk: &Disk) -> Attachment {
    let device = std::fs::canonicalize(sysfs).unwrap_or_default();
    let has_component =
        |prefix: &str| device.iter().any(|it| it.to_string_lossy().starts_with(prefix));
    // The parent of an NVMe namespace is its controller, or a subsystem that links to several.
    let parent = sysfs.join("device");
    let linked = std::fs::read_dir(&parent).into_iter().flatten().flatten().map(|it| it.path());
    let mut transports = linked.chain([parent]).map(|it| attribute(&it.join("transport")));
    if has_component("rport-")
        || has_component("session")
        || transports.any(|transport| ["fc", "rdma", "tcp"].contains(&transport.as_str()))
    {
        return Attachment::Remote;
    }
    let name = format!("{} {}", disk.vendor, disk.model).to_ascii_lowercase();
    let mut words = name.split(|letter: char| !letter.is_ascii_alphabetic());
    let is_bmc = has_component("usb") && words.any(|word| BMC_WORDS.contains(&word));
    if is_bmc { Attachment::Bmc } else { Attachment::Local }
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
                Attachment::Local,
            ),
            (
                "0000:18:00.0/host0/target0:2:0/0:2:0:0/block/sda",
                "DELL",
                "Virtual Disk",
                "",
                Attachment::Local,
            ),
            (
                "0000:3b:00.0/host7/rport-7:0-2/target7:0:0/7:0:0:1/block/sdb",
                "PURE",
                "",
                "",
                Attachment::Remote,
            ),
            (
                "platform/host8/session1/target8:0:0/8:0:0:0/block/sdb",
                "LIO-ORG",
                "",
                "",
                Attachment::Remote,
            ),
            ("0000:5e:00.0/nvme/nvme0/nvme0n1", "", "", "pcie", Attachment::Local),
            ("virtual/nvme-subsystem/nvme-subsys1/nvme1n1", "", "", "tcp", Attachment::Remote),
            (USB, "AMI", "Virtual HDisk0", "", Attachment::Bmc),
            (USB, "iDRAC", "MAS001", "", Attachment::Bmc),
            (USB, "Linux", "File-Stor Gadget", "", Attachment::Bmc),
            (USB, "Silicon", "Pilot", "", Attachment::Local),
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
