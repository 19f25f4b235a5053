//! A network without DHCP: what a machine's own links are to have while it runs the deploy ramdisk. Ironic's `network_data`, in
//! the form of OpenStack's `network_data.json`.

use std::fmt;
use std::net::IpAddr;

use serde::Deserialize;
use serde_json::Value;

use super::JsonMap;
use crate::Invalid;
use crate::port::MacAddress;

/// Addresses, routes and name servers, as the ramdisk takes them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct StaticNetwork {
    addresses: Vec<(MacAddress, IpAddr, u8)>,
    /// Destination and gateway.
    routes: Vec<(MacAddress, IpAddr, u8, IpAddr)>,
    name_servers: Vec<IpAddr>,
}

#[derive(Deserialize)]
struct Given {
    links: Vec<GivenLink>,
    networks: Vec<GivenNetwork>,
    #[serde(default)]
    services: Vec<GivenService>,
}

#[derive(Deserialize)]
struct GivenLink {
    id: String,
    #[serde(rename = "type")]
    kind: String,
    ethernet_mac_address: String,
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

/// Kinds of links that are cards of the machine.
const PHYSICAL: [&str; 5] = ["phy", "physical", "ethernet", "vif", "tap"];

impl GivenNetwork {
    /// DHCP and SLAAC, which the ramdisk uses if it has no static address.
    fn is_dynamic(&self) -> bool {
        self.kind.starts_with("ipv4_") || self.kind.starts_with("ipv6_")
    }
}

impl StaticNetwork {
    /// Room that the deploy ISO has for its lines.
    pub const BYTES_MAX: usize = 4096;

    /// Reads the document; none when it is empty.
    ///
    /// # Errors
    /// [`Invalid`] for `network_data`, with what the ramdisk cannot do or what is wrong.
    pub fn read(document: &JsonMap) -> Result<Option<Self>, Invalid> {
        if document.is_empty() {
            return Ok(None);
        }
        let text = Value::Object(document.clone());
        let wrong = |reason: String| Invalid::new("network_data", &text.to_string(), reason);
        let given: Given = serde_json::from_value(text.clone())
            .map_err(|error| wrong(format!("is no network_data.json: {error}")))?;
        if !given.networks.is_empty() && given.networks.iter().all(GivenNetwork::is_dynamic) {
            return Ok(None);
        }
        Self::of(&given).map(Some).map_err(wrong)
    }

    fn of(given: &Given) -> Result<Self, String> {
        let mut all = Self::default();
        for network in given.networks.iter().filter(|network| !network.is_dynamic()) {
            let GivenNetwork { link, kind, ip_address, netmask, .. } = network;
            if !["ipv4", "ipv6"].contains(&kind.as_str()) {
                return Err(format!("has a network of type `{kind}`; there are ipv4 and ipv6"));
            }
            let mac_address = address_of(&given.links, link)?;
            let (address, prefix) = subnet(ip_address, netmask.as_deref())?;
            all.addresses.push((mac_address, address, prefix));
            if let Some(gateway) = network.gateway {
                let anywhere = if gateway.is_ipv4() { "0.0.0.0/0" } else { "::/0" };
                let (network, prefix) = subnet(anywhere, None)?;
                all.routes.push((mac_address, network, prefix, gateway));
            }
            for route in &network.routes {
                let (network, prefix) = subnet(&route.network, route.netmask.as_deref())?;
                all.routes.push((mac_address, network, prefix, route.gateway));
            }
            all.name_servers.extend(name_servers(&network.services));
        }
        all.name_servers.extend(name_servers(&given.services));
        if all.addresses.is_empty() {
            return Err("gives no address to any link".to_owned());
        }
        let bytes = all.to_string().len();
        if bytes > Self::BYTES_MAX {
            let most = Self::BYTES_MAX;
            return Err(format!(
                "needs {bytes} bytes in the deploy ISO, which has room for {most}; leave routes out"
            ));
        }
        Ok(all)
    }
}

fn name_servers(services: &[GivenService]) -> impl Iterator<Item = IpAddr> {
    services.iter().filter(|service| service.kind == "dns").map(|service| service.address)
}

fn address_of(links: &[GivenLink], id: &str) -> Result<MacAddress, String> {
    let link = links.iter().find(|link| link.id == id);
    let link = link.ok_or_else(|| format!("has no link `{id}`, which a network names"))?;
    if !PHYSICAL.contains(&link.kind.as_str()) {
        let kind = &link.kind;
        return Err(format!(
            "has link `{id}` of type `{kind}`; the ramdisk knows only cards (`phy`)"
        ));
    }
    let address = &link.ethernet_mac_address;
    address
        .parse()
        .map_err(|_| format!("has link `{id}` with MAC address `{address}`, which is none"))
}

/// `192.0.2.5/24`, or an address with a netmask, which may also be the length of a prefix.
fn subnet(address: &str, netmask: Option<&str>) -> Result<(IpAddr, u8), String> {
    let wrong = || format!("has address `{address}` with netmask {netmask:?}, which is no subnet");
    let (address, prefix) = match address.split_once('/') {
        Some((address, prefix)) => (address, Some(prefix)),
        None => (address, netmask),
    };
    let address: IpAddr = address.parse().map_err(|_| wrong())?;
    let longest = if address.is_ipv4() { 32 } else { 128 };
    let prefix = match prefix.ok_or_else(wrong)? {
        mask if mask.contains(['.', ':']) => prefix_of(mask.parse().map_err(|_| wrong())?),
        length => length.parse().ok(),
    };
    prefix.filter(|prefix| *prefix <= longest).map(|prefix| (address, prefix)).ok_or_else(wrong)
}

/// The length of the prefix that a mask stands for.
fn prefix_of(mask: IpAddr) -> Option<u8> {
    let (ones, total) = match mask {
        IpAddr::V4(mask) => (u128::from(mask.to_bits()) << 96, 32),
        IpAddr::V6(mask) => (mask.to_bits(), 128),
    };
    let length = ones.leading_ones();
    (length == ones.count_ones() && length <= total).then(|| u8::try_from(length).ok()).flatten()
}

impl fmt::Display for StaticNetwork {
    /// Lines for the ramdisk's shell: `address MAC ADDRESS/PREFIX`, `route MAC SUBNET GATEWAY`, `dns ADDRESS`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (link, address, prefix) in &self.addresses {
            writeln!(f, "address {link} {address}/{prefix}")?;
        }
        for (link, network, prefix, gateway) in &self.routes {
            writeln!(f, "route {link} {network}/{prefix} {gateway}")?;
        }
        for server in &self.name_servers {
            writeln!(f, "dns {server}")?;
        }
        Ok(())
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
    fn openstacks_form_becomes_lines_for_a_shell() {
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
    fn what_the_iso_has_no_room_for_is_refused_and_not_cut_off() {
        let route = json!({"network": "10.0.0.0/8", "gateway": "192.0.2.1"});
        let network = json!({
            "type": "ipv4", "link": "port1", "ip_address": "192.0.2.5/24",
            "routes": vec![route; 200],
        });
        let refused = read(&document(network)).unwrap_err();
        assert!(refused.to_string().contains("has room for 4096"), "{refused}");
    }

    #[test]
    fn what_the_ramdisk_cannot_have_is_refused_with_the_reason() {
        let cases = [
            (json!({"type": "token_ring", "link": "port1", "ip_address": ""}), "token_ring"),
            (json!({"type": "ipv4", "link": "bond0", "ip_address": "10.0.0.1/8"}), "only cards"),
            (json!({"type": "ipv4", "link": "x", "ip_address": "10.0.0.1/8"}), "no link `x`"),
            (json!({"type": "ipv4", "link": "port1", "ip_address": "10.0.0.1"}), "no subnet"),
            (json!({"type": "ipv4", "link": "port1", "ip_address": "10.0.0.1/33"}), "no subnet"),
            (
                json!({"type": "ipv4", "link": "port1", "ip_address": "10.0.0.1",
                       "netmask": "255.0.255.0"}),
                "no subnet",
            ),
            (json!({"type": "ipv4", "link": "port1"}), "no subnet"),
        ];
        for (network, reason) in cases {
            let refused = read(&document(network.clone())).unwrap_err();
            assert!(refused.to_string().contains(reason), "{network}: {refused}");
        }
    }

    #[test]
    fn dhcp_needs_no_static_network() {
        assert_eq!(read(&document(json!({"type": "ipv4_dhcp", "link": "port1"}))), Ok(None));
    }
}
