//! Compares a machine with the one that is recorded for a node.

use std::collections::BTreeSet;

use super::holder::duplicate_mark;
use crate::machine::State;
use crate::model::ids::NodeId;
use crate::model::node::{
    Likeness, Node, Plan, PlanKind, ProvisionState, SystemIdentity, completed, differs, likeness,
};
use crate::model::{FeatureLevel, Problem, Reason};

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
    pub fn seen_boot(&self, node: NodeId) -> Option<crate::model::node::SeenBoot> {
        self.parts(node).seen_boot
    }

    /// Compares a report with the recorded identity, by the rules of the cluster's feature level.
    #[must_use]
    pub fn compare_identity(&self, recorded: &SystemIdentity, seen: &SystemIdentity) -> Likeness {
        match self.feature_level >= FeatureLevel::ASSIGNS_MACHINES {
            true => likeness(recorded, seen),
            false if differs(recorded, seen) => Likeness::Other,
            false => Likeness::Same,
        }
    }

    /// The identity to record after a report of the same machine.
    #[must_use]
    pub fn completed_identity(
        &self,
        recorded: &SystemIdentity,
        mut seen: SystemIdentity,
    ) -> SystemIdentity {
        // The serial number that could not be read may be the one that tells two sleds apart.
        if self.feature_level >= FeatureLevel::ASSIGNS_MACHINES && recorded.has_serials_of(&seen) {
            seen.serials.clear();
        }
        completed(recorded, seen)
    }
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

/// Below feature level 7, an error message if an older node has the same UUID and serial number.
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
    if state.feature_level >= FeatureLevel::ASSIGNS_MACHINES {
        if let Some(mark) = duplicate_mark(state, node, &BTreeSet::new()) {
            return Err(Problem::new(Reason::BmcShared, mark.message));
        }
        let mut others = state.nodes_on_bmc_of(&node.spec);
        others.retain(|other| state.duplicate(other.id).is_none());
        return check_bmc_among(node, others);
    }
    check_bmc_among(node, state.nodes_on_bmc_of(&node.spec))?;
    check_own_machine(state, node)
}

/// [`check_bmc`] for a plan. A duplicate does not block the node that holds the machine or, below
/// feature level 7, any node as long as it was never managed.
pub(crate) fn check_bmc_for(state: &State, node: &Node, plan: &Plan) -> Result<(), Problem> {
    if state.feature_level >= FeatureLevel::ASSIGNS_MACHINES {
        return if needs_holder(plan) { state.check_holder(node.id) } else { Ok(()) };
    }
    let mut others = state.nodes_on_bmc_of(&node.spec);
    others
        .retain(|other| plan.touches_machine() && other.provision.state != ProvisionState::Enroll);
    check_bmc_among(node, others)?;
    if plan.touches_machine() { check_own_machine(state, node) } else { Ok(()) }
}

/// Whether the plan changes the machine, or ends with the claim that a system runs on it.
pub(crate) fn needs_holder(plan: &Plan) -> bool {
    plan.touches_machine() || [PlanKind::Adopt, PlanKind::Deploy].contains(&plan.kind)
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
