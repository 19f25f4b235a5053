//! The `links` of `network_data`: network cards, bonds and VLANs.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

use crate::boot::static_network::error::NetworkDataError;
use crate::network::port::MacAddress;

/// Link types that denote a network card.
const CARDS: [&str; 5] = ["phy", "physical", "ethernet", "vif", "tap"];

/// The kernel's bonding modes, indexed by mode number.
const BOND_MODES: [&str; 7] = [
    "balance-rr",
    "active-backup",
    "balance-xor",
    "broadcast",
    "802.3ad",
    "balance-tlb",
    "balance-alb",
];
const HASH_POLICIES: [&str; 5] = ["layer2", "layer3+4", "layer2+3", "encap2+3", "encap3+4"];

/// The fault of one link. The text follows its id.
#[derive(Debug, thiserror::Error)]
pub(super) enum LinkError {
    #[error("with MAC address `{text}`, which is invalid")]
    Address { text: String },
    #[error("with {key} `{text}`; available: {known}")]
    Choice { key: String, text: String, known: String },
    #[error("that depends on itself")]
    Cycle,
    #[error("below more than three others")]
    TooDeep,
    #[error("without ethernet_mac_address")]
    NoAddress,
    #[error("of type `{kind}`; available: phy, bond and vlan")]
    Kind { kind: String },
    #[error("with no bond_links, or with one that is not a card")]
    BondMembers,
    #[error("without a vlan_id from 1 to 4094")]
    VlanId,
    #[error("without vlan_link")]
    VlanParent,
}

#[derive(Deserialize)]
pub(super) struct GivenLink {
    id: String,
    #[serde(rename = "type")]
    kind: String,
    ethernet_mac_address: Option<String>,
    vlan_mac_address: Option<String>,
    mtu: Option<u16>,
    #[serde(default)]
    bond_links: Vec<String>,
    #[serde(default)]
    bond_mode: Value,
    #[serde(default)]
    bond_xmit_hash_policy: Value,
    bond_miimon: Option<u32>,
    vlan_link: Option<String>,
    vlan_id: Option<u32>,
}

impl GivenLink {
    /// Whether it needs no set-up.
    pub(super) fn is_plain_card(&self) -> bool {
        CARDS.contains(&self.kind.as_str()) && self.mtu.is_none_or(|mtu| mtu == 1500)
    }

    fn wrong(&self, reason: LinkError) -> NetworkDataError {
        NetworkDataError::Link { id: self.id.to_string(), reason }
    }

    fn mac_address(&self) -> Result<Option<MacAddress>, NetworkDataError> {
        let parse = |text: &String| {
            text.parse().map_err(|_| self.wrong(LinkError::Address { text: text.to_string() }))
        };
        self.vlan_mac_address
            .as_ref()
            .or(self.ethernet_mac_address.as_ref())
            .filter(|text| !text.is_empty())
            .map(parse)
            .transpose()
    }

    /// Parses one of `names`, given by name or index. An absent value selects index `default`.
    fn choice(
        &self,
        key: &str,
        value: &Value,
        names: &[&'static str],
        default: usize,
    ) -> Result<&'static str, NetworkDataError> {
        let text = match value {
            Value::Null => return Ok(names[default]),
            Value::String(text) => text.clone(),
            Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => {
                value.to_string()
            }
        };
        let found = names
            .iter()
            .enumerate()
            .find(|(number, name)| text == **name || text == number.to_string());
        found.map(|(_, name)| *name).ok_or_else(|| {
            self.wrong(LinkError::Choice {
                key: key.to_string(),
                text: text.to_string(),
                known: names.join(", "),
            })
        })
    }
}

/// Collects the lines that set up the links which networks use.
pub(super) struct Links<'a> {
    given: &'a [GivenLink],
    /// The ramdisk's name of each link; `None` while it is being set up.
    names: BTreeMap<&'a str, Option<String>>,
    virtual_links: usize,
    lines: Vec<String>,
}

impl<'a> Links<'a> {
    pub(super) const fn new(given: &'a [GivenLink]) -> Self {
        Self { given, names: BTreeMap::new(), virtual_links: 0, lines: Vec::new() }
    }

    pub(super) fn into_lines(self) -> Vec<String> {
        self.lines
    }

    /// Sets up a link after the links it depends on. Returns its name in the ramdisk, which for a
    /// card is its MAC address.
    pub(super) fn set_up(&mut self, id: &str) -> Result<String, NetworkDataError> {
        let link = self
            .given
            .iter()
            .find(|link| link.id == id)
            .ok_or_else(|| NetworkDataError::UnknownLink { id: id.to_string() })?;
        if let Some(name) = self.names.get(id) {
            return name.clone().ok_or_else(|| link.wrong(LinkError::Cycle));
        }
        if self.names.values().filter(|name| name.is_none()).count() > 3 {
            return Err(link.wrong(LinkError::TooDeep));
        }
        self.names.insert(&link.id, None);
        let address = link.mac_address()?.map(|address| address.to_string());
        let name = match link.kind.as_str() {
            kind @ ("bond" | "vlan") => {
                let settings = if kind == "bond" { self.bond(link)? } else { self.vlan(link)? };
                let name = format!("{kind}{}", self.virtual_links);
                self.virtual_links += 1;
                self.lines.push(format!(
                    "{kind} {name} {} {settings}",
                    address.as_deref().unwrap_or("-")
                ));
                name
            }
            kind if CARDS.contains(&kind) => {
                address.ok_or_else(|| link.wrong(LinkError::NoAddress))?
            }
            kind => {
                return Err(link.wrong(LinkError::Kind { kind: kind.to_string() }));
            }
        };
        self.lines.extend(link.mtu.map(|mtu| format!("mtu {name} {mtu}")));
        self.names.insert(&link.id, Some(name.clone()));
        Ok(name)
    }

    fn bond(&mut self, link: &GivenLink) -> Result<String, NetworkDataError> {
        let members =
            link.bond_links.iter().map(|id| self.set_up(id)).collect::<Result<Vec<_>, _>>()?;
        if members.is_empty() || !members.iter().all(|name| name.contains(':')) {
            return Err(link.wrong(LinkError::BondMembers));
        }
        let mode = link.choice("bond_mode", &link.bond_mode, &BOND_MODES, 1)?;
        let policy =
            link.choice("bond_xmit_hash_policy", &link.bond_xmit_hash_policy, &HASH_POLICIES, 0)?;
        Ok(format!("{mode} {policy} {} {}", link.bond_miimon.unwrap_or(100), members.join(" ")))
    }

    fn vlan(&mut self, link: &GivenLink) -> Result<String, NetworkDataError> {
        let id = link
            .vlan_id
            .filter(|id| (1..=4094).contains(id))
            .ok_or_else(|| link.wrong(LinkError::VlanId))?;
        let parent = self
            .set_up(link.vlan_link.as_deref().ok_or_else(|| link.wrong(LinkError::VlanParent))?)?;
        Ok(format!("{parent} {id}"))
    }
}
