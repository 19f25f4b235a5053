//! Decides a rollout's next action, and the stage of each of its nodes.

pub mod schedule;

use std::collections::BTreeMap;

use crate::machine::State;
use crate::model::Timestamp;
use crate::model::ids::{NodeId, RolloutId};
use crate::node::{Node, ProvisionState};
use crate::rollout::{HealthCheckKind, Limits, NO_DRIFT, Rollout, Stage, Standing};

/// A rollout's next action.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Start this node's turn.
    Begin(NodeId),
    /// Let this node wait for its release.
    AwaitRelease(NodeId),
    /// Stop the rollout for this reason.
    Stop(String),
    /// Mark the rollout as completed.
    Complete,
    /// Wait for another event.
    Wait,
}

/// A pending health check of a deployed node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DueCheck {
    pub rollout: RolloutId,
    pub node: NodeId,
    /// The kind of check. A URL has the node's name and id filled in.
    pub kind: HealthCheckKind,
    /// The deadline, after which the check fails.
    pub until: Timestamp,
}

/// The rollout's next action. The results of all finished nodes must already be recorded.
pub(crate) fn next_move(state: &State, rollout: &Rollout) -> Next {
    match (&rollout.standing, rollout.plan.nodes.get(rollout.begun)) {
        (Standing::Running | Standing::Paused, None) if rollout.in_flight.is_empty() => {
            Next::Complete
        }
        (Standing::Running, Some(node)) => {
            if let Some(turns) = rollout.turns.as_ref() {
                return schedule::next_move(state, rollout, turns);
            }
            let limits = rollout.spec.limits;
            let succeeded = rollout.succeeded();
            let has_slot = rollout.in_flight.len() < width(limits, succeeded);
            match reason_to_stop(state, rollout, |_| succeeded < limits.canary as usize) {
                Some(reason) => Next::Stop(reason),
                None if has_slot && !state.is_held(*node) => Next::Begin(*node),
                None => Next::Wait,
            }
        }
        (_, _) => Next::Wait,
    }
}

/// The most nodes in flight. The canary runs alone. After it, the number in flight is at most one
/// more than the number that have succeeded, so each wave can double, up to the limit.
fn width(limits: Limits, succeeded: usize) -> usize {
    let canary = limits.canary as usize;
    let width = if succeeded < canary { canary - succeeded } else { succeeded + 1 };
    width.min(limits.max_in_flight as usize)
}

fn reason_to_stop(
    state: &State,
    rollout: &Rollout,
    is_canary: impl Fn(NodeId) -> bool,
) -> Option<String> {
    let limits = rollout.spec.limits;
    let (failed, total) = (rollout.failures.len() - rollout.pardoned, rollout.plan.nodes.len());
    let mut recent = rollout.failures.iter().rev().take(failed);
    let canary = recent.clone().find(|it| is_canary(it.node));
    let newest = canary.or_else(|| recent.next())?;
    let why = if canary.is_some() {
        "the canary failed".to_owned()
    } else if failed > limits.failures_allowed(total) {
        let percent = limits.max_failed_percent;
        format!("{failed} of {total} nodes failed, more than {percent} %")
    } else {
        return None;
    };
    Some(format!("{why}; the last one, {}: {}", label_of(state, newest.node), newest.reason))
}

impl State {
    /// The rollout that has yet to start the node's turn.
    pub(crate) fn pending_rollout(&self, node: NodeId) -> Option<&Rollout> {
        self.rollout(*self.indexes.pending.get(&node)?)
    }
}

/// The name of a node that may have been deleted.
pub(crate) fn label_of(state: &State, node: NodeId) -> String {
    state.node(node).map_or_else(|| node.to_string(), Node::label)
}

/// The result of an in-flight deployment; `None` while it is still in progress.
pub(crate) fn node_result(
    state: &State,
    rollout: &Rollout,
    id: NodeId,
) -> Option<Result<(), String>> {
    use ProvisionState::{Active, DeployHold, Deploying, WaitCallBack};
    let Some(node) = state.node(id) else { return Some(Err("was deleted".to_owned())) };
    let held = node.deployment.as_ref().map(|deployment| deployment.id);
    if held != Some(rollout.deployment_of(id)) {
        return Some(Err("was taken: it was given something else to do".to_owned()));
    }
    let at = node.provision.state;
    if [Deploying, WaitCallBack, DeployHold].contains(&at) {
        None
    } else if at == Active {
        rollout.spec.health_check.is_none().then_some(Ok(()))
    } else {
        Some(Err(node.last_error.clone().unwrap_or_else(|| format!("is `{at}`"))))
    }
}

/// Each node's stage, with the reason if it failed or was skipped.
pub fn stages<'a>(
    state: &'a State,
    rollout: &'a Rollout,
) -> impl Iterator<Item = (NodeId, Stage, &'a str)> {
    let failures: BTreeMap<_, _> =
        rollout.failures.iter().map(|failure| (failure.node, failure.reason.as_str())).collect();
    let included = rollout.plan.nodes.iter().enumerate().map(move |(place, node)| {
        let (stage, reason) = match failures.get(node) {
            Some(reason) => (Stage::Failed, *reason),
            None if place >= rollout.begun => (Stage::Pending, ""),
            None if !rollout.in_flight.contains(node) => (Stage::Succeeded, ""),
            None if due_check(state, rollout, *node).is_some() => (Stage::Checking, ""),
            None => (Stage::Deploying, ""),
        };
        (*node, stage, reason)
    });
    // Readings arrive in any order, which the list should not show.
    let mut skipped = Vec::from_iter(&rollout.plan.skipped);
    for run in skipped.chunk_by_mut(|one, next| one.reason == NO_DRIFT && next.reason == NO_DRIFT) {
        run.sort_by_key(|it| state.node(it.node).and_then(|node| node.name.as_ref()));
    }
    included.chain(skipped.into_iter().map(|it| (it.node, Stage::Skipped, it.reason.as_str())))
}

/// The health check that an in-flight node must pass; `None` until the node is `active`, or if the
/// rollout has no check.
pub(crate) fn due_check(state: &State, rollout: &Rollout, id: NodeId) -> Option<DueCheck> {
    let check = rollout.spec.health_check.as_ref()?;
    let node = state.node(id).filter(|_| rollout.in_flight.contains(&id))?;
    let own = match rollout.spec.runs_runbooks() {
        true => node.plan.as_ref().map(|it| it.id),
        false => node.deployment.as_ref().map(|it| it.id),
    };
    if own != Some(rollout.deployment_of(id)) || node.provision.state != ProvisionState::Active {
        return None;
    }
    let limit = std::time::Duration::from_secs(check.limit_seconds.into());
    let (kind, until) = (check.kind.of(node), node.provision.since + limit);
    Some(DueCheck { rollout: rollout.id, node: id, kind, until })
}
