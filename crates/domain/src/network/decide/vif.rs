//! Attaches tenants' Neutron ports to a node's ports, and detaches them.

use super::edits::check_no_plan;
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::{ErrorKind, Invalid};
use crate::network::rules::index;
use crate::network::{Backend, Vif};
use crate::node::Node;

/// Puts the VIF on the port or port group that it names, or else on the most suitable free one.
pub(crate) fn attach(
    state: &State,
    node: &Node,
    wanted: &Vif,
    physical_networks: &[String],
) -> Decision {
    let Some(backend) = node.spec.network_backend().filter(|it| it.has_vifs()) else {
        let reason = "has no VIFs; use `neutron` or `flat`";
        return Err(
            Invalid::new("spec.network_interface", node.spec.interface("network"), reason).into()
        );
    };
    check_no_plan(node, "attaching a VIF")?;
    let has_it = |vifs: &[Vif]| vifs.iter().any(|vif| vif.id == wanted.id);
    let attached = &state.attachment(node.id).vifs;
    if index::is_attached(state, &wanted.id) {
        return Err(ErrorKind::AlreadyExists {
            field: "vif".to_owned(),
            value: wanted.id.clone(),
            holder: if has_it(attached) { "this node" } else { "another node" }.to_owned(),
        }
        .into());
    }

    // As in Ironic: a matching physical network first, then port groups, then ports that boot.
    let mut best = None;
    for port in state.ports.of(node.id) {
        let portgroup = port.spec.portgroup;
        let place = (portgroup.is_none().then_some(port.id), portgroup);
        let network = &port.spec.physical_network;
        let is_matching = physical_networks.contains(network);
        let fits = (is_matching || network.is_empty() || physical_networks.is_empty())
            && (backend == Backend::Flat || !port.spec.local_link_connection.is_empty())
            && [(None, None), place].contains(&(wanted.port, wanted.portgroup))
            && attached.iter().all(|vif| (vif.port, vif.portgroup) != place);
        let rank = (is_matching, portgroup.is_some(), port.spec.pxe_enabled);
        if fits && best.is_none_or(|(best, _)| rank > best) {
            best = Some((rank, place));
        }
    }
    let Some((_, (port, portgroup))) = best else {
        let reason = format!(
            "fits no free port of node {}: the port needs a local_link_connection and the VIF's \
             physical network, and one in a port group cannot have a VIF of its own",
            node.label()
        );
        return Err(Invalid::new("vif", &wanted.id, reason).into());
    };
    let project = state.user_of(node).to_owned();
    let vif = Vif { id: wanted.id.clone(), port, portgroup, project };
    Ok(vec![(Subject::Node(node.id), Event::VifAttached { vif })])
}

pub(crate) fn detach(state: &State, node: &Node, id: &str) -> Decision {
    if state.attachment(node.id).vifs.iter().all(|vif| vif.id != id) {
        let reason = format!("is not attached to node {}", node.label());
        return Err(Invalid::new("vif", id, reason).into());
    }
    check_no_plan(node, "detaching a VIF")?;
    Ok(vec![(Subject::Node(node.id), Event::VifDetached { id: id.to_owned() })])
}
