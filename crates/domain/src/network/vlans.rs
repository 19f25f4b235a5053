//! The VLANs that the switch service sets, and the rules that give each to one tenant.

use std::collections::{BTreeMap, BTreeSet};

use super::{Backend, Binding, Link, Mode, Network, Switchport, Usage};
use super::{not_configured, parse_vlans};
use crate::node::Node;
use crate::port::PortSpec;
use crate::readiness::Problem;
use crate::site::settings::SHARED_VLANS;
use crate::{Invalid, Reason, State};

fn configured(state: &State, node: &Node, network: Network) -> Result<Switchport, Problem> {
    let (key, value) = Backend::SwitchService.network(state, node, network)?;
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

fn tenant_settings(state: &State, node: &Node) -> BTreeMap<String, Switchport> {
    let ports = state.ports().of(node.id).map(|port| &port.spec);
    ports.filter_map(|port| Some((port.address.to_string(), Switchport::of(port).ok()??))).collect()
}

/// The tenant's settings. On another network: those of the last tenant that nobody has edited.
pub(super) fn usage(state: &State, node: &Node, network: Network) -> Option<Usage> {
    let ports = tenant_settings(state, node);
    let usage = if network == Network::Tenant {
        Usage { project: node.spec.tenant().to_owned(), ports }
    } else {
        let mut last = state.facts(node.id).network.latest()?.usage.clone()?;
        last.ports.retain(|address, setting| ports.get(address) == Some(setting));
        last
    };
    Some(usage).filter(|it| !it.project.is_empty() && !it.ports.is_empty())
}

/// Checks that the VLANs on the node's ports are neither the site's nor another project's.
pub(super) fn check_tenant(state: &State, node: &Node) -> Result<(), Problem> {
    let tenant = node.spec.tenant();
    let is_of_another = |usage: &&Usage| !tenant.is_empty() && usage.project != tenant;
    let shared = parse_vlans(state.site().value(SHARED_VLANS)).unwrap_or_default();
    let last = state.facts(node.id).network.latest().and_then(|it| it.usage.as_ref());
    let others = state.facts.iter().filter(|(id, _)| **id != node.id);
    let others = others.filter_map(|(_, facts)| facts.network.latest());
    let others = others.filter(|it| it.network == Network::Tenant);
    let others = others.filter_map(|it| it.usage.as_ref()).filter(is_of_another);
    let taken: BTreeSet<_> =
        others.flat_map(|it| it.ports.values()).flat_map(Switchport::vlans).collect();
    let reserved = reserved_vlans(state, node);

    for (address, setting) in tenant_settings(state, node) {
        let is_unedited =
            last.filter(is_of_another).is_some_and(|it| it.ports.get(&address) == Some(&setting));
        for vlan in setting.vlans() {
            let finding = if let Some(network) = reserved.get(&vlan) {
                format!("which is the {network} network; give the tenant another VLAN")
            } else if shared.contains(&vlan) {
                continue;
            } else if taken.contains(&vlan) {
                format!(
                    "which another project uses; give another VLAN, or add it to {SHARED_VLANS}"
                )
            } else if is_unedited {
                "which the node's previous tenant used; give another VLAN. To reuse this one, \
                 remove the switchport and set it again"
                    .to_owned()
            } else {
                continue;
            };
            let message = format!("port {address} has VLAN {vlan}, {finding}");
            return Err(Problem { reason: Reason::NetworkOfAnother.as_str(), message });
        }
    }
    Ok(())
}

/// The idle and service VLANs of the node, and those of the site, which other nodes use.
fn reserved_vlans(state: &State, node: &Node) -> BTreeMap<u16, Network> {
    let mut reserved = BTreeMap::new();
    for network in Network::SERVICES.into_iter().chain([Network::Idle]) {
        let key = Backend::SwitchService.setting(&format!("{network}_network"));
        let of_site = state.site().get::<Switchport>(&key);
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
