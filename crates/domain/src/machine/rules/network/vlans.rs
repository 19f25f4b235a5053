//! The VLANs that the switch service sets, and the rules that give each to one tenant.

use std::collections::{BTreeMap, BTreeSet};

use super::configured_network;
use super::settings::not_configured;
use crate::machine::State;
use crate::model::ids::NodeId;
use crate::model::network::{
    Backend, Binding, Link, Mode, Network, Placement, Switchport, Usage, parse_vlans,
};
use crate::model::node::Node;
use crate::model::port::PortSpec;
use crate::model::site::Site;
use crate::model::site::settings::{IDLE_VLAN, SHARED_VLANS, vlan_key};
use crate::model::{Invalid, Problem, Reason};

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

fn tenant_settings(state: &State, node: &Node) -> BTreeMap<String, Switchport> {
    let ports = state.ports().of(node.id).map(|port| &port.spec);
    ports.filter_map(|port| Some((port.address.to_string(), Switchport::of(port).ok()??))).collect()
}

/// The tenant's settings. On any other network, the last tenant's settings that are still unedited.
pub(super) fn usage(state: &State, node: &Node, network: Network) -> Option<Usage> {
    let ports = tenant_settings(state, node);
    let usage = if network == Network::Tenant {
        Usage { project: state.user_of(node).to_owned(), ports }
    } else {
        let mut last = state.attachment(node.id).latest()?.usage.clone()?;
        last.ports.retain(|address, setting| ports.get(address) == Some(setting));
        last
    };
    Some(usage).filter(|it| !it.ports.is_empty())
}

/// The settings of all nodes but one, as they are applied or being applied.
fn placements(state: &State, except: Option<NodeId>) -> impl Iterator<Item = &Placement> {
    let others = state.attachments().filter(move |(id, _)| Some(*id) != except);
    others.filter_map(|(_, attachment)| attachment.latest())
}

/// The VLANs on which systems run, with their projects.
fn tenant_vlans(state: &State, except: Option<NodeId>) -> impl Iterator<Item = (u16, &str)> {
    let tenants = placements(state, except).filter(|it| it.network == Network::Tenant);
    tenants.filter_map(|it| it.usage.as_ref()).flat_map(|usage| {
        let vlans = usage.ports.values().flat_map(Switchport::vlans);
        vlans.map(|vlan| (vlan, usage.project.as_str()))
    })
}

fn placed_vlans(placement: &Placement) -> impl Iterator<Item = u16> {
    let settings = placement.bindings.iter().filter_map(|binding| match binding {
        Binding::Vlans { setting, .. } => Some(setting),
        Binding::ServicePort { .. } | Binding::Vif { .. } => None,
    });
    settings.flat_map(Switchport::vlans)
}

/// Checks that no system runs on the VLANs of a service or idle network.
pub(super) fn check_vacant(
    state: &State,
    node: &Node,
    placement: &Placement,
) -> Result<(), Problem> {
    let wanted: BTreeSet<_> = placed_vlans(placement).collect();
    match tenant_vlans(state, Some(node.id)).find(|(vlan, _)| wanted.contains(vlan)) {
        None => Ok(()),
        Some((vlan, _)) => {
            let network = placement.network;
            let message = format!(
                "the {network} network has VLAN {vlan}, on which a tenant's system runs; give it another"
            );
            Err(Problem { reason: Reason::NetworkOfAnother, message })
        }
    }
}

/// Checks a new site setting, if it is the VLAN of a service or idle network.
pub(crate) fn check_site_vlan(state: &State, site: &Site, key: &str) -> Result<(), Invalid> {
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
        None if tenant_vlans(state, None).any(|(vlan, _)| has(vlan)) => {
            "has a VLAN on which a tenant's system runs; give another".to_owned()
        }
        None => return Ok(()),
    };
    Err(Invalid::new(key, &setting.to_string(), reason))
}

/// Checks that the VLANs on the node's ports are neither the site's nor another project's.
pub(super) fn check_tenant(state: &State, node: &Node) -> Result<(), Problem> {
    let mut settings = tenant_settings(state, node).into_iter();
    settings.try_for_each(|(address, setting)| check_tenant_port(state, node, &address, &setting))
}

/// [`check_tenant`] for the setting of one port.
pub(crate) fn check_tenant_port(
    state: &State,
    node: &Node,
    address: &str,
    setting: &Switchport,
) -> Result<(), Problem> {
    let tenant = state.user_of(node);
    let is_another = |project: &str| !tenant.is_empty() && !project.is_empty() && project != tenant;
    let shared = parse_vlans(state.site().value(SHARED_VLANS.name)).unwrap_or_default();
    let taken = tenant_vlans(state, Some(node.id)).filter(|(_, project)| is_another(project));
    let taken: BTreeSet<_> = taken.map(|(vlan, _)| vlan).collect();
    let reserved = reserved_vlans(state, node);
    let last = state.attachment(node.id).latest().and_then(|it| it.usage.as_ref());
    let is_unedited =
        last.is_some_and(|it| is_another(&it.project) && it.ports.get(address) == Some(setting));

    for vlan in setting.vlans() {
        let finding = if let Some(network) = reserved.get(&vlan) {
            format!("which is the {network} network; give the tenant another VLAN")
        } else if shared.contains(&vlan) {
            continue;
        } else if taken.contains(&vlan) {
            format!("which another project uses; give another VLAN, or add it to {SHARED_VLANS}")
        } else if is_unedited {
            "which the node's previous tenant used; an operator must give another VLAN, or remove \
             the switchport and set it again"
                .to_owned()
        } else {
            continue;
        };
        let message = format!("port {address} has VLAN {vlan}, {finding}");
        return Err(Problem { reason: Reason::NetworkOfAnother, message });
    }
    Ok(())
}

/// The idle and service VLANs of the node and of the site, and those that other nodes are on.
fn reserved_vlans(state: &State, node: &Node) -> BTreeMap<u16, Network> {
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
    for placement in placements(state, Some(node.id)).filter(|it| it.network != Network::Tenant) {
        for vlan in placed_vlans(placement) {
            reserved.entry(vlan).or_insert(placement.network);
        }
    }
    reserved
}
