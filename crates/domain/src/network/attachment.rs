//! The applied and the intended settings of a node's switch ports.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::link::{check_link_text, check_text};
use super::{Link, Network, Switchport};
use crate::model::ids::{CommandId, PortId, PortgroupId};
use crate::model::json::JsonMap;
use crate::model::{Invalid, SmallMap};
use crate::network::port::MacAddress;

/// The networks of a node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Attachment {
    /// The result of the last move, until a move to another network starts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied: Option<Placement>,
    /// The move that has started and not finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending: Option<Move>,
    /// The reason why the ports could not be moved outside of a plan.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The tenant's Neutron ports.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub vifs: Vec<Vif>,
    /// Whether this comes from a backup, so that the switches may have other settings.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_stale: bool,
}

/// The settings of all of a node's ports on one network.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Placement {
    /// The network.
    pub network: Network,
    /// The settings.
    pub bindings: Vec<Binding>,
    /// The VLANs of the present or last tenant that the ports still name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage: Option<Usage>,
}

/// The VLANs on which a project's system has run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Usage {
    /// The project.
    pub project: String,
    /// The setting of each port, by its MAC address.
    #[cfg_attr(test, schemars(with = "std::collections::BTreeMap<String, Switchport>"))]
    pub ports: SmallMap<Switchport>,
}

/// One setting that a back end applies. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum Binding {
    /// The switch service sets the VLANs of a switch port.
    Vlans {
        /// The switch port.
        link: Link,
        /// Its VLANs.
        setting: Switchport,
    },
    /// Neutron has a port on a service network.
    ServicePort {
        /// The name or UUID of the network.
        network: String,
        /// The machine's MAC address.
        address: MacAddress,
        /// The port's `binding:profile`.
        profile: JsonMap,
    },
    /// Neutron binds a tenant's port.
    Vif {
        /// The port's UUID.
        id: String,
        /// The machine's MAC address. A port group may have none.
        address: Option<MacAddress>,
        /// The port's `binding:profile`.
        profile: JsonMap,
    },
}

/// A change of a node's ports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Move {
    /// The command that started it.
    pub id: CommandId,
    /// The settings to undo first.
    pub resets: Vec<Reset>,
    /// The settings to apply.
    pub target: Placement,
    /// The VLAN to which the switch service resets a port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_vlan: Option<u16>,
    /// Whether the machine may keep running.
    pub is_live: bool,
    /// Whether it replaces an unfinished move, whose calls may still be under way.
    pub supersedes: bool,
    /// The first claim epoch under which the move can run. A later epoch means a takeover.
    pub first_epoch: u64,
}

/// A setting to undo.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Reset {
    /// The setting.
    pub binding: Binding,
    /// Whether a finished move has applied it. Otherwise its switch port may not even exist.
    pub is_confirmed: bool,
    /// The user of the setting's network. Unset if no move has applied it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<NetworkUser>,
}

/// The user of a VLAN or VIF. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum NetworkUser {
    /// A project's system. The name is empty for a node without an owner or lessee.
    Project(String),
    /// A service network, or the idle network.
    Site(Network),
}

/// A tenant's Neutron port on one of the node's ports or port groups.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Vif {
    /// The UUID of the Neutron port.
    pub id: String,
    /// The node's port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<PortId>,
    /// The node's port group.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub portgroup: Option<PortgroupId>,
    /// The node's tenant when it was attached.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub project: String,
}

impl Vif {
    /// Whether it was attached for a project that no longer has the node.
    pub(crate) fn is_left_over(&self, node: &crate::node::NodeSpec) -> bool {
        !["", &node.owner, &node.lessee].contains(&self.project.as_str())
    }
}

impl Binding {
    /// Checks its links as [`check_link_text`] does. Older versions have stored any text.
    ///
    /// # Errors
    /// [`Invalid`] for the first value that must not reach a switch.
    pub fn check_links(&self) -> Result<(), Invalid> {
        match self {
            Self::Vlans { link, .. } => check_text("port_id", &link.port_id),
            Self::ServicePort { profile, .. } | Self::Vif { profile, .. } => {
                let links = profile.get("local_link_information").and_then(|it| it.as_array());
                links
                    .into_iter()
                    .flatten()
                    .filter_map(|it| it.as_object())
                    .try_for_each(check_link_text)
            }
        }
    }

    /// The switch ports that it configures.
    #[must_use]
    pub fn links(&self) -> Vec<Link> {
        match self {
            Self::Vlans { link, .. } => vec![link.clone()],
            Self::ServicePort { profile, .. } | Self::Vif { profile, .. } => {
                let links = profile.get("local_link_information").and_then(|it| it.as_array());
                let links = links.into_iter().flatten();
                links.filter_map(|it| Link::in_connection(it.as_object()?)).collect()
            }
        }
    }
}

impl fmt::Display for Binding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Vlans { link, setting } => write!(f, "{link}: {setting}"),
            Self::ServicePort { network, address, .. } => {
                write!(f, "{address}: Neutron network {network}")
            }
            Self::Vif { id, address: Some(address), .. } => write!(f, "{address}: VIF {id}"),
            Self::Vif { id, address: None, .. } => write!(f, "VIF {id}"),
        }
    }
}

impl Attachment {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The settings that the ports have, or are being given.
    #[must_use]
    pub fn latest(&self) -> Option<&Placement> {
        self.pending.as_ref().map(|it| &it.target).or(self.applied.as_ref())
    }

    pub(crate) fn placements_mut(&mut self) -> impl Iterator<Item = &mut Placement> {
        self.applied.iter_mut().chain(self.pending.iter_mut().map(|it| &mut it.target))
    }

    /// Every setting that may be in effect.
    pub(crate) fn possible(&self) -> impl Iterator<Item = (&Binding, bool)> {
        let applied = self.applied.iter().flat_map(|it| &it.bindings).map(|it| (it, true));
        let pending = self.pending.iter().flat_map(|pending| {
            let resets = pending.resets.iter().map(|it| (&it.binding, it.is_confirmed));
            resets.chain(pending.target.bindings.iter().map(|it| (it, false)))
        });
        applied.chain(pending)
    }

    /// The move that a conductor must carry out.
    #[must_use]
    pub fn due_move(&self) -> Option<&Move> {
        self.pending.as_ref().filter(|_| self.failure.is_none() && !self.is_stale)
    }
}
