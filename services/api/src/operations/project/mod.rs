//! What a caller with a project sees of nodes and allocations. The rules for its commands are in
//! the core.

mod events;

use std::borrow::Cow;

use bessemer_domain::State;
use bessemer_domain::machine::rules::tenancy::Inherited;
use bessemer_domain::model::allocation::Allocation;
use bessemer_domain::model::node::{JsonMap, Node, NodeSpec};
use bessemer_domain::model::operation::Operation;
use bessemer_proto::v1;
use bessemer_wire::redact;

pub(crate) use self::events::ProjectEvents;
pub(crate) use bessemer_domain::queries::access::{
    check_change, check_console, check_console_input, check_own_deployment, check_owner,
    check_released, denied, is_lessee, is_seen,
};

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

/// A project sees the operations of the nodes that it owns, and those of its own lease.
pub(crate) fn sees_operation(project: Option<&str>, state: &State, operation: &Operation) -> bool {
    project.is_none_or(|name| {
        state.node(operation.node).is_some_and(|node| {
            node.spec.owner == name || (node.spec.lessee == name && operation.lessee == name)
        })
    })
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
    status.survey.clear();
    status.missing_disks.clear();
    if status.last_error.is_empty() {
        status.failure_reason.clear();
        status.failure_remedy.clear();
    }
    // The system of a failed adoption is not the lessee's either.
    status.system.take_if(|_| state.inherited(node).is_some() || node.deployment.is_none());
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
