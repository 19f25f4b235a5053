//! The hardware inventory, from /sys and /proc. Unreadable values are left empty, so that they do
//! not prevent the agent from starting.

mod addresses;
mod attachment;
mod by_path;
mod details;
mod disks;
pub(crate) mod drivers;
mod interfaces;
pub(crate) mod lldp;
pub(crate) mod media;
mod multipath;
mod partitions;
mod system;
mod topology;

use std::path::Path;
use std::sync::LazyLock;

use bessemer_proto::v1::{Disk, Inventory, NetworkInterface};

pub(crate) use disks::{
    disk_at, disks, firmware_version, is_whole_local_disk, location, members, partitioned_members,
    sysfs_of, write_counter,
};
pub(crate) use interfaces::network_interfaces;
pub(crate) use lldp::Neighbours;
pub(crate) use partitions::partitions;
pub(crate) use system::{serial_numbers, system_uuid};

/// Adds disks and interfaces to the result of [`platform`].
pub(crate) fn of(
    mut platform: Inventory,
    disks: Vec<Disk>,
    interfaces: Vec<NetworkInterface>,
    neighbours: &Neighbours,
) -> Inventory {
    let details = interfaces.iter().map(|it| details::of_interface(it, neighbours));
    platform.details.get_or_insert_default().interfaces = details.collect();
    Inventory { disks, interfaces, ..platform }
}

/// The platform of a simulated machine. It is that of the host, whose process may run thousands.
pub(crate) fn shared_platform() -> Inventory {
    static PLATFORM: LazyLock<Inventory> = LazyLock::new(platform);
    PLATFORM.clone()
}

/// The inventory of this machine, without disks and interfaces.
pub(crate) fn platform() -> Inventory {
    let cpu_info = std::fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    Inventory {
        details: Some(details::read(&cpu_info)),
        cpu_architecture: std::env::consts::ARCH.to_owned(),
        cpu_model: system::cpu_model(&cpu_info),
        cpu_count: system::cpu_count(),
        memory_bytes: system::memory_bytes(),
        disks: Vec::new(),
        interfaces: Vec::new(),
        system_vendor: system::dmi("sys_vendor"),
        system_product: system::dmi("product_name"),
        system_serial: system::dmi("product_serial"),
    }
}

/// The trimmed text of an attribute; empty when it cannot be read.
pub(crate) fn attribute(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

/// The last component of the path that a link in sysfs leads to; empty if there is none.
fn link_name(link: &Path) -> String {
    let target = std::fs::canonicalize(link).unwrap_or_default();
    target.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// The entries of a directory in order; none if it cannot be read.
pub(crate) fn entries(directory: &Path) -> Vec<std::path::PathBuf> {
    let mut entries: Vec<_> = std::fs::read_dir(directory)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .collect();
    entries.sort();
    entries
}
