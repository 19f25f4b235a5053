//! Decides which of several nodes holds a machine: an observed one, whose machine another system
//! may use in any state; or else the one that has a deployment on it, or that had it first.

use std::collections::BTreeSet;

use super::other_nodes;
use crate::identity::{Duplicate, Likeness, likeness};
use crate::machine::State;
use crate::model::ids::NodeId;
use crate::model::{Problem, Reason};
use crate::node::{Node, ProvisionState};

/// Another node that reaches the same machine.
pub(crate) struct Rival<'a> {
    pub(crate) node: &'a Node,
    evidence: Evidence,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Evidence {
    Bmc,
    UuidAndSerial,
    /// Boards of one model can share a UUID, so this protects only a deployment.
    Uuid,
}

impl State {
    /// The node's mark, if another node holds its machine.
    #[must_use]
    pub fn duplicate(&self, node: NodeId) -> Option<&Duplicate> {
        self.parts(node).identity.duplicate.as_deref()
    }

    /// The node's mark, if it forbids a power request or another single request to the BMC.
    #[must_use]
    pub fn blocking_duplicate(&self, node: NodeId) -> Option<&Duplicate> {
        self.duplicate(node).filter(|it| !it.allows_requests)
    }

    /// Checks that no other node holds the node's machine.
    ///
    /// # Errors
    /// `BMC_SHARED`, with the holder and the remedy.
    pub fn check_holder(&self, node: NodeId) -> Result<(), Problem> {
        self.duplicate(node).map_or(Ok(()), |it| Err(Problem::new(Reason::BmcShared, &it.message)))
    }
}

pub(crate) fn rivals<'a>(state: &'a State, node: &Node) -> Vec<Rival<'a>> {
    let identity = node.identity();
    let by_identity = other_nodes(state, node, &identity).into_iter().filter_map(|other| {
        let other_identity = other.identity();
        let has_port = |it: &Node| state.ports.of(it.id).next().is_some();
        let has_no_serial = identity.serials.is_empty() && other_identity.serials.is_empty();
        let evidence = match identity.same_serial(&other_identity) {
            Some(_) => Evidence::UuidAndSerial,
            // Different MAC addresses tell two such boards apart.
            None if has_no_serial && !(has_port(node) && has_port(other)) => Evidence::Uuid,
            None => return None,
        };
        Some(Rival { node: other, evidence })
    });
    let by_bmc = state.nodes_on_bmc_of(&node.spec).into_iter();
    let by_bmc = by_bmc.map(|other| Rival { node: other, evidence: Evidence::Bmc });
    // If the records contradict each other, the gate stops the node whose machine is not there.
    let is_rival = |it: &Rival<'_>| {
        it.node.id != node.id
            && likeness(&it.node.machine.identity, &node.machine.identity) != Likeness::Other
    };
    by_bmc.chain(by_identity).filter(is_rival).collect()
}

/// The mark that the node must have. `newcomers` are the nodes that the last command may have led
/// to another machine.
pub(crate) fn duplicate_mark(
    state: &State,
    node: &Node,
    newcomers: &BTreeSet<NodeId>,
) -> Option<Duplicate> {
    let is_observed = |it: &Node| state.is_observe_only(&it.spec);
    // The lowest rank holds the machine. A holder stays one until a deployment outranks it.
    let rank = |it: &Node| {
        (
            !occupies(state, it),
            is_unverified(state, it),
            state.duplicate(it.id).is_some(),
            newcomers.contains(&it.id),
            it.created_at,
            it.id,
        )
    };
    let gave = |from: &Node, to: &Node| state.parts(from.id).identity.moved_to == Some(to.id);
    let outranks = |rival: &Rival<'_>| match rival.node {
        other if gave(node, other) => rival.evidence != Evidence::Uuid,
        other if gave(other, node) => false,
        other if rival.evidence != Evidence::Uuid && is_observed(other) != is_observed(node) => {
            is_observed(other)
        }
        other if is_unverified(state, other) => false,
        other if rival.evidence == Evidence::Uuid && !occupies(state, other) => false,
        other => rank(other) < rank(node),
    };
    let holders: Vec<_> = rivals(state, node).into_iter().filter(outranks).collect();
    let holder = holders.iter().min_by_key(|it| rank(it.node))?;
    let allows_requests = holders.iter().all(|it| {
        it.evidence == Evidence::Bmc
            && !is_observed(it.node)
            && it.node.deployment.is_none()
            && state.system(it.node).is_none()
            && !it.node.provision.state.is_transient()
    });
    let mut message = describe(node, holder);
    if is_observed(holder.node) {
        message += ". That node is observe_only: another system may be using the machine";
    }
    Some(Duplicate { of: holder.node.id, message, allows_requests })
}

/// A duplicate's deployment or adoption fails, so only a system that it has already counts.
fn occupies(state: &State, node: &Node) -> bool {
    let has_system =
        state.system(node).is_some() && node.provision.state != ProvisionState::AdoptFailed;
    node.deployment.is_some() && (has_system || state.duplicate(node.id).is_none())
}

fn is_unverified(state: &State, node: &Node) -> bool {
    node.provision.state == ProvisionState::Enroll && !occupies(state, node)
}

/// Events store this text.
fn describe(node: &Node, holder: &Rival<'_>) -> String {
    let name = holder.node.label_for(node);
    match holder.evidence {
        Evidence::Bmc => format!(
            "node {name} has the same BMC and system, and holds the machine; delete this node, or \
             correct its driver_info"
        ),
        Evidence::UuidAndSerial | Evidence::Uuid => format!(
            "node {name} has the same machine ({}), and holds it; delete this node or, if the \
             board was moved here, run `bessemer node accept-machine --force`. If two machines \
             report these values, set properties.system_serial",
            node.identity()
        ),
    }
}
