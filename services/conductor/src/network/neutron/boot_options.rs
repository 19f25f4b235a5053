//! The DHCP options of a port from which a machine boots. They exist only for IPv4.

use std::net::Ipv4Addr;

use serde_json::{Value, json};

use super::api::{Api, Network};
use super::{not_configured, segments};
use crate::network::{Call, NetworkError};

/// The options that take only an address. With a name, OVN drops all of the port's options.
const ADDRESS_OPTIONS: [&str; 2] = ["150", "server-ip-address"];

/// The call's options, as `extra_dhcp_opts`.
pub(super) async fn of(call: &Call<'_>) -> Result<Vec<Value>, NetworkError> {
    let mut options = Vec::new();
    for (name, value) in &call.dhcp_options {
        let value = if ADDRESS_OPTIONS.contains(name) {
            resolve(value).await?.to_string()
        } else {
            value.clone()
        };
        options.push(json!({"opt_name": name, "opt_value": value, "ip_version": 4}));
    }
    Ok(options)
}

async fn resolve(host: &str) -> Result<Ipv4Addr, NetworkError> {
    let found = tokio::net::lookup_host((host, 0)).await.into_iter().flatten();
    let addresses = found.filter_map(|it| it.ip().to_string().parse().ok());
    addresses.min().ok_or_else(|| {
        not_configured(format!(
            "the conductor finds no IPv4 address for the TFTP server `{host}`; set the site \
             setting neutron.tftp_server to its address"
        ))
    })
}

/// Refuses a network on which Neutron would drop the options without an error.
pub(super) async fn check(
    api: &Api,
    call: &Call<'_>,
    network: &Network,
) -> Result<(), NetworkError> {
    if of(call).await?.is_empty() || network.subnets.is_empty() {
        return Ok(());
    }
    // An older Neutron may hide some of the subnets.
    let subnets = segments::subnets(api, call, network).await?;
    let is_ipv6 = |id: &String| subnets.iter().any(|it| it.id == *id && it.ip_version == 6);
    if !network.subnets.iter().all(is_ipv6) {
        return Ok(());
    }
    Err(not_configured(format!(
        "the Neutron network `{}` has no IPv4 subnet, and network boot by DHCPv6 is not supported; \
         add one, use virtual media, or set driver_info.external_boot_server",
        network.name
    )))
}
