//! What a machine is made of, as its agent reports it.

use serde::{Deserialize, Serialize};

/// Hardware of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    /// Such as `x86_64`.
    pub cpu_architecture: String,
    /// As the processor names itself.
    pub cpu_model: String,
    /// Logical processors.
    pub cpu_count: u32,
    /// Installed memory.
    pub memory_bytes: u64,
    /// Block devices.
    pub disks: Vec<Disk>,
    /// Network interfaces.
    pub interfaces: Vec<NetworkInterface>,
    /// Maker.
    pub system_vendor: String,
    /// Model.
    pub system_product: String,
    /// Serial number.
    pub system_serial: String,
    /// Recorded from feature level 5.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub details: Option<Box<InventoryDetails>>,
}

/// Facts about a machine that no step depends on. An unknown one is empty or 0.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct InventoryDetails {
    /// The ramdisk's host name, usually from DHCP.
    pub hostname: String,
    /// From SMBIOS.
    pub bios_vendor: String,
    /// From SMBIOS.
    pub bios_version: String,
    /// From SMBIOS.
    pub bios_date: String,
    /// As the kernel lists them.
    pub cpu_flags: Vec<String>,
    /// The highest clock rate.
    pub cpu_mhz: u32,
    /// Of the network interfaces.
    pub interfaces: Vec<InterfaceDetails>,
}

/// The model and speed of a network interface.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct InterfaceDetails {
    /// The interface's name.
    pub name: String,
    /// PCI vendor id, such as `0x8086`.
    pub vendor: String,
    /// PCI device id.
    pub product: String,
    /// The link's speed.
    pub speed_mbps: u32,
}

impl Inventory {
    /// Why an image of that size fits on none of its disks, if it does not.
    #[must_use]
    pub fn too_small_for(&self, image_bytes: u64) -> Option<String> {
        let largest = self.disks.iter().max_by_key(|disk| disk.size_bytes)?;
        (image_bytes > largest.size_bytes).then(|| {
            let Disk { name, size_bytes, .. } = largest;
            format!(
                "the image is {image_bytes} bytes, larger than the largest disk, {name} with {size_bytes} bytes; \
                 choose a smaller image or another node"
            )
        })
    }
}

/// A block device.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Disk {
    /// Device path, such as `/dev/sda`.
    pub name: String,
    /// Whole capacity.
    pub size_bytes: u64,
    /// 512 or 4096 as a rule.
    pub logical_sector_bytes: u32,
    /// As the device names itself.
    pub model: String,
    /// Maker.
    pub vendor: String,
    /// Serial number.
    pub serial: String,
    /// World Wide Name.
    pub wwn: String,
    /// Whether it spins.
    pub rotational: bool,
    /// Stable path by its place in the machine.
    pub by_path: String,
    /// SCSI address, `host:channel:target:lun`.
    pub hctl: String,
}

/// A network interface.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NetworkInterface {
    /// Kernel name.
    pub name: String,
    /// MAC address.
    pub mac_address: String,
    /// IP addresses.
    pub addresses: Vec<String>,
    /// Whether a cable is in.
    pub has_carrier: bool,
}
