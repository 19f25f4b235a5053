//! Compares a machine with the one that is recorded for a node.

pub(crate) mod holder;

use std::collections::BTreeSet;

use self::holder::duplicate_mark;
use crate::identity::{SystemIdentity, completed};
use crate::machine::State;
use crate::model::ids::NodeId;
use crate::model::{Problem, Reason};
use crate::node::Node;
use crate::plan::{Plan, PlanKind};

/// The rejection reason for a revoked agent token. An agent that receives it exits.
pub const TOKEN_REVOKED: &str = "belongs to an agent that was given up";

impl State {
    /// The path of the BMC's system that was found to be the node's machine.
    #[must_use]
    pub fn chosen_system(&self, node: NodeId) -> Option<&String> {
        self.parts(node).identity.system.as_ref()
    }

    /// The last boot that an agent has reported, unless another mode was set since.
    #[must_use]
    pub fn seen_boot(&self, node: NodeId) -> Option<crate::boot::SeenBoot> {
        self.parts(node).seen_boot
    }
}

/// The identity to record after a report of the same machine.
#[must_use]
pub fn completed_identity(recorded: &SystemIdentity, mut seen: SystemIdentity) -> SystemIdentity {
    // The serial number that could not be read may be the one that tells two sleds apart.
    if recorded.has_serials_of(&seen) {
        seen.serials.clear();
    }
    completed(recorded, seen)
}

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

/// Describes a BMC that reports none of the recorded values.
#[must_use]
pub fn describe_unknown(node: &Node, seen: &SystemIdentity) -> String {
    let name = node.label();
    format!(
        "node {name} has {}, but the BMC reports {seen}, so the machine cannot be confirmed. Some \
         BMCs report these values only after the host has started: run `bessemer node power on \
         {name}`, and retry. If they stay absent, check the BMC's address, and run `bessemer node \
         accept-machine {name}`",
        node.machine.identity
    )
}

/// Checks that no other node reaches this node's machine.
///
/// # Errors
/// A [`Problem`] that names the other node.
pub fn check_bmc(state: &State, node: &Node) -> Result<(), Problem> {
    if let Some(mark) = duplicate_mark(state, node, &BTreeSet::new()) {
        return Err(Problem::new(Reason::BmcShared, mark.message));
    }
    let mut others = state.nodes_on_bmc_of(&node.spec);
    others.retain(|other| state.duplicate(other.id).is_none());
    check_bmc_among(node, others)
}

/// [`check_bmc`] for a plan. A duplicate does not block the node that holds the machine.
pub(crate) fn check_bmc_for(state: &State, node: &Node, plan: &Plan) -> Result<(), Problem> {
    if needs_holder(plan) { state.check_holder(node.id) } else { Ok(()) }
}

/// Whether the plan changes the machine, or ends with the claim that a system runs on it.
pub(crate) fn needs_holder(plan: &Plan) -> bool {
    plan.touches_machine() || [PlanKind::Adopt, PlanKind::Deploy].contains(&plan.kind)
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
