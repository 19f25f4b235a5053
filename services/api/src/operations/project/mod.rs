//! The rules for a caller with a project, which are those of Ironic's default policy.
//!
//! The project's nodes are those that it owns or leases. All others are reported as missing.

mod changes;
mod events;

use std::borrow::Cow;

use bessemer_domain::machine::rules::tenancy::Inherited;
use bessemer_domain::model::allocation::Allocation;
use bessemer_domain::model::node::{JsonMap, Node, NodeSpec};
use bessemer_domain::{Invalid, State};
use bessemer_proto::v1;
use bessemer_wire::{Failure, redact};

pub(crate) use self::changes::check_change;
pub(crate) use self::events::ProjectEvents;

/// Whether a node is shown to a caller with this project, or with none.
pub(crate) fn is_seen(project: Option<&str>, node: &Node) -> bool {
    project.is_none_or(|project| node.spec.owner == project || node.spec.lessee == project)
}

/// Whether the caller has a project that is not the node's owner.
pub(crate) fn is_lessee(project: Option<&str>, node: &Node) -> bool {
    project.is_some_and(|project| node.spec.owner != project)
}

/// A project sees its own allocations, and those without an owner on the nodes that it owns.
pub(crate) fn sees_allocation(
    project: Option<&str>,
    state: &State,
    allocation: &Allocation,
) -> bool {
    let node = allocation.outcome.node().and_then(|id| state.node(id));
    let owner = match (allocation.spec.owner.as_str(), node) {
        ("", Some(node)) => &node.spec.owner,
        (owner, _) => owner,
    };
    project.is_none_or(|project| project == owner)
}

/// A refusal of the form "project P may not ACTION node N: REASON".
pub(crate) fn denied(project: Option<&str>, action: &str, node: &Node, reason: &str) -> Failure {
    let details = format!("{action} node {}: {reason}", node.label());
    Failure::denied_to_project(project.unwrap_or_default(), action, &details)
}

/// Refuses a lessee.
pub(crate) fn check_owner(project: Option<&str>, action: &str, node: &Node) -> Result<(), Failure> {
    if is_lessee(project, node) {
        return Err(denied(project, action, node, "it is its lessee, not its owner"));
    }
    Ok(())
}

/// Refuses a held node, which may have gone to another project since the backup.
pub(crate) fn check_released(
    project: Option<&str>,
    state: &State,
    node: &Node,
) -> Result<(), Failure> {
    if project.is_some() && state.is_held(node.id) {
        let reason = "an operator has not released it since a restore";
        return Err(denied(project, "change", node, reason));
    }
    Ok(())
}

/// Refuses a lessee the disks of an earlier one whose cleaning has not succeeded.
pub(crate) fn check_cleaned(
    project: Option<&str>,
    state: &State,
    node: &Node,
) -> Result<(), Failure> {
    if is_lessee(project, node) && state.awaits_cleaning_for_lessee(node) {
        let reason = "has not been cleaned since an earlier tenant had it; provide it first";
        return Err(Invalid::new("node", &node.label(), reason).into());
    }
    Ok(())
}

/// Refuses a lessee a deployment that would be completed from an inherited one.
pub(crate) fn check_own_deployment(
    project: Option<&str>,
    state: &State,
    node: &Node,
) -> Result<(), Failure> {
    if is_lessee(project, node) && state.inherited(node).is_some() {
        let reason = "has a deployment that is older than the lease; undeploy it first";
        return Err(Invalid::new("node", &node.label(), reason).into());
    }
    Ok(())
}

/// Refuses a lessee the system and disks of another lessee.
pub(crate) fn check_own_system(
    project: Option<&str>,
    state: &State,
    node: &Node,
) -> Result<(), Failure> {
    if is_lessee(project, node) && state.inherited(node) == Some(Inherited::FromLessee) {
        let reason = "holds an earlier tenant's system; undeploy it first";
        return Err(Invalid::new("node", &node.label(), reason).into());
    }
    Ok(())
}

/// The node as the caller sees it. A lessee gets neither the owner's data nor an earlier tenant's.
pub(crate) fn view<'a>(project: Option<&str>, state: &State, node: &'a Node) -> Cow<'a, Node> {
    if !is_lessee(project, node) {
        return Cow::Borrowed(node);
    }
    let mut seen = state.since_handover(node);
    seen.spec = NodeSpec { driver_info: JsonMap::new(), ..NodeSpec::clone(&seen.spec) }.into();
    seen.inventory = None;
    if let Some(staged) = &mut seen.machine.staged {
        staged.source = redact::text(&staged.source);
    }
    Cow::Owned(seen)
}

/// Removes from a lessee's [`view`] what the status takes from other parts of the state.
pub(crate) fn trim_status(state: &State, node: &Node, status: &mut v1::NodeStatus) {
    if status.last_error.is_empty() {
        status.failure_reason.clear();
        status.failure_remedy.clear();
    }
    if state.inherited(node).is_some() {
        status.warnings =
            vec!["the deployment is older than the lease, and is not shown".to_owned()];
    }
    if let Some(network) =
        status.network.as_mut().filter(|_| state.inherited(node) == Some(Inherited::FromLessee))
    {
        network.bindings.clear();
        network.vifs.clear();
        network.error.clear();
    }
}
