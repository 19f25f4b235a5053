//! A machine's storage as one boot has found it, and the rules that decide what happens to each
//! disk. The preview, the conductor and the agent all use these rules.
//!
//! | module | rule |
//! |---|---|
//! | `view` | one join gives each medium of the BMC the set of devices that it may be |
//! | `count` | a machine is complete unless it has fewer disks than it had, or than its BMC lists |
//! | `protection` | a protected volume protects its whole set |
//! | `home`, `root` | a system goes to its own disk, to one that the request names, or to a blank one |
//! | `account` | a cleaning erases what is present, and names what is not |

mod account;
mod array_label;
mod count;
mod hints;
mod home;
pub mod identity;
pub mod near_miss;
mod plan;
mod previewed;
pub mod protection;
mod root;
mod root_refusal;
mod root_volume;
mod view;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::account::{Account, account, uncleaned};
pub use self::array_label::ArrayLabel;
pub use self::count::{KnownDisks, Purpose, Shortfall};
pub use self::hints::Selector;
pub use self::home::{Home, Place, Writer};
pub use self::plan::{Assignment, DiskPlan, DiskRules, Fate, Work, plan};
pub use self::previewed::{PreviewedDisks, ShownDisk};
pub(crate) use self::root::lasting;
pub use self::root::{Relocation, RootRequest};
pub use self::root_volume::RootVolume;
pub use self::view::{ListedMedium, MediumKind, View, join};
use crate::inspection::{Disk, Inventory};

/// The storage media of a machine. Device names are valid only for the boot that made it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Survey {
    /// The origin of the list.
    pub source: Source,
    /// The physical media, and the software arrays that run on them.
    pub disks: Vec<SurveyedDisk>,
    /// Whether ironic-python-agent has since failed to find a disk as it is listed here, or a RAID
    /// step has changed the volumes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_outdated: bool,
    /// The drives and volumes that the BMC lists. Empty if it has given no list.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub listed: Vec<ListedMedium>,
    /// The number of disks lost and not replaced since the last cleaning or inspection.
    #[serde(skip_serializing_if = "is_zero")]
    pub missing_count: usize,
    /// The drives that only the BMC has listed, and that have left since the last erasure.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub removed_drives: Vec<Disk>,
    /// Whether the machine's system was adopted, and nothing shows which disks it had then.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lacks_history: bool,
}

const fn is_zero(count: &usize) -> bool {
    *count == 0
}

/// The origin of a survey.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "SurveySource"))]
#[serde(rename_all = "snake_case")]
pub enum Source {
    /// An agent has examined every medium.
    Agent,
    /// The inventory of an older agent, which lists only the disks that it can write.
    #[default]
    Inventory,
    /// The last inspection of a machine that boots ironic-python-agent.
    PythonAgent,
    /// The BMC, whose names and models differ from those of an agent.
    Bmc,
}

/// A medium or an array.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SurveyedDisk {
    /// The name, size and ids.
    pub disk: Disk,
    /// The bus that it is on.
    pub bus: Bus,
    /// Whether the kernel reports it as removable. Some hot-plug bays are.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub removable: bool,
    /// Whether it is part of the machine.
    pub location: Location,
    /// Whether it can be written.
    pub access: Access,
    /// The other paths and links.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<Alias>,
    /// For an array, the names of its disks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
    /// The contents, if they were examined.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contents: Option<Contents>,
}

/// The bus of a medium.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Bus {
    /// Another bus, or an unknown one.
    #[default]
    Unknown,
    /// SATA or PATA.
    Ata,
    /// SCSI, SAS or a RAID controller.
    Scsi,
    /// NVMe, also over a fabric.
    Nvme,
    /// A virtio block device.
    Virtio,
    /// USB.
    Usb,
    /// An SD card or eMMC on its own controller.
    Mmc,
    /// Persistent memory.
    Pmem,
    /// Fibre Channel.
    Fc,
    /// iSCSI.
    Iscsi,
    /// A software array.
    Md,
}

/// The location of a medium.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "DiskLocation"))]
#[serde(rename_all = "snake_case")]
pub enum Location {
    /// In or on the machine.
    #[default]
    Local,
    /// On a storage network, where other machines may use it.
    Remote,
    /// Virtual media, or the BMC's own storage.
    Bmc,
}

/// The access that the kernel has to a medium.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "DiskAccess"))]
#[serde(rename_all = "snake_case")]
pub enum Access {
    /// Writable, as far as the kernel knows.
    #[default]
    Writable,
    /// Write-protected.
    ReadOnly,
    /// Locked by an ATA password.
    Locked,
    /// Present, with a capacity of zero.
    NoCapacity,
    /// Without a block device, as persistent memory without a namespace.
    NoBlockDevice,
}

/// Another name of a disk. Unknown values are empty.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "DiskAlias"))]
#[serde(default)]
pub struct Alias {
    /// The device, or a link to it.
    pub name: String,
    /// The link in `/dev/disk/by-path`.
    pub by_path: String,
    /// The SCSI address.
    pub hctl: String,
}

/// The contents of a disk and its partitions.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "DiskContents"))]
#[serde(default)]
pub struct Contents {
    /// `gpt` or `mbr`, or empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub partition_table: String,
    /// The file systems and volumes that were recognized, such as `ext4` or `LVM`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub signatures: Vec<String>,
    /// The arrays of which it holds a part, whether they run or not.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub arrays: Vec<ArrayId>,
    /// The name of a file system that several machines can share, or empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub cluster_file_system: String,
    /// Whether nothing was recognized, and it begins with zeros.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_blank: bool,
    /// Whether a read has failed, as on a locked or faulty drive.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_unreadable: bool,
    /// Whether it has boot code for a BIOS.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub boots_by_bios: bool,
    /// Whether it has an EFI system partition.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub boots_by_uefi: bool,
}

/// A software array, or a volume of a RAID controller.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ArrayId {
    /// Empty for a controller's volume.
    pub uuid: String,
    /// The name, without the home host. Empty for firmware RAID.
    pub name: String,
}

impl Survey {
    /// The survey that an inventory amounts to.
    #[must_use]
    pub fn from_inventory(inventory: &Inventory) -> Self {
        let source = if inventory.is_from_bmc() { Source::Bmc } else { Source::Inventory };
        let disks = inventory.disks.iter().cloned().map(SurveyedDisk::unexamined).collect();
        Self { source, disks, ..Self::default() }
    }

    /// The media that a cleaning must account for: not arrays, and not the BMC's, which come and
    /// go.
    pub fn physical(&self) -> impl Iterator<Item = &SurveyedDisk> {
        self.disks.iter().filter(|it| it.bus != Bus::Md && it.location != Location::Bmc)
    }

    /// The built-in disks that report no capacity.
    fn dead_disks(&self) -> impl Iterator<Item = &Disk> + Clone {
        let is_dead = |it: &&SurveyedDisk| {
            it.disk.size_bytes == 0
                && it.access != Access::NoBlockDevice
                && it.location == Location::Local
                && it.bus.rank() == 0
        };
        self.disks.iter().filter(is_dead).map(|it| &it.disk)
    }

    /// The arrays that run on a disk.
    pub fn arrays_on<'a>(&'a self, disk: &'a Disk) -> impl Iterator<Item = &'a SurveyedDisk> {
        self.disks.iter().filter(|it| it.members.contains(&disk.name))
    }

    /// Whether an array runs on the disk.
    #[must_use]
    pub fn is_member(&self, disk: &Disk) -> bool {
        self.arrays_on(disk).next().is_some()
    }

    /// The plain description of each disk, in order.
    #[must_use]
    pub fn plain_disks(&self) -> Vec<Disk> {
        self.disks.iter().map(|it| it.disk.clone()).collect()
    }
}

impl SurveyedDisk {
    /// A disk of which only the inventory's fields are known.
    #[must_use]
    pub fn unexamined(disk: Disk) -> Self {
        let bus = match disk.name.as_str() {
            _ if identity::is_array(&disk) => Bus::Md,
            _ if disk.by_path.contains("-usb") => Bus::Usb,
            name if name.starts_with("/dev/mmcblk") => Bus::Mmc,
            name if name.starts_with("/dev/pmem") => Bus::Pmem,
            _ => Bus::Unknown,
        };
        Self { disk, bus, ..Self::default() }
    }

    /// Whether a task may open it for writing. An erasure can unlock some drives.
    #[must_use]
    pub const fn is_usable(&self) -> bool {
        matches!(self.access, Access::Writable | Access::Locked) && self.disk.size_bytes > 0
    }

    /// Whether it is a working medium that is built into the machine.
    pub(crate) fn is_fixed(&self) -> bool {
        self.location == Location::Local
            && ![Bus::Md, Bus::Usb].contains(&self.bus)
            && self.disk.size_bytes > 0
    }

    /// Whether it is known to hold nothing.
    #[must_use]
    pub fn is_blank(&self) -> bool {
        self.contents.as_ref().is_some_and(|it| it.is_blank)
    }

    /// Whether firmware could start a system from it.
    #[must_use]
    pub fn is_bootable(&self) -> bool {
        self.contents.as_ref().is_some_and(|it| it.boots_by_bios || it.boots_by_uefi)
    }

    fn has_file_systems(&self) -> bool {
        self.contents.as_ref().is_some_and(|it| !it.signatures.is_empty() || !it.arrays.is_empty())
    }

    /// Whether a partition table or a signature shows that it is in use.
    #[must_use]
    pub fn has_structure(&self) -> bool {
        self.has_file_systems() || self.contents.iter().any(|it| !it.partition_table.is_empty())
    }

    fn is_installer(&self) -> bool {
        self.bus.rank() > 0
            && self.contents.iter().flat_map(|it| &it.signatures).any(|it| it == "ISO 9660")
    }

    fn arrays(&self) -> &[ArrayId] {
        self.contents.as_ref().map_or(&[], |it| &it.arrays)
    }
}

impl Bus {
    /// A default rule chooses among the disks of the lowest rank: sticks and cards are often
    /// forgotten in a machine, and persistent memory rarely boots.
    #[must_use]
    pub fn rank(self) -> u8 {
        u8::from([Self::Usb, Self::Mmc].contains(&self)) + 2 * u8::from(self == Self::Pmem)
    }
}

impl Access {
    /// The reason why a medium cannot be written, as a clause.
    #[must_use]
    pub const fn obstacle(self) -> Option<&'static str> {
        match self {
            Self::Writable => None,
            Self::ReadOnly => Some("it is write-protected"),
            Self::Locked => Some("it is locked by an ATA password"),
            Self::NoCapacity => Some("it reports no capacity"),
            Self::NoBlockDevice => Some("it has no block device"),
        }
    }
}

impl fmt::Display for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = vec![self.partition_table.clone(), self.cluster_file_system.clone()];
        parts.extend(self.signatures.iter().cloned());
        let named = self.arrays.iter().filter(|it| !it.name.is_empty());
        parts.extend(named.map(|it| format!("array `{}`", it.name)));
        parts.extend((self.boots_by_bios || self.boots_by_uefi).then(|| "a boot loader".into()));
        parts.extend(self.is_unreadable.then(|| "sectors that cannot be read".into()));
        parts.retain(|part| !part.is_empty());
        match parts.is_empty() {
            true if self.is_blank => f.write_str("nothing"),
            true => f.write_str("unrecognized data"),
            false => f.write_str(&parts.join(", ")),
        }
    }
}

fn list<'a>(disks: impl IntoIterator<Item = &'a SurveyedDisk>) -> String {
    let described: Vec<_> = disks.into_iter().map(|it| it.disk.to_string()).collect();
    if described.is_empty() { "no disk".to_owned() } else { described.join(", ") }
}
