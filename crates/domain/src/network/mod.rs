//! Moves a node's switch ports between the idle, service and tenant networks.
//!
//! `decide` computes each move and records it before a conductor makes any call. The conductor
//! only carries out the recorded resets and bindings, so a takeover can repeat them.

mod attachment;
mod link;
mod placement;
mod plan;
mod switchport;
mod vlans;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::attachment::{Attachment, Binding, Move, Placement, Reset, Usage, Vif, check_start};
pub use self::link::{Link, awaits_lldp};
pub(crate) use self::link::{check_cables, heard_link};
pub(crate) use self::placement::{placement, tenant_bindings};
pub use self::plan::{OUTSIDE_PLAN, check_deployment, check_node, check_plan};
pub(crate) use self::switchport::parse_vlans;
pub use self::switchport::{Mode, SWITCHPORT, Switchport};
pub(crate) use self::vlans::{check_site_vlan, check_tenant_port, idle_vlan};
use crate::node::{HardwareType, Node, NodeSpec, text_of};
use crate::readiness::Problem;
use crate::site::settings::OFF;
use crate::{Invalid, Reason, State};

/// The purpose of a network. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Network {
    /// For unused ports. It leads nowhere.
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

    /// Its name.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Idle => "idle",
            Self::Inspection => "inspection",
            Self::Cleaning => "cleaning",
            Self::Provisioning => "provisioning",
            Self::Rescuing => "rescuing",
            Self::Servicing => "servicing",
            Self::Tenant => "tenant",
        }
    }

    /// Whether it reaches the conductors.
    #[must_use]
    pub const fn is_service(self) -> bool {
        !matches!(self, Self::Idle | Self::Tenant)
    }

    fn all() -> impl Iterator<Item = Self> {
        Self::SERVICES.into_iter().chain([Self::Idle, Self::Tenant])
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Whether this key of `driver_info` selects a network.
#[must_use]
pub fn is_network_key(key: &str) -> bool {
    key.strip_suffix("_network")
        .is_some_and(|name| Network::all().any(|it| it != Network::Tenant && it.as_str() == name))
}

/// A network interface other than `noop`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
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

    /// Whether the ports get to this network by their VIFs.
    #[must_use]
    pub fn uses_vifs_on(self, network: Network) -> bool {
        let has_tenant =
            [Network::Provisioning, Network::Rescuing, Network::Servicing].contains(&network);
        self.has_vifs() && (network == Network::Tenant || (self == Self::Flat && has_tenant))
    }

    /// The configured service networks: the site's, and the node's own.
    pub fn service_networks(self, state: &State, node: &Node) -> impl Iterator<Item = String> {
        Network::SERVICES.into_iter().flat_map(move |network| {
            let of_site = state.site().get(&self.setting(&format!("{network}_network")));
            of_site.into_iter().chain(self.network(state, node, network).ok().map(|it| it.1))
        })
    }

    /// The key of one of its site settings.
    #[must_use]
    pub fn setting(self, name: &str) -> String {
        let section = if self.has_vifs() { "neutron" } else { "ironic_networking" };
        format!("{section}.{name}")
    }

    /// The configured value of a service or idle network, and the key that holds it.
    ///
    /// # Errors
    /// A [`Problem`] that names the missing setting.
    pub fn network(
        self,
        state: &State,
        node: &Node,
        network: Network,
    ) -> Result<(String, String), Problem> {
        let name = format!("{network}_network");
        if let Some(value) = node.spec.driver_info.get(&name).and_then(text_of) {
            return Ok((format!("driver_info.{name}"), value));
        }
        let key = self.setting(&name);
        match state.site().value(&key) {
            OFF | "" if network.is_service() && network != Network::Provisioning => {
                self.network(state, node, Network::Provisioning)
            }
            OFF | "" => Err(missing_setting(&key)),
            value => Ok((key, value.to_owned())),
        }
    }

    /// The URL of its service.
    ///
    /// # Errors
    /// A [`Problem`] that names the missing setting.
    pub fn url(self, state: &State) -> Result<String, Problem> {
        let key = self.setting("url");
        state.site().get(&key).ok_or_else(|| missing_setting(&key))
    }
}

fn missing_setting(key: &str) -> Problem {
    not_configured(format!("{key} is not set; set it with `bessemer cluster settings {key}=VALUE`"))
}

fn not_configured(message: String) -> Problem {
    Problem { reason: Reason::NetworkNotConfigured.as_str(), message }
}

impl NodeSpec {
    /// The back end that moves the node's ports. `None` with the network interface `noop`.
    #[must_use]
    pub fn network_backend(&self) -> Option<Backend> {
        Backend::named(self.interfaces.get("network")?)
    }

    /// Whether the node's tenant is kept off the service networks.
    #[must_use]
    pub fn separates_tenants(&self) -> bool {
        self.network_backend().is_some_and(Backend::separates)
    }

    /// Whether the state of its ports is read back after a move.
    #[must_use]
    pub fn verifies_bindings(&self) -> bool {
        let asked = self.driver_info.get("fail_on_binding_failure").and_then(text_of);
        match self.network_backend() {
            Some(Backend::Neutron) => true,
            Some(Backend::Flat) => asked.is_some_and(|it| it.eq_ignore_ascii_case("true")),
            Some(Backend::SwitchService) | None => false,
        }
    }

    /// The project that uses the node: its lessee, or else its owner.
    #[must_use]
    pub fn tenant(&self) -> &str {
        if self.lessee.is_empty() { &self.owner } else { &self.lessee }
    }

    /// Separation needs a machine that can be powered off.
    pub(crate) fn check_network_interface(&self) -> Result<(), Invalid> {
        let obstacle = if self.disable_power_off {
            "disable_power_off"
        } else if self.hardware_type() == Some(HardwareType::ManualManagement) {
            "hardware type `manual-management`"
        } else {
            return Ok(());
        };
        if !self.separates_tenants() {
            return Ok(());
        }
        let reason = format!(
            "powers the machine off before it moves its ports, which {obstacle} prevents; change \
             one of them"
        );
        Err(Invalid::new("spec.network_interface", self.interface("network"), reason))
    }
}
