//! A node in a transient state has a step, reports what it waits for, and has a deadline once the
//! step has started.
//!
//! An operator cannot fix a node that is stuck without a reason, as in Ironic's `wait call-back`.

use bessemer_domain::node::Node;
use bessemer_domain::plan::StepStatus;
use bessemer_domain::plan::queries::waiting_on;
use bessemer_domain::{State, Subject};

use super::{Verdict, Violation};

const NAME: &str = "waiting_is_explained";

#[derive(Debug, Default)]
pub(crate) struct WaitingIsExplained;

impl WaitingIsExplained {
    /// Checks the nodes that an event of `subject` may have affected.
    pub(crate) fn check(&self, state: &State, subject: &Subject) -> Verdict {
        match subject {
            Subject::Node(id) => state.node(*id).map_or(Ok(()), |node| explained(state, node)),
            Subject::Conductor(_) => state.nodes().try_for_each(|node| explained(state, node)),
            _ => Ok(()),
        }
    }
}

fn explained(state: &State, node: &Node) -> Verdict {
    let broken = |what: &str| {
        let (node, state) = (node.id, node.provision.state);
        Err(Violation::new(NAME, format!("node {node} in `{state}` {what}")))
    };
    if !node.provision.state.is_transient() {
        return Ok(());
    }
    let Some((_, _, planned)) = node.current_step() else { return broken("has no step") };
    let Some(waiting) = waiting_on(state, node).filter(|waiting| !waiting.what.is_empty()) else {
        return broken("does not report what it waits for");
    };
    let is_driven = node.maintenance.is_none()
        && !state.has_held_work(node.id)
        && state.claimant(node).is_some_and(|claimant| state.owner(node) == Some(claimant));
    let is_begun = matches!(planned.status, StepStatus::Running { .. });
    if is_driven && is_begun && waiting.until.is_none() {
        return broken("has begun a step that has no deadline");
    }
    Ok(())
}
