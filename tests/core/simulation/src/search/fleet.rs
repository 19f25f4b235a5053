//! The physical machines: their disks, power and switch ports. Nothing here uses a rule of the
//! core.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_domain::bmc::PowerState;
use bessemer_domain::boot::BootMode;
use bessemer_domain::disk::survey::{Contents, Source, Survey, SurveyedDisk};
use bessemer_domain::identity::SystemIdentity;
use bessemer_domain::inspection::{Disk, Inventory, NetworkInterface};
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::node::Node;
use fastrand::Rng;
use serde_json::Value;

use crate::equipment::bmc;

/// The number of node slots. The last machine is a spare, which no node starts with.
pub(super) const SLOTS: usize = 3;
pub(super) const MACHINES: usize = SLOTS + 1;
pub(super) const DISKS: usize = 3;
pub(super) const PORTS: usize = 2;
/// With this, a BMC's address has a second spelling.
pub(super) const DOMAIN: &str = ".example";

/// The lowest VLAN of a tenant. The idle VLANs are below the service VLANs.
pub(super) const TENANT_VLAN: u16 = 100;
const SERVICE_VLAN: u16 = 10;

/// A tenant's network.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Segment {
    Vlan(u16),
    Vif(String),
}

/// What a disk holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Empty,
    /// The system that this deployment wrote.
    System(CommandId),
    /// An image without its partition table.
    Staged,
    /// Files that a running system has stored.
    Data,
}

/// What a machine runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Running {
    Off,
    Agent,
    /// A tenant's system, or the firmware if there is none.
    System,
}

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) index: usize,
    pub(super) disks: [Content; DISKS],
    /// The position of each disk in the kernel's order, which changes with every boot.
    order: [usize; DISKS],
    pub(super) running: Running,
    /// The untagged VLAN of each switch port.
    pub(super) vlans: [u16; PORTS],
    /// The tenants' Neutron ports that are bound to it.
    pub(super) vifs: BTreeSet<String>,
    /// The MAC addresses for which Neutron has a port on a service network.
    pub(super) service_ports: BTreeSet<String>,
    /// Whether the BMC keeps the agent's boot device for later starts.
    pub(super) keeps_boot_device: bool,
    pub(super) boot_once: Option<bmc::Source>,
    pub(super) boot_always: bmc::Source,
    /// The token of the running agent, once a lookup has bound it.
    pub(super) agent_token: Option<String>,
    /// The number of writes to each disk.
    pub(super) writes: [u64; DISKS],
    /// The number of firmware updates.
    pub(super) flashes: u32,
    pub(super) has_volume: bool,
    /// Whether the running agent has become a rescue system.
    pub(super) is_rescuing: bool,
    pub(super) boot_mode: BootMode,
    /// Whether the BMC was reset, and reports no identity until the machine has started.
    pub(super) is_bmc_blank: bool,
}

/// The machine that a node's BMC address leads to.
pub(super) fn machine_of(node: &Node) -> Option<usize> {
    let address = node.spec.driver_info.get("redfish_address").and_then(Value::as_str)?;
    address.strip_prefix("https://bmc-")?.trim_end_matches(DOMAIN).parse().ok()
}

pub(super) fn bmc_address(machine: usize) -> String {
    format!("https://bmc-{machine}")
}

pub(super) fn disk_serial(machine: usize, disk: usize) -> String {
    format!("SN-{machine}-{disk}")
}

pub(super) fn mac_address(machine: usize, port: usize) -> String {
    format!("52:54:00:00:{machine:02x}:{port:02x}")
}

pub(super) fn switch_port(machine: usize, port: usize) -> String {
    format!("Ethernet{machine}/{port}")
}

impl Machine {
    /// A used machine, with data on every disk.
    pub(super) fn new(index: usize) -> Self {
        Self {
            index,
            disks: [Content::Data; DISKS],
            order: std::array::from_fn(|disk| disk),
            running: Running::Off,
            vlans: [1; PORTS],
            vifs: BTreeSet::new(),
            service_ports: BTreeSet::new(),
            keeps_boot_device: false,
            boot_once: None,
            boot_always: bmc::Source::Disk,
            agent_token: None,
            writes: [0; DISKS],
            flashes: 0,
            has_volume: false,
            is_rescuing: false,
            boot_mode: BootMode::Uefi,
            is_bmc_blank: false,
        }
    }

    /// The last two machines are sleds of one chassis, and have no UUID.
    pub(super) const fn has_uuid(&self) -> bool {
        self.index + 2 < MACHINES
    }

    pub(super) fn identity(&self) -> SystemIdentity {
        let index = self.index;
        if !self.has_uuid() {
            return SystemIdentity::new("", [format!("M{index}"), "CHASSIS".to_owned()]);
        }
        SystemIdentity::new(&format!("5e1f0000-1111-4222-8333-{index:012}"), [format!("M{index}")])
    }

    /// The identity that the BMC reports now.
    pub(super) fn reported_identity(&self) -> SystemIdentity {
        if self.is_bmc_blank { SystemIdentity::default() } else { self.identity() }
    }

    /// Whether the node has this machine's address or identity.
    pub(super) fn is_claimed_by(&self, node: &Node) -> bool {
        machine_of(node) == Some(self.index) || node.machine.identity == self.identity()
    }

    /// Whether the node's record identifies this machine. Serial numbers alone do not.
    pub(super) fn is_known_to(&self, node: &Node) -> bool {
        node.machine.identity == self.identity()
            && (self.has_uuid() || machine_of(node) == Some(self.index))
    }

    pub(super) fn tenant_networks(&self) -> BTreeSet<Segment> {
        let vlans = self.vlans.into_iter().filter(|vlan| *vlan >= TENANT_VLAN).map(Segment::Vlan);
        vlans.chain(self.vifs.iter().cloned().map(Segment::Vif)).collect()
    }

    pub(super) fn is_on_service_network(&self) -> bool {
        !self.service_ports.is_empty()
            || self.vlans.iter().any(|vlan| (SERVICE_VLAN..TENANT_VLAN).contains(vlan))
    }

    pub(super) fn power(&self) -> PowerState {
        if self.running == Running::Off { PowerState::Off } else { PowerState::On }
    }

    pub(super) fn status(&self) -> bmc::Status {
        use bessemer_hardware::BootMode::{Bios, Uefi};
        bmc::Status {
            is_on: self.running != Running::Off,
            identity: self.reported_identity(),
            boot_mode: Some(if self.boot_mode == BootMode::Uefi { Uefi } else { Bios }),
            flashes: self.flashes,
            has_volume: self.has_volume,
        }
    }

    pub(super) fn boot_agent(&mut self, rng: &mut Rng) {
        rng.shuffle(&mut self.order);
        self.running = Running::Agent;
        self.agent_token = None;
        self.is_rescuing = false;
        self.is_bmc_blank = false;
    }

    /// Boots from the disks. A system stores data on every empty one.
    pub(super) fn boot_system(&mut self) {
        self.running = Running::System;
        self.is_bmc_blank = false;
        if self.disks.iter().any(|disk| matches!(disk, Content::System(_))) {
            let empty = self.disks.iter_mut().filter(|disk| **disk == Content::Empty);
            empty.for_each(|disk| *disk = Content::Data);
        }
    }

    /// A disk as the kernel of this boot describes it. The last disk is larger than the others.
    pub(super) fn describe(&self, disk: usize) -> Disk {
        Disk {
            name: format!("/dev/sd{}", ["a", "b", "c"][self.order[disk]]),
            size_bytes: if disk + 1 == DISKS { 400 << 30 } else { 100 << 30 },
            logical_sector_bytes: 512,
            model: "Model".to_owned(),
            serial: disk_serial(self.index, disk),
            by_path: format!("pci-0000:00:1f.2-ata-{disk}"),
            ..Disk::default()
        }
    }

    /// The disks in the kernel's order.
    pub(super) fn kernel_order(&self) -> Vec<usize> {
        let mut disks: Vec<_> = (0..DISKS).collect();
        disks.sort_by_key(|disk| self.order[*disk]);
        disks
    }

    pub(super) fn survey(&self) -> Survey {
        let mut survey = Survey { source: Source::Agent, ..Survey::default() };
        for disk in self.kernel_order() {
            let mut surveyed = SurveyedDisk::unexamined(self.describe(disk));
            let contents = surveyed.contents.insert(Contents::default());
            contents.is_blank = self.disks[disk] == Content::Empty;
            contents.boots_by_uefi = matches!(self.disks[disk], Content::System(_));
            survey.disks.push(surveyed);
        }
        survey
    }

    pub(super) fn inventory(&self) -> Inventory {
        let interface = |port| NetworkInterface {
            name: format!("eth{port}"),
            mac_address: mac_address(self.index, port),
            addresses: Vec::new(),
            has_carrier: true,
        };
        Inventory {
            cpu_architecture: "x86_64".to_owned(),
            disks: self.kernel_order().into_iter().map(|disk| self.describe(disk)).collect(),
            interfaces: (0..PORTS).map(interface).collect(),
            ..Inventory::default()
        }
    }

    /// Whether a disk has every value of the hints.
    pub(super) fn matches(&self, disk: usize, hints: &BTreeMap<String, String>) -> bool {
        hints.iter().all(|(name, value)| self.has(disk, name, value))
    }

    pub(super) fn has(&self, disk: usize, hint: &str, value: &str) -> bool {
        let disk = self.describe(disk);
        match hint {
            "serial" => value == disk.serial,
            "name" => value == disk.name,
            "by_path" => value == disk.by_path,
            "size" => value == (disk.size_bytes >> 30).to_string(),
            _ => false,
        }
    }
}
