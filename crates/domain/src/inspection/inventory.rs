//! A machine's hardware, as its agent reports it.

use serde::{Deserialize, Serialize};

/// Hardware of a machine.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Inventory {
    /// The processor architecture, such as `x86_64`.
    pub cpu_architecture: String,
    /// The model name that the processor reports.
    pub cpu_model: String,
    /// Logical processors.
    pub cpu_count: u32,
    /// Installed memory.
    pub memory_bytes: u64,
    /// Block devices.
    pub disks: Vec<Disk>,
    /// Network interfaces.
    pub interfaces: Vec<NetworkInterface>,
    /// Manufacturer.
    pub system_vendor: String,
    /// Model.
    pub system_product: String,
    /// Serial number.
    pub system_serial: String,
    /// Further details.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub details: Option<Box<InventoryDetails>>,
}

/// Facts about a machine that no step depends on. Unknown values are empty or 0.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct InventoryDetails {
    /// The ramdisk's host name, usually from DHCP.
    pub hostname: String,
    /// The BIOS vendor, from SMBIOS.
    pub bios_vendor: String,
    /// The BIOS version, from SMBIOS.
    pub bios_version: String,
    /// The BIOS release date, from SMBIOS.
    pub bios_date: String,
    /// Processor flags, as the kernel lists them.
    pub cpu_flags: Vec<String>,
    /// The highest clock rate.
    pub cpu_mhz: u32,
    /// Details of the network interfaces.
    pub interfaces: Vec<InterfaceDetails>,
    /// PCI devices, without bridges and parts of the chipset.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub pci_devices: Vec<PciDevice>,
    /// NUMA nodes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub numa_nodes: Vec<NumaNode>,
    /// The processors, GPUs and memory modules that the BMC has listed at the last inspection.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub modules: Vec<Module>,
    /// Whether the inventory comes from the BMC, whose disks may differ from those an agent sees.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_from_bmc: bool,
}

/// A PCI device. Ids are hexadecimal, such as `0x10de`.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct PciDevice {
    /// The PCI address, such as `0000:3b:00.0`.
    pub address: String,
    /// The vendor id.
    pub vendor: String,
    /// The device id.
    pub product: String,
    /// The class code.
    pub class: String,
    /// `gpu`, `accelerator`, `network`, `storage` or `other`.
    pub kind: String,
    /// The device's NUMA node.
    pub numa_node: Option<u32>,
}

/// A part that can be replaced, as the BMC lists it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Module {
    /// `cpu`, `gpu`, `memory` or `other`.
    pub kind: String,
    /// The BMC's name of its place.
    pub slot: String,
    /// The model, or the part number.
    pub model: String,
    pub serial: String,
}

/// A NUMA node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NumaNode {
    /// The NUMA node's number.
    pub id: u32,
    /// The logical processors, such as `0-15,32-47`.
    pub cpus: String,
    /// The amount of memory.
    pub memory_bytes: u64,
}

/// The switch port at the other end of a link, from LLDP.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Neighbour {
    /// The switch's id, usually a MAC address.
    pub chassis_id: String,
    /// The port's id.
    pub port_id: String,
    /// The switch's name.
    pub system_name: String,
    /// The port's description.
    pub port_description: String,
    /// The port's untagged VLAN.
    pub vlan: u32,
}

/// The model and speed of a network interface.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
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
    /// The kernel's driver.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub driver: String,
    /// The address of its PCI device.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub pci_address: String,
    /// The switch port that it is connected to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub neighbour: Option<Neighbour>,
}

impl Inventory {
    /// Whether it comes from an out-of-band inspection.
    #[must_use]
    pub fn is_from_bmc(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.is_from_bmc)
    }

    /// The disks that an agent has seen; none if the inventory comes from the BMC.
    #[must_use]
    pub fn seen_disks(&self) -> &[Disk] {
        if self.is_from_bmc() { &[] } else { &self.disks }
    }

    /// Copies missing neighbours and modules from an earlier inventory, because only an inspection
    /// waits for LLDP and asks the BMC.
    pub fn keep_inspected(&mut self, earlier: &Self) {
        if let (Some(own), Some(earlier)) = (&mut self.details, &earlier.details)
            && own.modules.is_empty()
        {
            own.modules.clone_from(&earlier.modules);
        }
        let known = earlier.details.iter().flat_map(|details| &details.interfaces);
        for interface in self
            .details
            .iter_mut()
            .flat_map(|details| &mut details.interfaces)
            .filter(|it| it.neighbour.is_none())
        {
            let same = known.clone().find(|it| {
                (&it.name, &it.pci_address) == (&interface.name, &interface.pci_address)
            });
            interface.neighbour = same.and_then(|it| it.neighbour.clone());
        }
    }

    /// An error message if an image of this size fits on none of the disks.
    #[must_use]
    pub fn too_small_for(&self, image_bytes: u64) -> Option<String> {
        let largest = self.seen_disks().iter().max_by_key(|disk| disk.size_bytes)?;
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
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Disk {
    /// Device path, such as `/dev/sda`.
    pub name: String,
    /// Total capacity.
    pub size_bytes: u64,
    /// The logical sector size, usually 512 or 4096.
    pub logical_sector_bytes: u32,
    /// The model name that the device reports.
    pub model: String,
    /// Manufacturer.
    pub vendor: String,
    /// Serial number.
    pub serial: String,
    /// World Wide Name.
    pub wwn: String,
    /// Whether it is a rotational disk.
    pub rotational: bool,
    /// Stable path based on the device's physical location.
    pub by_path: String,
    /// SCSI address, `host:channel:target:lun`.
    pub hctl: String,
}

/// A network interface.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NetworkInterface {
    /// Kernel name.
    pub name: String,
    /// MAC address.
    pub mac_address: String,
    /// IP addresses.
    pub addresses: Vec<String>,
    /// Whether the link has a carrier.
    pub has_carrier: bool,
}
