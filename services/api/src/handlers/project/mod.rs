//! What a caller with a project sees of nodes and allocations. The rules for its commands are in
//! the core.

mod events;

use std::borrow::Cow;

use bessemer_domain::State;
use bessemer_domain::allocation::Allocation;
use bessemer_domain::node::Node;
use bessemer_domain::order::operation::Operation;
use bessemer_proto::v1;
use bessemer_wire::redact;

pub(crate) use self::events::ProjectEvents;
pub(crate) use bessemer_domain::tenant::queries::{
    View, check_change, check_console, check_console_input, check_own_deployment, check_owner,
    check_released, check_replacement, denied, is_lessee, is_seen,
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
    let node = state.node(operation.node);
    project.is_none()
        || node.is_some_and(|it| View::new(project, state, it).shows_operation(operation))
}

/// The node of the caller's [`View`].
pub(crate) fn view<'a>(project: Option<&str>, state: &State, node: &'a Node) -> Cow<'a, Node> {
    let mut seen = View::new(project, state, node).node();
    if is_lessee(project, node)
        && let Some(staged) = &mut seen.to_mut().machine.staged
    {
        staged.source = redact::text(&staged.source);
    }
    seen
}

/// Limits to the caller's [`View`] what a status takes from other parts of the state.
pub(crate) fn trim_status(
    project: Option<&str>,
    state: &State,
    node: &Node,
    status: &mut v1::NodeStatus,
) {
    let view = View::new(project, state, node);
    if project.is_none() {
        return;
    }
    let allocation = node.allocation.and_then(|id| state.allocation(id));
    if allocation.is_some_and(|it| !sees_allocation(project, state, it)) {
        status.allocation_name.clone_from(&status.allocation_id);
    }
    if is_lessee(project, node) {
        status.survey.clear();
        status.missing_disks.clear();
    }
    if status.last_error.is_empty() && (view.is_partial() || node.last_error.is_some()) {
        status.failure_reason.clear();
        status.failure_remedy.clear();
    }
    let shows_system = state.system(node).is_some_and(|it| view.shows_request(it.deployment.id));
    // The system of a failed adoption is not the lessee's either.
    let is_abandoned = view.is_partial() && node.deployment.is_none();
    status.system.take_if(|_| !shows_system || view.hides_deployment() || is_abandoned);
    if view.hides_deployment() {
        status.warnings =
            vec!["the deployment is older than the lease, and is not shown".to_owned()];
    }
    if let Some(network) = &mut status.network {
        *network = bessemer_wire::network::to_proto(&view.attachment());
    }
}
