//! Moves a node's switch ports between the idle, service and tenant networks.
//!
//! `decide` computes each move and records it before a conductor makes any call. The conductor
//! only carries out the recorded resets and bindings, so a takeover can repeat them.

mod attachment;
pub(crate) mod decide;
pub(crate) mod fold;
mod link;
mod node;
pub mod port;
pub mod portgroup;
pub mod queries;
pub mod rules;
mod switchport;

use serde::{Deserialize, Serialize};
use strum::{Display, IntoStaticStr};

pub use self::attachment::{Attachment, Binding, Move, NetworkUser, Placement, Reset, Usage, Vif};
pub use self::link::{Link, check_link_text};
pub(crate) use self::link::{heard_link, is_unmanaged, neighbour_of};
pub(crate) use self::switchport::parse_vlans;
pub use self::switchport::{Mode, SWITCHPORT, Switchport};

/// The purpose of a network. The names are stored.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    Display,
    IntoStaticStr,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Network {
    /// For unused ports. It has no connectivity.
    Idle,
    /// For the agent of an inspection.
    Inspection,
    /// For the agent of a cleaning or a staging.
    Cleaning,
    /// For the agent or installer of a deployment.
    Provisioning,
    /// For the agent that prepares a rescue.
    Rescuing,
    /// For the agent of a service.
    Servicing,
    /// For the deployed system.
    Tenant,
}

impl Network {
    /// The networks on which an agent runs.
    pub const SERVICES: [Self; 5] =
        [Self::Inspection, Self::Cleaning, Self::Provisioning, Self::Rescuing, Self::Servicing];

    /// Whether it reaches the conductors.
    #[must_use]
    pub const fn is_service(self) -> bool {
        !matches!(self, Self::Idle | Self::Tenant)
    }

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Self::SERVICES.into_iter().chain([Self::Idle, Self::Tenant])
    }
}

/// Whether this key of `driver_info` selects a network.
#[must_use]
pub fn is_network_key(key: &str) -> bool {
    key.strip_suffix("_network")
        .is_some_and(|name| Network::all().any(|it| it != Network::Tenant && it.into_str() == name))
}

/// A network interface other than `noop`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend {
    /// `ironic-networking`: a JSON-RPC service sets VLANs.
    SwitchService,
    /// `neutron`: Neutron binds ports, and configures the switches.
    Neutron,
    /// `flat`: Neutron binds ports, and all machines share one network.
    Flat,
}

impl Backend {
    /// The back end of the network interface with this name.
    #[must_use]
    pub fn named(interface: &str) -> Option<Self> {
        match interface {
            "ironic-networking" => Some(Self::SwitchService),
            "neutron" => Some(Self::Neutron),
            "flat" => Some(Self::Flat),
            _ => None,
        }
    }

    /// Whether it keeps tenants off the service networks.
    #[must_use]
    pub fn separates(self) -> bool {
        self != Self::Flat
    }

    /// Whether tenants' networks are given as VIFs.
    #[must_use]
    pub fn has_vifs(self) -> bool {
        self != Self::SwitchService
    }

    /// Whether the ports are attached to this network through their VIFs.
    #[must_use]
    pub fn uses_vifs_on(self, network: Network) -> bool {
        let has_tenant =
            [Network::Provisioning, Network::Rescuing, Network::Servicing].contains(&network);
        self.has_vifs() && (network == Network::Tenant || (self == Self::Flat && has_tenant))
    }

    /// The key of one of its site settings.
    #[must_use]
    pub fn setting(self, name: &str) -> String {
        let section = if self.has_vifs() { "neutron" } else { "ironic_networking" };
        format!("{section}.{name}")
    }
}
