//! Hooks: built-in processing that runs on every inspection, in addition to rules.

use serde::{Deserialize, Serialize};

use crate::inspection::Inventory;
use crate::network::port::{MacAddress, identifies};
use crate::node::FieldChange;

/// Data that is taken from an inventory without a rule. The names are Ironic's.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Hook {
    /// Creates a port for each interface that has none.
    Ports,
    /// Sets `properties.cpu_arch`.
    Architecture,
    /// Sets `properties.cpus`.
    Cpus,
    /// Sets `properties.memory_mb`.
    Memory,
}

impl Hook {
    /// Those of Ironic's default hooks that exist here.
    pub const DEFAULT: &'static [Self] = &[Self::Ports, Self::Architecture];

    pub(super) fn changes(self, inventory: &Inventory) -> Option<FieldChange> {
        let (key, value) = match self {
            Self::Ports => return None,
            Self::Architecture if inventory.cpu_architecture.is_empty() => return None,
            Self::Architecture => ("cpu_arch", inventory.cpu_architecture.as_str().into()),
            Self::Cpus => ("cpus", inventory.cpu_count.into()),
            Self::Memory => ("memory_mb", (inventory.memory_bytes >> 20).into()),
        };
        Some(FieldChange::PropertiesKey(key.to_owned(), Some(value)))
    }
}

/// The interfaces that become ports: those with an Ethernet address that can identify the machine.
pub(super) fn ports(inventory: &Inventory) -> Vec<MacAddress> {
    let addresses = inventory.interfaces.iter().filter_map(|it| it.mac_address.parse().ok());
    addresses.filter(identifies).collect()
}
