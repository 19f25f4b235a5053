//! Network configuration for the deploy ramdisk where there is no DHCP: Ironic's `network_data`, in
//! the format of OpenStack's `network_data.json`.

mod document;
mod error;
mod links;

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::Deserialize;
use serde_json::Value;

pub use self::document::drive_network_problem;
pub(crate) use self::document::for_cloud_init;
use self::links::{GivenLink, Links};
use crate::boot::static_network::error::NetworkDataError;
use crate::model::Invalid;
use crate::model::json::JsonMap;

/// Links, addresses, routes and name servers, in the ramdisk's format.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StaticNetwork {
    /// Configuration lines, in the order in which they must be applied.
    lines: Vec<String>,
}

#[derive(Deserialize)]
struct Given {
    links: Vec<GivenLink>,
    networks: Vec<GivenNetwork>,
    #[serde(default)]
    services: Vec<GivenService>,
}

#[derive(Deserialize)]
struct GivenNetwork {
    link: String,
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    ip_address: String,
    #[serde(default)]
    netmask: Option<String>,
    #[serde(default)]
    gateway: Option<IpAddr>,
    #[serde(default)]
    routes: Vec<GivenRoute>,
    #[serde(default)]
    services: Vec<GivenService>,
}

#[derive(Deserialize)]
struct GivenRoute {
    network: String,
    #[serde(default)]
    netmask: Option<String>,
    gateway: IpAddr,
}

#[derive(Deserialize)]
struct GivenService {
    #[serde(rename = "type")]
    kind: String,
    address: IpAddr,
}

impl GivenNetwork {
    /// The ramdisk's keyword for a network whose address is assigned automatically.
    fn automatic(&self) -> Option<&'static str> {
        match self.kind.as_str() {
            "ipv4_dhcp" => Some("dhcp4"),
            "ipv6_dhcp" | "ipv6_dhcpv6-stateful" => Some("dhcp6"),
            "ipv6_slaac" | "ipv6_dhcpv6-stateless" => Some("slaac"),
            _ => None,
        }
    }
}

impl StaticNetwork {
    /// The space that the deploy ISO reserves for the configuration.
    pub const BYTES_MAX: usize = 4096;

    /// Parses the document; `None` if it is empty or only requests the ramdisk's default behaviour.
    ///
    /// # Errors
    /// [`Invalid`] for `network_data`, if it is malformed or the ramdisk does not support it.
    pub fn read(document: &JsonMap) -> Result<Option<Self>, Invalid> {
        if document.is_empty() {
            return Ok(None);
        }
        let text = Value::Object(document.clone());
        let wrong = |reason: String| Invalid::new("network_data", &text.to_string(), reason);
        if let Some(reason) = document::foreign_format(&text) {
            return Err(Invalid::new("network_data", "", reason));
        }
        let given: Given = serde_path_to_error::deserialize(document::normalized("", &text))
            .map_err(|error| wrong(format!("is not a valid network_data.json: {error}")))?;
        // The ramdisk does this by default, however it is booted.
        let is_default =
            |network: &GivenNetwork| network.automatic().is_some() && network.routes.is_empty();
        if !given.networks.is_empty()
            && given.networks.iter().all(is_default)
            && given.links.iter().all(GivenLink::is_plain_card)
        {
            return Ok(None);
        }
        Self::of(&given).map(Some).map_err(|it| wrong(it.to_string()))
    }

    fn of(given: &Given) -> Result<Self, NetworkDataError> {
        let (mut links, mut addresses, mut routes) =
            (Links::new(&given.links), Vec::new(), Vec::new());
        for network in &given.networks {
            let GivenNetwork { kind, ip_address, netmask, .. } = network;
            let link = links.set_up(&network.link)?;
            if let Some(word) = network.automatic() {
                addresses.push(format!("{word} {link}"));
            } else if ["ipv4", "ipv6"].contains(&kind.as_str()) {
                let (address, prefix) = subnet(ip_address, netmask.as_deref())?;
                addresses.push(format!("address {link} {address}/{prefix}"));
            } else {
                return Err(NetworkDataError::Kind { kind: kind.to_string() });
            }
            if let Some(gateway) = network.gateway {
                routes.push(format!(
                    "route {link} {} {gateway}",
                    if gateway.is_ipv4() { "0.0.0.0/0" } else { "::/0" }
                ));
            }
            for route in &network.routes {
                let (destination, prefix) = subnet(&route.network, route.netmask.as_deref())?;
                routes.push(format!("route {link} {destination}/{prefix} {}", route.gateway));
            }
        }
        if addresses.is_empty() {
            return Err(NetworkDataError::NoAddress);
        }
        let services =
            given.networks.iter().flat_map(|network| &network.services).chain(&given.services);
        let name_servers = services
            .filter(|service| service.kind == "dns")
            .map(|service| format!("dns {}", service.address));
        let all = Self {
            lines: links
                .into_lines()
                .into_iter()
                .chain(addresses)
                .chain(routes)
                .chain(name_servers)
                .collect(),
        };
        let bytes = all.to_string().len();
        if bytes > Self::BYTES_MAX {
            let most = Self::BYTES_MAX;
            return Err(NetworkDataError::TooLarge { bytes, most });
        }
        Ok(all)
    }
}

/// Parses `192.0.2.5/24`, or an address with a separate netmask or prefix length.
fn subnet(address: &str, netmask: Option<&str>) -> Result<(IpAddr, u8), NetworkDataError> {
    let wrong = || NetworkDataError::Subnet {
        address: address.to_string(),
        netmask: netmask.map(str::to_owned),
    };
    let (address, prefix) = match address.split_once('/') {
        Some((address, prefix)) => (address, Some(prefix)),
        None => (address, netmask),
    };
    let address: IpAddr = address.parse().map_err(|_| wrong())?;
    let network = match prefix.ok_or_else(wrong)? {
        mask if mask.contains(['.', ':']) => {
            let length = ipnet::ip_mask_to_prefix(mask.parse().map_err(|_| wrong())?);
            length.and_then(|length| IpNet::new(address, length))
        }
        length => IpNet::new(address, length.parse().map_err(|_| wrong())?),
    };
    Ok((address, network.map_err(|_| wrong())?.prefix_len()))
}

impl fmt::Display for StaticNetwork {
    /// The lines that the ramdisk's shell reads; `docs/reference/ramdisk.md` has their format.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.lines.iter().try_for_each(|line| writeln!(f, "{line}"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn read(document: &Value) -> Result<Option<StaticNetwork>, Invalid> {
        StaticNetwork::read(document.as_object().unwrap())
    }

    fn document(network: Value) -> Value {
        json!({
            "links": [
                {"id": "port1", "type": "phy", "ethernet_mac_address": "52:54:00:00:00:01"},
                {"id": "bond0", "type": "bond", "ethernet_mac_address": "52:54:00:00:00:02"},
            ],
            "networks": [network],
            "services": [{"type": "dns", "address": "192.0.2.53"}],
        })
    }

    #[test]
    fn read_converts_openstack_format_to_lines() {
        let network = json!({
            "id": "n", "type": "ipv4", "link": "port1", "network_id": "x",
            "ip_address": "192.0.2.5", "netmask": "255.255.255.0",
            "routes": [{"network": "0.0.0.0", "netmask": "0.0.0.0", "gateway": "192.0.2.1"}],
        });
        let read_of = |network| read(&document(network)).unwrap().unwrap().to_string();
        assert_eq!(
            read_of(network),
            "address 52:54:00:00:00:01 192.0.2.5/24\n\
             route 52:54:00:00:00:01 0.0.0.0/0 192.0.2.1\n\
             dns 192.0.2.53\n"
        );
        let network = json!({
            "type": "ipv6", "link": "port1", "ip_address": "fd00::5/64", "gateway": "fd00::1",
        });
        assert!(read_of(network).contains("route 52:54:00:00:00:01 ::/0 fd00::1\n"));
        assert_eq!(read(&json!({})).unwrap(), None);
    }

    #[test]
    fn read_rejects_config_too_large_for_iso() {
        let route = json!({"network": "10.0.0.0/8", "gateway": "192.0.2.1"});
        let network = json!({
            "type": "ipv4", "link": "port1", "ip_address": "192.0.2.5/24",
            "routes": vec![route; 200],
        });
        let refused = read(&document(network)).unwrap_err();
        assert!(refused.to_string().contains("has room for 4096"), "{refused}");
    }

    #[test]
    fn read_rejects_unsupported_config_with_reason() {
        let cases = [
            (json!({"type": "token_ring", "link": "port1", "ip_address": ""}), "token_ring"),
            (json!({"type": "ipv4", "link": "bond0", "ip_address": "10.0.0.1/8"}), "no bond_links"),
            (json!({"type": "ipv4", "link": "x", "ip_address": "10.0.0.1/8"}), "no link `x`"),
            (
                json!({"type": "ipv4", "link": "port1", "ip_address": "10.0.0.1"}),
                "not a valid subnet",
            ),
            (
                json!({"type": "ipv4", "link": "port1", "ip_address": "10.0.0.1/33"}),
                "not a valid subnet",
            ),
            (
                json!({"type": "ipv4", "link": "port1", "ip_address": "10.0.0.1",
                       "netmask": "255.0.255.0"}),
                "not a valid subnet",
            ),
            (json!({"type": "ipv4", "link": "port1"}), "not a valid subnet"),
        ];
        for (network, reason) in cases {
            let refused = read(&document(network.clone())).unwrap_err();
            assert!(refused.to_string().contains(reason), "{network}: {refused}");
        }
    }

    #[test]
    fn read_returns_none_for_plain_dhcp() {
        let card = json!({"id": "a", "type": "phy", "ethernet_mac_address": "52:54:00:00:00:01", "mtu": 1500});
        assert_eq!(
            read(&json!({"links": [card], "networks": [{"type": "ipv4_dhcp", "link": "a"}]})),
            Ok(None)
        );
    }

    #[test]
    fn read_sets_up_bond_before_its_vlan() {
        let mut document = json!({
            "links": [
                {"id": "v", "type": "vlan", "vlan_link": "b", "vlan_id": 101, "vlan_mac_address": "52:54:00:00:00:09"},
                {"id": "b", "type": "bond", "bond_links": ["p1", "p2"], "bond_mode": "802.3ad", "bond_xmit_hash_policy": "layer3+4", "mtu": 9000},
                {"id": "p1", "type": "phy", "ethernet_mac_address": "52:54:00:00:00:01"},
                {"id": "p2", "type": "phy", "ethernet_mac_address": "52:54:00:00:00:02"},
            ],
            "networks": [{"type": "ipv6_dhcpv6-stateful", "link": "v"}, {"type": "ipv4_dhcp", "link": "v"}],
        });
        assert_eq!(
            read(&document).unwrap().unwrap().to_string(),
            "bond bond0 - 802.3ad layer3+4 100 52:54:00:00:00:01 52:54:00:00:00:02\nmtu bond0 9000\n\
             vlan vlan1 52:54:00:00:00:09 bond0 101\ndhcp6 vlan1\ndhcp4 vlan1\n"
        );
        for (pointer, value, reason) in [
            ("/links/1/bond_mode", json!("fast; reboot"), "bond_mode"),
            ("/links/0/vlan_link", json!("v"), "itself"),
            ("/links/0/vlan_id", json!(4095), "vlan_id"),
        ] {
            let before = std::mem::replace(document.pointer_mut(pointer).unwrap(), value);
            assert!(read(&document).unwrap_err().reason.contains(reason), "{pointer}");
            *document.pointer_mut(pointer).unwrap() = before;
        }
    }
}
