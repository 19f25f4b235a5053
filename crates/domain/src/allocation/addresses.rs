//! The range from which the members of a group get their addresses.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::{IpAddrRange, IpNet, Ipv4AddrRange, Ipv6AddrRange};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::model::Invalid;

const DNS_SERVERS_MAX: usize = 3;

/// Addresses of one subnet, and the settings that go with them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct AddressRange {
    pub first: IpAddr,
    pub last: IpAddr,
    /// The length of the subnet's prefix.
    pub prefix: u8,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gateway: Option<IpAddr>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dns_servers: Vec<IpAddr>,
    /// The physical network of the port that gets the address; empty for any.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub physical_network: String,
}

impl AddressRange {
    /// Reads `10.1.0.10-99/24`, or `FIRST-LAST/PREFIX` with two whole addresses.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path from the range.
    pub fn try_new(
        range: &str,
        gateway: &str,
        dns_servers: &[String],
        physical_network: String,
    ) -> Result<Self, Invalid> {
        let refuse = |reason: &str| Invalid::new("range", range, reason);
        let (first, last, prefix) =
            parse(range).ok_or_else(|| refuse("is not a range such as 10.1.0.10-99/24"))?;
        let address = |field: &str, text: &str| {
            text.trim().parse().map_err(|_| Invalid::new(field, text, "is not an IP address"))
        };
        if dns_servers.len() > DNS_SERVERS_MAX {
            return Err(Invalid::new(
                "dns_servers",
                "",
                format!("are more than {DNS_SERVERS_MAX}"),
            ));
        }
        let checked = Self {
            first,
            last,
            prefix,
            gateway: (!gateway.is_empty()).then(|| address("gateway", gateway)).transpose()?,
            dns_servers: dns_servers
                .iter()
                .map(|it| address("dns_servers", it))
                .collect::<Result<_, _>>()?,
            physical_network,
        };
        if !checked.subnet().contains(&last) || last < first {
            return Err(refuse("must run upwards, within one subnet of that prefix"));
        }
        match checked.gateway {
            Some(IpAddr::V6(router)) if first.is_ipv6() && router.is_unicast_link_local() => {
                Ok(checked)
            }
            Some(router) if !checked.subnet().contains(&router) => {
                Err(Invalid::new("gateway", gateway, format!("is not in the subnet of {checked}")))
            }
            Some(_) | None => Ok(checked),
        }
    }

    fn subnet(&self) -> IpNet {
        IpNet::new(self.first, self.prefix).unwrap_or_else(|_| self.first.into())
    }

    /// The addresses that a member can have, from the lowest. Those of the subnet itself, its
    /// broadcast, its gateway and its DNS servers are left out.
    pub(crate) fn usable(&self) -> impl Iterator<Item = IpAddr> {
        let all: Option<IpAddrRange> = match (self.first, self.last) {
            (IpAddr::V4(first), IpAddr::V4(last)) => Some(Ipv4AddrRange::new(first, last).into()),
            (IpAddr::V6(first), IpAddr::V6(last)) => Some(Ipv6AddrRange::new(first, last).into()),
            _ => None,
        };
        let subnet = self.subnet();
        let is_point_to_point = subnet.max_prefix_len() - subnet.prefix_len() <= 1;
        let ends = [subnet.network(), subnet.broadcast()];
        all.into_iter()
            .flatten()
            .filter(move |address| is_point_to_point || !ends.contains(address))
            .filter(|address| self.gateway != Some(*address) && !self.dns_servers.contains(address))
    }

    /// `network_data.json` with this address on the last of `links`.
    pub(crate) fn network_data(&self, address: IpAddr, links: &[Value]) -> Value {
        let any = IpNet::new_assert(self.first, 0).network();
        let route = |gateway| json!({"network": any, "netmask": any, "gateway": gateway});
        let server = |address| json!({"type": "dns", "address": address});
        let services = Vec::from_iter(self.dns_servers.iter().map(server));
        json!({
            "links": links,
            "networks": [{
                "id": "network0",
                "type": if address.is_ipv4() { "ipv4" } else { "ipv6" },
                "link": links.last().map(|link| &link["id"]),
                "ip_address": address,
                "netmask": self.subnet().netmask(),
                "routes": Vec::from_iter(self.gateway.map(route)),
                "services": services,
            }],
            "services": services,
        })
    }
}

fn parse(range: &str) -> Option<(IpAddr, IpAddr, u8)> {
    let (bounds, prefix) = range.trim().split_once('/')?;
    let (first, last) = bounds.split_once('-').unwrap_or((bounds, bounds));
    let (first, prefix): (IpAddr, u8) = (first.trim().parse().ok()?, prefix.parse().ok()?);
    let last = match (first, last.trim().parse::<u8>()) {
        (IpAddr::V4(first), Ok(octet)) => {
            Ipv4Addr::from_bits(first.to_bits() & !0xff | u32::from(octet)).into()
        }
        _ => last.trim().parse().ok()?,
    };
    (prefix > 0 && IpNet::new(first, prefix).is_ok()).then_some((first, last, prefix))
}

impl fmt::Display for AddressRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}/{}", self.first, self.last, self.prefix)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usable(range: &str, gateway: &str) -> Result<String, String> {
        let range =
            AddressRange::try_new(range, gateway, &[], String::new()).map_err(|it| it.field)?;
        Ok(Vec::from_iter(range.usable().map(|address| address.to_string())).join(" "))
    }

    #[test]
    fn range_has_only_the_addresses_of_hosts() {
        for (range, gateway, expected) in [
            ("10.1.0.10-12/24", "", Ok("10.1.0.10 10.1.0.11 10.1.0.12")),
            ("10.1.0.0-3/30", "10.1.0.1", Ok("10.1.0.2")),
            ("10.1.0.255-10.1.1.0/23", "", Ok("10.1.0.255 10.1.1.0")),
            ("10.1.0.7/32", "", Ok("10.1.0.7")),
            ("fd00::9-fd00::a/64", "fe80::1", Ok("fd00::9 fd00::a")),
            ("10.1.0.10-9/24", "", Err("range")),
            ("10.1.0.10-10.1.1.9/24", "", Err("range")),
            ("10.1.0.10-300/24", "", Err("range")),
            ("10.1.0.10-fd00::a/24", "", Err("range")),
            ("10.1.0.10-99", "", Err("range")),
            ("10.1.0.10-99/33", "", Err("range")),
            ("10.1.0.10-99/24", "10.2.0.1", Err("gateway")),
        ] {
            assert_eq!(
                usable(range, gateway),
                expected.map(Into::into).map_err(Into::into),
                "{range}"
            );
        }
    }
}
