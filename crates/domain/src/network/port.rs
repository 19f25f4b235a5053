//! Network interfaces of nodes.

use std::fmt;
use std::iter::once;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value;

use crate::model::Invalid;
use crate::model::Shared;
use crate::model::SmallMap;
use crate::model::ids::{NodeId, NodeName, PortId, PortgroupId};
use crate::model::json::{JsonMap, set_key};
use crate::network::Link;
use crate::network::check_link_text;
use crate::resource::Tag;
use crate::resource::{Resource, Spec};

/// An Ethernet address; shown in lower case with colons.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MacAddress([u8; 6]);

impl FromStr for MacAddress {
    type Err = Invalid;

    /// Accepts twelve hexadecimal digits, alone or in equal groups of two, four or six.
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let wrong =
            || Invalid::new("address", text, "is not a MAC address such as 52:54:00:12:34:56");
        let groups: Vec<_> = text.trim().split([':', '-', '.', ' ']).collect();
        let is_valid = |group: &&str| {
            group.len() * groups.len() == 12
                && group.len().is_multiple_of(2)
                && group.bytes().all(|it| it.is_ascii_hexdigit())
        };
        if !groups.iter().all(is_valid) {
            return Err(wrong());
        }
        let [_, _, bytes @ ..] =
            u64::from_str_radix(&groups.concat(), 16).map_err(|_| wrong())?.to_be_bytes();
        Ok(Self(bytes))
    }
}

impl fmt::Display for MacAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Every check of a node's network formats several, and `write!` is slow with widths.
        let mut text = [b':'; 17];
        for (byte, digits) in self.0.into_iter().zip(text.chunks_mut(3)) {
            hex::encode_to_slice([byte], &mut digits[..2]).map_err(|_| fmt::Error)?;
        }
        f.write_str(str::from_utf8(&text).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for MacAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for MacAddress {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for MacAddress {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // In YAML, an address of decimal digits without separators is a number.
        let value = serde_json::Value::deserialize(deserializer)?;
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        text.parse().map_err(serde::de::Error::custom)
    }
}

/// The client-defined fields of a port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PortSpec {
    /// The node that the port belongs to.
    pub node: NodeId,
    /// The MAC address, unique in the cluster.
    pub address: MacAddress,
    /// Whether the agent is booted through this port.
    pub pxe_enabled: bool,
    /// The name of the physical network that the port is connected to. May be empty.
    pub physical_network: String,
    /// Arbitrary client metadata.
    #[cfg_attr(test, schemars(with = "JsonMap"))]
    pub extra: Shared<JsonMap>,
    /// An optional name, unique among ports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<NodeName>,
    /// A free-form description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// The port group that the port belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub portgroup: Option<PortgroupId>,
    /// The switch port that it is connected to, with Ironic's keys; see [`check_link`].
    #[serde(default, skip_serializing_if = "SmallMap::is_empty")]
    #[cfg_attr(test, schemars(with = "JsonMap"))]
    pub local_link_connection: SmallMap<serde_json::Value>,
    /// Whether the port belongs to a smart NIC.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_smartnic: bool,
    /// The vendor of the network card.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub vendor: String,
    /// A site-defined category.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub category: String,
    /// Whether the port may be used in dynamically created port groups. Unset means yes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub available_for_dynamic_portgroup: Option<bool>,
}

impl PortSpec {
    /// A port with defaults for all other fields.
    #[must_use]
    pub fn new(node: NodeId, address: MacAddress) -> Self {
        Self {
            node,
            address,
            pxe_enabled: true,
            physical_network: String::new(),
            extra: Shared::default(),
            name: None,
            description: String::new(),
            portgroup: None,
            local_link_connection: SmallMap::default(),
            is_smartnic: false,
            vendor: String::new(),
            category: String::new(),
            available_for_dynamic_portgroup: None,
        }
    }
}

/// A unique key of a port or port group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum LinkKey {
    /// The MAC address.
    Address(MacAddress),
    /// The name.
    Name(NodeName),
}

impl FromStr for LinkKey {
    type Err = Invalid;

    /// Parses six separated pairs of digits as an address. Shorter address forms are also valid
    /// names, and are parsed as names.
    fn from_str(text: &str) -> Result<Self, Invalid> {
        match text.parse() {
            Ok(address) if text.len() == "52:54:00:12:34:56".len() => Ok(Self::Address(address)),
            _ => text.parse().map(Self::Name),
        }
    }
}

impl fmt::Display for LinkKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Name(name) => name.fmt(f),
        }
    }
}

impl LinkKey {
    /// The name of the key's field, and its value.
    pub(crate) fn describe(&self) -> (&'static str, String) {
        let field = if matches!(self, Self::Address(_)) { "address" } else { "name" };
        (field, self.to_string())
    }
}

impl Spec for PortSpec {
    type Id = PortId;
    type Key = LinkKey;
    const KIND: &'static str = "port";

    fn keys(&self) -> impl Iterator<Item = LinkKey> {
        let name = self.name.clone().map(LinkKey::Name);
        once(LinkKey::Address(self.address)).chain(name)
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

    fn tags(&self) -> impl Iterator<Item = Tag> {
        Link::of(self).into_iter().flat_map(|link| link.tags())
    }
}

/// A network interface.
pub type Port = Resource<PortSpec>;

/// Validates a port's `local_link_connection`, as Ironic does.
///
/// # Errors
/// [`Invalid`] if a key is unknown, a value is invalid, or the keys do not identify a switch port.
pub fn check_link(link: &JsonMap) -> Result<(), Invalid> {
    check_link_text(link)?;
    let field = "spec.local_link_connection";
    for (key, value) in link {
        let is_known = value.as_str().is_some_and(|text| match key.as_str() {
            "switch_id" => text.parse::<MacAddress>().is_ok() || is_datapath(text),
            "network_type" => matches!(text, "managed" | "unmanaged"),
            "port_id" | "switch_info" | "hostname" => true,
            "vtep-logical-switch" | "vtep-physical-switch" => true,
            _ => false,
        });
        if !is_known {
            let reason = "is not a valid value for this key";
            return Err(Invalid::new(&format!("{field}.{key}"), &value.to_string(), reason));
        }
    }
    let has = |key: &str| link.contains_key(key);
    let is_vtep = has("vtep-logical-switch") && has("vtep-physical-switch");
    let is_at_port = has("port_id") && (has("switch_id") || has("hostname") || is_vtep);
    let is_unmanaged = link.get("network_type").is_some_and(|it| it == "unmanaged");
    if link.is_empty() || is_at_port || is_unmanaged {
        return Ok(());
    }
    let given: Vec<_> = link.keys().map(String::as_str).collect();
    let reason = "does not identify a switch port; give port_id with switch_id, with hostname, or with both vtep switches, or \
                  network_type `unmanaged`";
    Err(Invalid::new(field, &given.join(", "), reason))
}

/// Whether the text is the datapath id of an OpenFlow switch.
fn is_datapath(text: &str) -> bool {
    text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// One change to a port's spec. Changes to different fields or keys never overwrite each other.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "field", content = "to", rename_all = "snake_case")]
pub enum PortChange {
    /// The MAC address.
    Address(MacAddress),
    /// Whether the agent is booted through this port.
    PxeEnabled(bool),
    /// The physical network.
    PhysicalNetwork(String),
    /// All of `extra`.
    Extra(JsonMap),
    /// One key of `extra`; `None` removes it.
    ExtraKey(String, Option<Value>),
    /// The name; `None` removes it.
    Name(Option<NodeName>),
    /// The description.
    Description(String),
    /// The port group; `None` removes the port from its group.
    Portgroup(Option<PortgroupId>),
    /// All of `local_link_connection`.
    LocalLinkConnection(JsonMap),
    /// Whether the port belongs to a smart NIC.
    IsSmartnic(bool),
    /// The vendor.
    Vendor(String),
    /// The category.
    Category(String),
    /// Whether the port may be used in dynamically created port groups.
    AvailableForDynamicPortgroup(Option<bool>),
}

impl PortChange {
    /// The changes that turn `from` into `to`.
    #[must_use]
    pub fn between(from: &PortSpec, to: PortSpec) -> Vec<Self> {
        let all = [
            Self::Address(to.address),
            Self::PxeEnabled(to.pxe_enabled),
            Self::PhysicalNetwork(to.physical_network),
            Self::Extra((*to.extra).clone()),
            Self::Name(to.name),
            Self::Description(to.description),
            Self::Portgroup(to.portgroup),
            Self::LocalLinkConnection(to.local_link_connection.to_object()),
            Self::IsSmartnic(to.is_smartnic),
            Self::Vendor(to.vendor),
            Self::Category(to.category),
            Self::AvailableForDynamicPortgroup(to.available_for_dynamic_portgroup),
        ];
        let has_effect = |change: &Self| {
            let mut changed = from.clone();
            change.apply(&mut changed);
            changed != *from
        };
        all.into_iter().filter(has_effect).collect()
    }

    /// Applies the change.
    pub(crate) fn apply(&self, spec: &mut PortSpec) {
        match self {
            Self::Address(to) => spec.address = *to,
            Self::PxeEnabled(to) => spec.pxe_enabled = *to,
            Self::PhysicalNetwork(to) => spec.physical_network.clone_from(to),
            Self::Extra(to) => spec.extra = to.clone().into(),
            Self::ExtraKey(key, to) => set_key(&mut spec.extra, key, to.as_ref()),
            Self::Name(to) => spec.name.clone_from(to),
            Self::Description(to) => spec.description.clone_from(to),
            Self::Portgroup(to) => spec.portgroup = *to,
            Self::LocalLinkConnection(to) => spec.local_link_connection = to.clone().into(),
            Self::IsSmartnic(to) => spec.is_smartnic = *to,
            Self::Vendor(to) => spec.vendor.clone_from(to),
            Self::Category(to) => spec.category.clone_from(to),
            Self::AvailableForDynamicPortgroup(to) => spec.available_for_dynamic_portgroup = *to,
        }
    }
}

/// The addresses of the USB network interface that Supermicro BMCs present to the host. They are
/// the same on every board.
const SHARED_ADDRESSES: [&str; 2] = ["b0:3a:f2:b6:05:9f", "be:3a:f2:b6:05:9f"];

/// Whether an address can identify a machine. Agents leave out USB interfaces; this catches those
/// that do not.
#[must_use]
pub fn identifies(address: &MacAddress) -> bool {
    !SHARED_ADDRESSES.contains(&address.to_string().as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_accepts_switch_and_label_notations() {
        for text in [
            "5254.00ab.0001",
            "525400AB0001",
            "5254-00ab-0001",
            "525400-ab0001",
            "52 54 00 ab 00 01",
        ] {
            assert_eq!(text.parse::<MacAddress>().unwrap().to_string(), "52:54:00:ab:00:01");
        }
        for text in ["192.168.100.200", "+2:54:00:ab:00:01", "5254.00ab.01", "5.254E+11"] {
            text.parse::<MacAddress>().unwrap_err();
        }
        assert_eq!(
            serde_json::from_str::<MacAddress>("525400120001").ok(),
            "525400120001".parse().ok()
        );
    }
}
