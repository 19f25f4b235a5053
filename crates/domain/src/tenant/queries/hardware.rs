//! The grants by which a project's admin looks after the machines that the project owns.

use std::sync::Arc;

use super::changes::{NEEDS_ALL_NODES, check_update, seen_node};
use super::{Refusal, check_owner, check_released, denied};
use crate::machine::{CommandBody, State};
use crate::model::ids::{NodeId, NodeName};
use crate::network::port::{PortChange, PortSpec};
use crate::node::{Node, NodeSpec};
use crate::site::grants::{ENROLL, PORT_ADDRESS};
use crate::site::settings::PROJECT_HARDWARE;

fn require(
    project: &str,
    state: &State,
    right: &str,
    action: &str,
    node: &Node,
) -> Result<(), Refusal> {
    if state.site().grants(PROJECT_HARDWARE, project, right) {
        return Ok(());
    }
    let reason =
        format!("an admin can add `{project}:{right}` to the site setting {PROJECT_HARDWARE}");
    Err(denied(Some(project), action, node, &reason))
}

/// Judges a new node as its owner's update of one that has the site's `defaults`.
///
/// # Errors
/// The [`Refusal`].
pub fn check_enrollment(
    project: &str,
    state: &State,
    (id, name): (NodeId, Option<&NodeName>),
    defaults: NodeSpec,
    spec: &NodeSpec,
) -> Result<(), Refusal> {
    let plain = NodeSpec { owner: project.to_owned(), ..defaults };
    let node = state.enrolled(id, name.cloned(), Arc::new(plain));
    require(project, state, ENROLL, "enroll", &node)?;
    check_update(project, state, &node, spec)
}

/// Allows a new port without a link, and a new address. Links and VLANs decide which networks a
/// machine reaches, and stay the site's.
///
/// # Errors
/// The [`Refusal`].
pub fn check_port_change(
    project: Option<&str>,
    state: &State,
    body: &CommandBody,
) -> Result<(), Refusal> {
    let Some(project) = project else { return Ok(()) };
    let (id, right, is_allowed) = if let CommandBody::CreatePort { spec, .. } = body {
        let plain =
            PortSpec { pxe_enabled: spec.pxe_enabled, ..PortSpec::new(spec.node, spec.address) };
        (spec.node, ENROLL, **spec == plain)
    } else if let CommandBody::UpdatePort { port, changes, .. } = body {
        let node = state.ports().existing(*port).map_err(Refusal::Rejected)?.spec.node;
        (node, PORT_ADDRESS, changes.iter().all(|it| matches!(it, PortChange::Address(_))))
    } else {
        return Ok(());
    };
    let node = seen_node(project, state, id)?;
    check_owner(Some(project), "change the ports of", node)?;
    check_released(Some(project), state, node)?;
    if !is_allowed {
        let action = "set more than the address of a port of";
        return Err(denied(Some(project), action, node, NEEDS_ALL_NODES));
    }
    require(project, state, right, "change the ports of", node)
}
