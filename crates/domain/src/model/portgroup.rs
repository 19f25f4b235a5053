//! Port groups: network interfaces of one machine that are one link.

use serde::{Deserialize, Serialize};

use crate::model::ids::{NodeId, NodeName, PortgroupId};
use crate::model::node::JsonMap;
use crate::model::port::{LinkKey, MacAddress};
use crate::model::resource::{Resource, Spec};

/// What the caller says of a port group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PortgroupSpec {
    /// The machine that its ports are in.
    pub node: NodeId,
    /// Unique among port groups, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<MacAddress>,
    /// Unique among port groups, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<NodeName>,
    /// How its ports share the traffic, in the words of Linux's bonding driver, such as `802.3ad`.
    pub mode: String,
    /// Whether its ports also work alone, as the agent's boot needs it.
    pub standalone_ports_supported: bool,
    /// What else the bond is set up with, such as `xmit_hash_policy`.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub properties: JsonMap,
    /// Name of the network that its ports are plugged into; may be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub physical_network: String,
    /// What kind of port group the site takes it for.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub category: String,
    /// Free for the caller.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub extra: JsonMap,
}

impl Spec for PortgroupSpec {
    type Id = PortgroupId;
    type Key = LinkKey;
    const KIND: &'static str = "port group";

    fn keys(&self) -> impl Iterator<Item = LinkKey> {
        let name = self.name.clone().map(LinkKey::Name);
        self.address.map(LinkKey::Address).into_iter().chain(name)
    }

    fn told(key: &LinkKey) -> (&'static str, String) {
        key.told()
    }

    fn named(reference: &str) -> Option<LinkKey> {
        reference.parse().ok()
    }

    fn node(&self) -> Option<NodeId> {
        Some(self.node)
    }
}

/// A port group.
pub type Portgroup = Resource<PortgroupSpec>;
