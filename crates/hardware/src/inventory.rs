//! A machine's hardware as its BMC reports it. An unknown value is empty or 0.

use crate::Health;

/// The kind of machine, and its overall health.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Summary {
    /// The manufacturer.
    pub vendor: String,
    /// The model.
    pub product: String,
    /// `x86_64` or `aarch64`.
    pub architecture: String,
    /// The worst health of its components.
    pub health: Option<Health>,
}

/// The result of an out-of-band inspection.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Inventory {
    /// The kind of machine.
    pub summary: Summary,
    /// The serial number.
    pub serial: String,
    /// The version of the BIOS.
    pub bios_version: String,
    /// The model of the first processor.
    pub cpu_model: String,
    /// Logical processors.
    pub cpu_count: u32,
    /// Installed memory.
    pub memory_bytes: u64,
    /// RAID volumes, and the drives that are in none.
    pub disks: Vec<Disk>,
    /// Network interfaces, without the one that connects the host to its BMC.
    pub interfaces: Vec<Interface>,
}

/// A drive or a RAID volume.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Disk {
    /// The BMC's id for it.
    pub id: String,
    pub size_bytes: u64,
    pub model: String,
    pub vendor: String,
    pub serial: String,
    /// Its world wide name, as udev writes it.
    pub wwn: String,
    /// Whether it is a hard disk drive.
    pub rotational: bool,
}

/// A network interface.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Interface {
    /// The BMC's id for it.
    pub id: String,
    /// Its MAC address, in lower case with colons.
    pub mac_address: String,
    /// Whether the link is up.
    pub has_carrier: bool,
    /// The speed of the link.
    pub speed_mbps: u32,
}

/// A part that can be replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Module {
    /// `cpu`, `gpu`, `memory` or `other`.
    pub kind: &'static str,
    /// The BMC's name of its place.
    pub slot: String,
    /// The model, or the part number.
    pub model: String,
    pub serial: String,
}
