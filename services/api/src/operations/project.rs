//! People who are held to a project: its nodes are those whose owner or lessee it is, as in Ironic's policies. An owner works
//! with its nodes as others do with all; a lessee uses them, says by `instance_info` what is to run on them and to a rollout whether
//! they are well, and does not change what they are.

use bessemer_domain::ids::NodeId;
use bessemer_domain::node::{FieldChange, Node, NodeSpec};
use bessemer_domain::{CommandBody, State};
use bessemer_wire::Failure;

/// Whether a node is shown to somebody who is held to `project`, if to any.
pub(crate) fn is_seen(project: Option<&str>, node: &Node) -> bool {
    project.is_none_or(|project| node.spec.owner == project || node.spec.lessee == project)
}

/// Refuses a look at a node of others as if there were none: not even that it is there is told.
pub(crate) fn check_look(project: Option<&str>, node: &Node) -> Result<(), Failure> {
    if is_seen(project, node) { Ok(()) } else { Err(Failure::not_found("node", &node.label())) }
}

/// Refuses what somebody who is held to `project` may not do with a node.
pub(crate) fn check_change(
    project: Option<&str>,
    state: &State,
    node: NodeId,
    body: &CommandBody,
) -> Result<(), Failure> {
    let Some(project) = project else { return Ok(()) };
    let missing = || Failure::not_found("node", &node.to_string());
    let known = state.node(node).ok_or_else(missing)?;
    check_look(Some(project), known)?;
    let denied = |what: &str, needed: &str| Failure::PermissionDenied {
        who: format!("project {project}"),
        what: what.to_owned(),
        message: format!("project {project} may not {what} node {}: {needed}", known.label()),
    };
    if state.is_held(node) {
        // The node may have gone to another project since the backup.
        return Err(denied("change", "an operator has not released it since a restore"));
    }
    let is_owner = known.spec.owner == project;
    match body.order() {
        CommandBody::Provision { .. }
        | CommandBody::ProvideAndDeploy { .. }
        | CommandBody::SetPower { .. }
        | CommandBody::SetManagement { .. }
        | CommandBody::AttachVif { .. }
        | CommandBody::DetachVif { .. }
        | CommandBody::CallBack { .. } => Ok(()),
        CommandBody::SetMaintenance { .. } | CommandBody::StageImage { .. } if is_owner => Ok(()),
        CommandBody::StageImage { .. } => {
            Err(denied("stage an image on", "that requires its owner"))
        }
        CommandBody::UpdateNode { changes, .. } if is_owner => {
            if changes.iter().any(|change| matches!(change, FieldChange::Owner(_))) {
                return Err(denied("change the owner of", "that requires access to all nodes"));
            }
            if takes_another_bmc(state, known, changes) {
                return Err(denied("set this BMC for", "another node has it"));
            }
            Ok(())
        }
        CommandBody::UpdateNode { changes, .. } if changes.iter().all(is_of_instance) => Ok(()),
        CommandBody::UpdateNode { .. } => {
            Err(denied("change", "as its lessee, not its owner, it sets `instance_info` alone"))
        }
        CommandBody::SetMaintenance { .. } => {
            Err(denied("set the maintenance of", "it is its lessee, not its owner"))
        }
        _ => Err(denied(body.name(), "that requires access to all nodes")),
    }
}

/// A duplicate blocks both nodes, so a project must not be able to create one.
fn takes_another_bmc(state: &State, node: &Node, changes: &[FieldChange]) -> bool {
    let mut spec = NodeSpec::clone(&node.spec);
    changes.iter().for_each(|change| change.apply(&mut None, &mut spec));
    let before = state.nodes_on_bmc_of(&node.spec);
    state.nodes_on_bmc_of(&spec).iter().any(|other| before.iter().all(|it| it.id != other.id))
}

const fn is_of_instance(change: &FieldChange) -> bool {
    matches!(
        change,
        FieldChange::InstanceInfo(_)
            | FieldChange::InstanceInfoKey(..)
            | FieldChange::InstanceName(_)
    )
}
