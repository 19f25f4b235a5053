//! Finds the node of a command, and checks that the sender may still act on it.

use std::fmt::Display;

use crate::conductor;
use crate::machine::State;
use crate::model::ids::{ConductorId, Incarnation, NodeId};
use crate::model::{ErrorKind, RequestError};
use crate::node::Node;

pub(crate) fn known(state: &State, id: NodeId) -> Result<&Node, RequestError> {
    state.node(id).ok_or_else(|| RequestError::not_found("node", &id.to_string()))
}

/// The node, if it still has the version that the caller read.
pub(crate) fn versioned(
    state: &State,
    id: NodeId,
    expected: Option<u64>,
) -> Result<&Node, RequestError> {
    let node = known(state, id)?;
    match expected {
        Some(expected) if expected != node.version => {
            Err(ErrorKind::VersionConflict { node: node.label(), expected, current: node.version }
                .into())
        }
        Some(_) | None => Ok(node),
    }
}

/// Rejects a BMC request while a plan is running on the node.
pub(crate) fn check_idle(node: &Node, verb: impl Display) -> Result<(), RequestError> {
    let Some((plan, _, step)) = node.current_step() else { return Ok(()) };
    Err(ErrorKind::Busy {
        node: node.label(),
        work: format!("plan {} at step {}", plan.kind, step.step),
        verb: verb.to_string(),
    }
    .into())
}

/// The node, if the conductor owns it and it still has the version that the conductor read.
pub(crate) fn owned<'a>(
    state: &'a State,
    id: NodeId,
    version: u64,
    (conductor, incarnation): (&ConductorId, Incarnation),
) -> Result<&'a Node, RequestError> {
    let node = versioned(state, id, Some(version))?;
    conductor::decide::check_owner(state, node, conductor, incarnation)?;
    Ok(node)
}

/// The node, if the epoch is that of its claim.
pub(crate) fn claimed(state: &State, id: NodeId, epoch: u64) -> Result<&Node, RequestError> {
    let node = known(state, id)?;
    if node.epoch() != epoch {
        return Err(ErrorKind::StaleEpoch { given: epoch, held: node.epoch() }.into());
    }
    Ok(node)
}
