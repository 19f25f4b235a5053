//! Port groups: network interfaces of one machine that are bonded into one link.

use serde::{Deserialize, Serialize};

use crate::model::ids::{NodeId, NodeName, PortgroupId};
use crate::model::json::JsonMap;
use crate::network::port::{LinkKey, MacAddress};
use crate::resource::{Resource, Spec};

/// The client-defined fields of a port group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PortgroupSpec {
    /// The node that the port group belongs to.
    pub node: NodeId,
    /// An optional MAC address, unique among port groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<MacAddress>,
    /// An optional name, unique among port groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<NodeName>,
    /// The bonding mode, as Linux's bonding driver names it, such as `802.3ad`.
    pub mode: String,
    /// Whether the ports also work unbonded, which booting the agent requires.
    pub standalone_ports_supported: bool,
    /// Further bonding options, such as `xmit_hash_policy`.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub properties: JsonMap,
    /// The name of the physical network that the ports are connected to. May be empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub physical_network: String,
    /// A site-defined category.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub category: String,
    /// Arbitrary client metadata.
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
        key.describe()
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
