//! Validates a node's fields against each other, and updates against its provision state. The rules
//! are Ironic's.

use crate::machine::State;
use crate::model::ids::NodeId;
use crate::model::{Invalid, RequestError};
use crate::node::{Node, NodeSpec, ProvisionState, TRAITS_MAX};

/// The maximum number of ancestors of a node.
const DEPTH_MAX: usize = 8;

/// Validates a new node.
pub(crate) fn check_new(state: &State, id: NodeId, spec: &NodeSpec) -> Result<(), RequestError> {
    check_fields(state, id, spec)?;
    spec.check_near_misses(&NodeSpec::default())?;
    if spec.protected.is_some() {
        let reason = "can only be set once the node is `active` or `rescue`";
        return Err(Invalid::new("spec.protected", "true", reason).into());
    }
    Ok(())
}

/// Validates an update.
pub(crate) fn check(state: &State, node: &Node, to: &NodeSpec) -> Result<(), RequestError> {
    use ProvisionState::{Active, Available, Enroll, InspectWait, Inspecting, Manageable, Rescue};
    check_fields(state, node.id, to)?;
    to.check_near_misses(&node.spec)?;
    let (from, at) = (&node.spec, node.provision.state);
    let refuse = |field: &str, value: &str, reason: &str| {
        let reason = format!("{reason}; node {} is `{at}`", node.label());
        Err(Invalid::new(field, value, reason).into())
    };
    if to.protected.is_some() && from.protected.is_none() && ![Active, Rescue].contains(&at) {
        return refuse("spec.protected", "true", "can only be set while `active` or `rescue`");
    }
    let allows_class_change =
        [Enroll, Inspecting, InspectWait, Manageable, Available].contains(&at);
    let changes_class = from.resource_class != to.resource_class && !from.resource_class.is_empty();
    if changes_class && !allows_class_change && node.maintenance.is_none() {
        let reason = "can only be changed while `enroll`, `inspecting`, `inspect wait`, `manageable`, `available`, or in maintenance";
        return refuse("spec.resource_class", &to.resource_class, reason);
    }
    Ok(())
}

fn check_fields(state: &State, id: NodeId, spec: &NodeSpec) -> Result<(), RequestError> {
    let count = spec.traits.len();
    if count > TRAITS_MAX {
        let reason = format!("are more than {TRAITS_MAX}");
        return Err(Invalid::new("spec.traits", &count.to_string(), reason).into());
    }
    if let Some(chassis) = spec.chassis.filter(|chassis| state.chassis.get(*chassis).is_none()) {
        return Err(Invalid::new(
            "spec.chassis_id",
            &chassis.to_string(),
            "is not an existing chassis",
        )
        .into());
    }
    check_parents(state, id, spec.parent_node)
}

/// Checks that the node's ancestors exist and do not include the node itself.
fn check_parents(state: &State, id: NodeId, parent: Option<NodeId>) -> Result<(), RequestError> {
    let refuse = |parent: NodeId, reason: &str| {
        Err(Invalid::new("spec.parent_node", &parent.to_string(), reason).into())
    };
    let mut above = parent;
    for _ in 0..DEPTH_MAX {
        let Some(parent) = above else { return Ok(()) };
        if parent == id {
            return refuse(parent, "would make the node its own ancestor");
        }
        let Some(node) = state.node(parent) else {
            return refuse(parent, "is not an existing node");
        };
        above = node.spec.parent_node;
    }
    match above {
        None => Ok(()),
        Some(parent) => refuse(parent, "makes the chain of parent nodes too long"),
    }
}
