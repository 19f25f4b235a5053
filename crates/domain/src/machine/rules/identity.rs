//! Compares a machine with the one that is recorded for a node.

use crate::machine::State;
use crate::model::node::{Node, Plan, ProvisionState, SystemIdentity};
use crate::model::{Problem, Reason};

/// The rejection reason for a revoked agent token. An agent that receives it exits.
pub const TOKEN_REVOKED: &str = "belongs to an agent that was given up";

/// The nodes other than `node` that have this identity.
pub(crate) fn other_nodes<'a>(
    state: &'a State,
    node: &Node,
    seen: &SystemIdentity,
) -> Vec<&'a Node> {
    let forms = seen.uuid_forms();
    let found = forms.iter().flat_map(|uuid| state.nodes_by_system_uuid(uuid));
    found.filter(|it| it.id != node.id && it.identity().same_serial(seen) != Some(false)).collect()
}

/// An error message, if a node that was enrolled earlier has the same UUID and serial number.
pub(crate) fn duplicate(state: &State, node: &Node) -> Option<String> {
    let identity = node.identity();
    let other = other_nodes(state, node, &identity).into_iter().find(|other| {
        other.identity().same_serial(&identity) == Some(true)
            && other.provision.state != ProvisionState::Enroll
            && (other.created_at, other.id) < (node.created_at, node.id)
    })?;
    Some(format!(
        "node {} has the same machine ({identity}); delete one of them, or accept the other's \
         new board. If two machines report these values, set properties.system_serial",
        other.label_for(node)
    ))
}

/// Describes a difference that `source` has reported. Events store this text.
#[must_use]
pub fn describe_change(
    state: &State,
    node: &Node,
    source: &str,
    recorded: &SystemIdentity,
    seen: &SystemIdentity,
) -> String {
    let name = node.label();
    let remedy = match other_nodes(state, node, seen).first() {
        Some(other) => format!("That is node {}: correct the BMC addresses", other.label_for(node)),
        None => format!(
            "Correct the BMC's address or, if the board was replaced, run `bessemer node \
             accept-machine {name}`"
        ),
    };
    format!("node {name} has {recorded}, but the {source} reports a machine with {seen}. {remedy}")
}

/// Checks that no other node reaches this node's machine.
///
/// # Errors
/// A [`Problem`] that names the other node.
pub fn check_bmc(state: &State, node: &Node) -> Result<(), Problem> {
    check_bmc_among(node, state.nodes_on_bmc_of(&node.spec))?;
    check_own_machine(state, node)
}

/// [`check_bmc`] for a plan. A duplicate that was never managed cannot start work of its own, and
/// must not block the node that it duplicates.
pub(crate) fn check_bmc_for(state: &State, node: &Node, plan: &Plan) -> Result<(), Problem> {
    let mut others = state.nodes_on_bmc_of(&node.spec);
    others
        .retain(|other| plan.touches_machine() && other.provision.state != ProvisionState::Enroll);
    check_bmc_among(node, others)?;
    if plan.touches_machine() { check_own_machine(state, node) } else { Ok(()) }
}

fn check_own_machine(state: &State, node: &Node) -> Result<(), Problem> {
    duplicate(state, node)
        .map_or(Ok(()), |message| Err(Problem { reason: Reason::BmcShared, message }))
}

fn check_bmc_among(node: &Node, others: Vec<&Node>) -> Result<(), Problem> {
    let Some(other) = others.into_iter().find(|other| other.id != node.id) else { return Ok(()) };
    // The node's owner and lessee read this, and may not know the names of other projects' nodes.
    let name = other.label_for(node);
    let message = format!(
        "node {name} has the same BMC and system, so both would control one machine; delete one of \
         them, or correct its driver_info"
    );
    Err(Problem { reason: Reason::BmcShared, message })
}
