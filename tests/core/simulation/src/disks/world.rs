//! The machines and settings that are searched.

/// In GiB.
pub(super) const SMALL: u8 = 8;
pub(super) const LARGE: u8 = 16;

/// The fixed configuration of one search.
#[derive(Debug, Clone, Copy)]
pub struct World {
    pub name: &'static str,
    /// The first sizes in the three bays, and of the two volumes; 0 for none.
    pub(super) sizes: [u8; 5],
    pub(super) bmc: Bmc,
    /// Whether the agent sees serial numbers and WWNs. It always sees positions.
    pub(super) has_ids: bool,
    pub(super) hint: Hint,
    pub(super) protection: Protection,
    pub(super) cleans: bool,
    /// Whether the drives of a volume can be unplugged. No order changes volumes then.
    pub(super) has_loose_cables: bool,
    /// Whether it starts with a system in the first bay, and with data elsewhere.
    pub(super) is_adopted: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Bmc {
    NoList,
    WithWwns,
    WithoutWwns,
    /// The BMC lists only the controller, and gives no WWNs.
    WithoutBays,
}

/// The root device hints of every deployment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hint {
    None,
    Small,
    AnySize,
    /// `/dev/sda`, which is Metal3's default.
    KernelName,
    /// The serial number of whichever disk is in the first bay.
    Serial,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protection {
    None,
    /// The serial number of the first disk in the second bay.
    Serial,
    /// Every large disk.
    Size,
    /// The name of the second volume.
    VolumeName,
    /// The serial number of the hot spare, which can join the second volume.
    Spare,
}

impl World {
    pub(super) const fn has_controller(&self) -> bool {
        self.sizes[3] > 0
    }
}

const PLAIN: World = World {
    name: "plain",
    sizes: [SMALL, LARGE, 0, 0, 0],
    bmc: Bmc::WithWwns,
    has_ids: true,
    hint: Hint::None,
    protection: Protection::None,
    cleans: true,
    has_loose_cables: false,
    is_adopted: false,
};
const EQUAL: [u8; 5] = [SMALL, SMALL, 0, 0, 0];
const STORAGE: World = World { name: "storage", cleans: false, ..PLAIN };
const ADOPTED: World = World { name: "adopted", is_adopted: true, ..STORAGE };
const RAID: World = World { name: "raid", sizes: [0, 0, 0, SMALL, LARGE], ..PLAIN };
const TWINS: World =
    World { name: "twin-volumes", sizes: [0, 0, 0, SMALL, SMALL], bmc: Bmc::WithoutWwns, ..PLAIN };

#[rustfmt::skip]
pub const WORLDS: [World; 26] = [
    PLAIN,
    World { name: "no-list", bmc: Bmc::NoList, ..PLAIN },
    World { name: "equal", sizes: EQUAL, ..PLAIN },
    World { name: "no-ids", sizes: EQUAL, has_ids: false, ..PLAIN },
    World { name: "protected-by-serial", protection: Protection::Serial, ..PLAIN },
    World { name: "protected-by-size", protection: Protection::Size, bmc: Bmc::NoList, ..PLAIN },
    STORAGE,
    World { name: "storage-no-list", bmc: Bmc::NoList, hint: Hint::AnySize, ..STORAGE },
    World { name: "storage-no-ids", sizes: EQUAL, has_ids: false, bmc: Bmc::NoList, ..STORAGE },
    World { name: "storage-by-name", hint: Hint::KernelName, ..STORAGE },
    World { name: "storage-by-size", sizes: EQUAL, hint: Hint::Small, ..STORAGE },
    World { name: "storage-by-serial", hint: Hint::Serial, ..STORAGE },
    ADOPTED,
    World { name: "adopted-by-name", hint: Hint::KernelName, bmc: Bmc::NoList, ..ADOPTED },
    World { name: "adopted-equal", sizes: EQUAL, hint: Hint::AnySize, cleans: true, ..ADOPTED },
    World { name: "adopted-protected", sizes: [LARGE, SMALL, 0, 0, 0], protection: Protection::Serial, ..ADOPTED },
    RAID,
    World { name: "raid-no-list", bmc: Bmc::NoList, ..RAID },
    World { name: "raid-storage", cleans: false, ..RAID },
    World { name: "raid-protected", protection: Protection::VolumeName, bmc: Bmc::WithoutWwns, ..RAID },
    World { name: "raid-spare", protection: Protection::Spare, ..RAID },
    World { name: "raid-cables", has_loose_cables: true, ..RAID },
    TWINS,
    World { name: "twin-storage", cleans: false, ..TWINS },
    World { name: "twin-protected", protection: Protection::VolumeName, ..TWINS },
    World { name: "twin-in-a-bay", sizes: [SMALL, 0, 0, SMALL, 0], bmc: Bmc::WithoutBays, cleans: false, ..PLAIN },
];
