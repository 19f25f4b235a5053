//! The VLANs that the switch service sets.

use std::collections::{BTreeMap, BTreeSet};

use super::configured_network;
use super::settings::not_configured;
use crate::machine::State;
use crate::model::{Invalid, Problem};
use crate::network::port::PortSpec;
use crate::network::{Backend, Binding, Link, Mode, Network, Switchport, Usage, parse_vlans};
use crate::node::Node;
use crate::site::Site;
use crate::site::settings::{IDLE_VLAN, SHARED_VLANS, vlan_key};

fn configured(state: &State, node: &Node, network: Network) -> Result<Switchport, Problem> {
    let (key, value) = configured_network(state, node, Backend::SwitchService, network)?;
    let invalid = |invalid| not_configured(Invalid { field: key.clone(), ..invalid }.to_string());
    let setting: Switchport = value.parse().map_err(invalid)?;
    if network == Network::Idle && setting.mode != Mode::Access {
        return Err(invalid(Invalid::new("", &value, "must have the mode access")));
    }
    Ok(setting)
}

/// The VLAN of unused ports.
pub(crate) fn idle_vlan(state: &State, node: &Node) -> Result<u16, Problem> {
    Ok(configured(state, node, Network::Idle)?.native_vlan)
}

fn tenant_setting(port: &PortSpec) -> Result<Option<Switchport>, Problem> {
    Switchport::of(port).map_err(|it| not_configured(format!("port {}: {it}", port.address)))
}

pub(super) fn bindings(
    state: &State,
    node: &Node,
    network: Network,
) -> Result<Vec<Binding>, Problem> {
    let idle = configured(state, node, Network::Idle)?;
    let common =
        if network.is_service() { configured(state, node, network)? } else { idle.clone() };
    if network.is_service() && common.vlans().any(|vlan| vlan == idle.native_vlan) {
        return Err(not_configured(format!(
            "the {network} network has the idle VLAN {}; give them different VLANs",
            idle.native_vlan
        )));
    }
    let mut bindings = Vec::new();
    for port in state.ports().of(node.id).map(|port| &port.spec) {
        let own = if network == Network::Tenant { tenant_setting(port)? } else { None };
        let obstacle = match Link::of(port) {
            Some(_) if port.portgroup.is_some() && network != Network::Idle => {
                "is in a port group, which the switch service cannot configure; remove it from \
                 the group, or use Neutron"
            }
            Some(link) => {
                bindings
                    .push(Binding::Vlans { link, setting: own.unwrap_or_else(|| common.clone()) });
                continue;
            }
            None if own.is_some() => "has a switchport, but names no switch port; give its link",
            None => continue,
        };
        return Err(not_configured(format!("port {} {obstacle}", port.address)));
    }
    Ok(bindings)
}

pub(crate) fn tenant_settings(state: &State, node: &Node) -> BTreeMap<String, Switchport> {
    let ports = state.ports().of(node.id).map(|port| &port.spec);
    ports.filter_map(|port| Some((port.address.to_string(), Switchport::of(port).ok()??))).collect()
}

/// The tenant's settings. On any other network, those to which its system returns.
pub(super) fn usage(state: &State, node: &Node, network: Network) -> Option<Usage> {
    let ports = tenant_settings(state, node);
    let usage = if network == Network::Tenant {
        Usage { project: state.user_of(node).to_owned(), ports: ports.into() }
    } else if node.deployment.is_none() {
        return None;
    } else {
        let last = state.attachment(node.id).latest()?.usage.as_ref()?;
        let kept =
            ports.into_iter().filter(|(address, setting)| last.ports.get(address) == Some(setting));
        Usage { project: last.project.clone(), ports: kept.collect() }
    };
    Some(usage).filter(|it| !it.ports.is_empty())
}

/// Checks a new site setting, if it is the VLAN of a service or idle network.
pub(crate) fn check_site_vlan(site: &Site, key: &str) -> Result<(), Invalid> {
    let services = Network::SERVICES.into_iter().filter_map(vlan_key);
    let (own, rivals) = match services.clone().find(|it| it.name == key) {
        Some(service) => (service, vec![IDLE_VLAN]),
        None if key == IDLE_VLAN.name => (IDLE_VLAN, services.collect()),
        None => return Ok(()),
    };
    let Some(setting) = site.setting(own) else { return Ok(()) };
    let has = |vlan| setting.vlans().any(|it| it == vlan);
    let rival =
        rivals.into_iter().find(|key| site.setting(*key).is_some_and(|it| it.vlans().any(has)));
    let reason = match rival {
        Some(rival) => format!("shares a VLAN with {rival}; give another"),

        None => return Ok(()),
    };
    Err(Invalid::new(key, &setting.to_string(), reason))
}

/// The VLANs that several projects may use.
pub(crate) fn shared_vlans(state: &State) -> BTreeSet<u16> {
    parse_vlans(state.site().value(SHARED_VLANS.name)).unwrap_or_default().into_iter().collect()
}

/// The idle and service VLANs that the site and the node configure.
pub(super) fn configured_vlans(state: &State, node: &Node) -> BTreeMap<u16, Network> {
    let mut reserved = BTreeMap::new();
    for network in Network::SERVICES.into_iter().chain([Network::Idle]) {
        let of_site = vlan_key(network).and_then(|key| state.site().setting(key));
        for setting in of_site.into_iter().chain(configured(state, node, network).ok()) {
            for vlan in setting.vlans() {
                let name = reserved.entry(vlan).or_insert(network);
                // The other service networks default to this one.
                if network == Network::Provisioning {
                    *name = network;
                }
            }
        }
    }
    reserved
}
