//! Computes the settings that put a node on a network, and refuses those that are unsafe.

use serde_json::{Value, json};

use super::settings::not_configured;
use super::{check_cables, configured_network, index, isolation, service_url, vlans};
use crate::machine::State;
use crate::model::json::JsonMap;
use crate::model::{Problem, Reason};
use crate::network::port::{Port, PortSpec};
use crate::network::{Backend, Binding, Link, Network, Placement, Switchport, Vif, is_unmanaged};
use crate::node::Node;

/// The settings for `network`. Needs the whole state: a share lacks port groups and other nodes.
pub(crate) fn placement(
    state: &State,
    node: &Node,
    backend: Backend,
    network: Network,
) -> Result<Placement, Problem> {
    let bindings = if backend == Backend::SwitchService {
        vlans::bindings(state, node, network)?
    } else if backend.uses_vifs_on(network) {
        vif_bindings(state, node, backend)?
    } else if network == Network::Idle {
        Vec::new()
    } else {
        service_ports(state, node, backend, network)?
    };
    let usage = (backend == Backend::SwitchService).then(|| vlans::usage(state, node, network));
    Ok(Placement { network, bindings, usage: usage.flatten() })
}

/// The tenant's settings, which may be in effect on a node whose ports were never moved.
pub(crate) fn tenant_bindings(state: &State, node: &Node, backend: Backend) -> Vec<Binding> {
    placement(state, node, backend, Network::Tenant).map(|it| it.bindings).unwrap_or_default()
}

fn specs<'a>(state: &'a State, node: &Node) -> impl Iterator<Item = &'a PortSpec> {
    state.ports().of(node.id).map(|port| &port.spec)
}

fn service_ports(
    state: &State,
    node: &Node,
    backend: Backend,
    network: Network,
) -> Result<Vec<Binding>, Problem> {
    let (_, name) = configured_network(state, node, backend, network)?;
    let usable = specs(state, node).filter(|port| {
        port.pxe_enabled && (backend == Backend::Flat || !port.local_link_connection.is_empty())
    });
    let bindings = usable.map(|port| Binding::ServicePort {
        network: name.clone(),
        address: port.address,
        profile: profile(&[port], &port.physical_network),
    });
    Ok(bindings.collect())
}

fn profile(ports: &[&PortSpec], physical_network: &str) -> JsonMap {
    let links = ports.iter().map(|port| Value::from(port.local_link_connection.to_object()));
    let mut profile = JsonMap::from_iter([("local_link_information".to_owned(), links.collect())]);
    if !physical_network.is_empty() {
        profile.insert("physical_network".to_owned(), physical_network.into());
    }
    profile
}

fn vif_bindings(state: &State, node: &Node, backend: Backend) -> Result<Vec<Binding>, Problem> {
    let vifs = &state.attachment(node.id).vifs;
    vifs.iter().map(|vif| vif_binding(state, node, backend, vif)).collect()
}

fn vif_binding(
    state: &State,
    node: &Node,
    backend: Backend,
    vif: &Vif,
) -> Result<Binding, Problem> {
    let group = vif.portgroup.and_then(|id| state.portgroups().get(id));
    let is_used = |port: &&Port| {
        Some(port.id) == vif.port || group.is_some_and(|it| port.spec.portgroup == Some(it.id))
    };
    let ports: Vec<_> = state.ports().of(node.id).filter(is_used).map(|it| &it.spec).collect();
    let is_linked = |port: &&PortSpec| !port.local_link_connection.is_empty();
    if ports.is_empty() || (backend.separates() && !ports.iter().all(is_linked)) {
        return Err(not_configured(format!(
            "VIF {} is on a port without local_link_connection, or on an empty port group; give \
             the link, or detach the VIF",
            vif.id
        )));
    }
    let address = group.map_or(Some(ports[0].address), |group| group.spec.address);
    let mut profile = profile(&ports, &ports[0].physical_network);
    if let Some(group) = group {
        let properties = group.spec.properties.iter().map(|(key, value)| {
            let prefix = if key.starts_with("bond") { "" } else { "bond_" };
            (format!("{prefix}{key}"), value.clone())
        });
        let information = json!({
            "id": group.id,
            "name": group.spec.name,
            "bond_mode": group.spec.mode,
            "bond_properties": JsonMap::from_iter(properties),
        });
        profile.insert("local_group_information".to_owned(), information);
    }
    let profile = if backend.separates() { profile } else { JsonMap::new() };
    Ok(Binding::Vif { id: vif.id.clone(), address, profile })
}

/// Checks that applying `target` harms no other node and no other tenant.
pub(crate) fn check_placement(
    state: &State,
    node: &Node,
    backend: Backend,
    target: &Placement,
) -> Result<(), Problem> {
    service_url(state, backend)?;
    if let Some(port) = specs(state, node).find(|port| port.is_smartnic) {
        let address = port.address;
        return Err(not_configured(format!(
            "port {address} is a smart NIC, which is not supported; use the interface noop"
        )));
    }
    if backend.separates() {
        check_exclusive(state, node)?;
    }
    let is_for_tenant = target.network == Network::Tenant;
    let checked = target.bindings.iter().try_for_each(Binding::check_links);
    checked.map_err(|invalid| not_configured(format!("a port's {invalid}")))?;
    isolation::check_target(state, node, target)?;
    if backend == Backend::SwitchService && is_for_tenant {
        state
            .tenures(node)
            .check_switchports(state, node)
            .map_err(|it| isolation::left_over(state, node, it))?;
    }
    let is_agent_cut_off = target.network.is_service()
        && target.network != Network::Inspection
        && target.bindings.is_empty();
    if is_agent_cut_off {
        let missing = match backend {
            Backend::SwitchService => "no port has a local_link_connection; inspect the node",
            Backend::Neutron => "no port has pxe_enabled and a local_link_connection",
            Backend::Flat => "it has no VIF, or no port with pxe_enabled",
        };
        let network = target.network;
        return Err(not_configured(format!(
            "the node cannot be put on the {network} network: {missing}"
        )));
    }
    Ok(())
}

/// The additional network checks for a new system.
pub(crate) fn check_new_system(
    state: &State,
    node: &Node,
    backend: Backend,
) -> Result<(), Problem> {
    let vifs = &state.attachment(node.id).vifs;
    if let Some(vif) = vifs.iter().find(|vif| state.tenures(node).is_left_over(state, node, vif)) {
        let id = &vif.id;
        let problem = not_configured(format!("VIF {id} is an earlier tenant's; detach it"));
        return Err(isolation::left_over(state, node, problem));
    }
    if backend.has_vifs() && vifs.is_empty() {
        let message = "the node has no VIF; attach one with `bessemer node vif attach`";
        return Err(not_configured(message.to_owned()));
    }
    let has_vlan = |port| Link::of(port).is_some() && Switchport::of(port) != Ok(None);
    if !backend.has_vifs() && !specs(state, node).any(has_vlan) {
        let message = "no port has both a local_link_connection and the tenant's VLAN; set \
                       that with `bessemer port set PORT --switchport access/native_vlan=N`";
        return Err(not_configured(message.to_owned()));
    }
    if backend.separates() {
        check_all_linked(state, node)?;
    }
    node.inventory.as_deref().map_or(Ok(()), |seen| check_cables(state, node, seen))
}

/// A port that cannot be moved may be on a service network.
fn check_all_linked(state: &State, node: &Node) -> Result<(), Problem> {
    let is_unplugged = |port: &PortSpec| {
        let mut seen = node.inventory.iter().flat_map(|it| &it.interfaces);
        seen.any(|it| it.mac_address.parse() == Ok(port.address) && !it.has_carrier)
    };
    let unlinked = specs(state, node).find(|port| {
        port.pxe_enabled && port.local_link_connection.is_empty() && !is_unplugged(port)
    });
    unlinked.map_or(Ok(()), |port| {
        Err(not_configured(format!(
            "port {} has no local_link_connection, so the tenant might reach a service network \
             through it; give the link, or network_type=unmanaged",
            port.address
        )))
    })
}

/// Checks that no other port names one of the node's switch ports, or is still configured there.
fn check_exclusive(state: &State, node: &Node) -> Result<(), Problem> {
    for port in state.ports().of(node.id).filter(|port| !is_unmanaged(&port.spec)) {
        let Some(link) = Link::of(&port.spec) else { continue };
        let names_it = |other: &&Port| {
            other.id != port.id && Link::of(&other.spec).is_some_and(|it| it.is_same_port(&link))
        };
        let has_not_left = || index::still_on(state, &link, node.id);
        let tagged = link.tags_of_same_port().flat_map(|tag| state.ports().tagged(tag));
        let named_by =
            tagged.filter(names_it).min_by_key(|it| it.id).and_then(|it| state.node(it.spec.node));
        let (other, finding) = match (named_by, named_by.is_none().then(has_not_left).flatten()) {
            (Some(other), _) => (other, "names it too; correct one of the links"),
            (None, Some(other)) => (other, "has not left it yet; see that node's network status"),
            (None, None) => continue,
        };
        // The node's tenant reads this, and must learn nothing of another project's node.
        let is_visible = other.label_for(node) == other.label() && other.name.is_some();
        let other =
            if is_visible { format!("node {}", other.label()) } else { "another node".into() };
        let message = format!("port {} names {link}, and {other} {finding}", port.spec.address);
        return Err(Problem { reason: Reason::SwitchPortShared, message });
    }
    Ok(())
}
