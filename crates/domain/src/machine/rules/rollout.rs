//! Decides a rollout's next move, and how far each of its nodes is.

use std::collections::BTreeMap;

use crate::machine::State;
use crate::model::Timestamp;
use crate::model::ids::{NodeId, RolloutId};
use crate::model::node::ProvisionState;
use crate::model::rollout::{HealthCheckKind, Rollout, Stage, Standing};

/// What must happen next for a rollout.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// This machine's turn has come.
    Begin(NodeId),
    /// It must go no further, for this reason.
    Stop(String),
    /// It has ended.
    Complete,
    /// Nothing, until something happens.
    Wait,
}

/// A machine that is not known to be well yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DueCheck {
    /// For which rollout.
    pub rollout: RolloutId,
    /// Which.
    pub node: NodeId,
    /// Who tells; a URL is that of the machine's own system.
    pub kind: HealthCheckKind,
    /// When it has failed.
    pub until: Timestamp,
}

/// What must happen next, once all that has ended is noted.
pub(crate) fn next_move(state: &State, rollout: &Rollout) -> Next {
    match (&rollout.standing, rollout.plan.nodes.get(rollout.begun)) {
        (Standing::Running | Standing::Paused, None) if rollout.in_flight.is_empty() => {
            Next::Complete
        }
        (Standing::Running, Some(node)) => match reason_to_stop(state, rollout) {
            Some(reason) => Next::Stop(reason),
            None if free_slots(rollout) > 0 && !state.is_held(*node) => Next::Begin(*node),
            None => Next::Wait,
        },
        (_, _) => Next::Wait,
    }
}

/// How many more may begin now. The canary comes alone; then no more are in flight than one above those that have succeeded:
/// each wave may be twice the one before, up to the limit.
fn free_slots(rollout: &Rollout) -> usize {
    let limits = rollout.spec.limits;
    let (canary, succeeded) = (limits.canary as usize, rollout.succeeded());
    let width = if succeeded < canary { canary - succeeded } else { succeeded + 1 };
    width.min(limits.max_in_flight as usize).saturating_sub(rollout.in_flight.len())
}

fn reason_to_stop(state: &State, rollout: &Rollout) -> Option<String> {
    let limits = rollout.spec.limits;
    let (failed, total) = (rollout.failures.len() - rollout.pardoned, rollout.plan.nodes.len());
    let newest = rollout.failures.last().filter(|_| failed > 0)?;
    let why = if rollout.succeeded() < limits.canary as usize {
        "the canary failed".to_owned()
    } else if failed > limits.failures_allowed(total) {
        let percent = limits.max_failed_percent;
        format!("{failed} of {total} nodes failed, more than {percent} %")
    } else {
        return None;
    };
    let node = state.node(newest.node);
    let node = node.map_or_else(|| newest.node.to_string(), |node| node.label());
    Some(format!("{why}; the last one, {node}: {}", newest.reason))
}

/// How the turn of a machine in flight has ended; none while it goes on.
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

/// How far each machine is, and why it is not done where there is a reason.
pub fn stages<'a>(
    state: &'a State,
    rollout: &'a Rollout,
) -> impl Iterator<Item = (NodeId, Stage, &'a str)> {
    let failures: BTreeMap<_, _> =
        rollout.failures.iter().map(|failure| (failure.node, failure.reason.as_str())).collect();
    let taking_part = rollout.plan.nodes.iter().enumerate().map(move |(place, node)| {
        let (stage, reason) = match failures.get(node) {
            Some(reason) => (Stage::Failed, *reason),
            None if place >= rollout.begun => (Stage::Pending, ""),
            None if !rollout.in_flight.contains(node) => (Stage::Succeeded, ""),
            None if due_check(state, rollout, *node).is_some() => (Stage::Checking, ""),
            None => (Stage::Deploying, ""),
        };
        (*node, stage, reason)
    });
    let skipped = rollout.plan.skipped.iter();
    taking_part.chain(skipped.map(|it| (it.node, Stage::Skipped, it.reason.as_str())))
}

/// The check that a machine in flight is to pass; none before it is `active`, or without one.
pub(crate) fn due_check(state: &State, rollout: &Rollout, id: NodeId) -> Option<DueCheck> {
    let check = rollout.spec.health_check.as_ref()?;
    let node = state.node(id).filter(|_| rollout.in_flight.contains(&id))?;
    let is_ours = node.deployment.as_ref().is_some_and(|it| it.id == rollout.deployment_of(id));
    if !is_ours || node.provision.state != ProvisionState::Active {
        return None;
    }
    let limit = std::time::Duration::from_secs(check.limit_seconds.into());
    let (kind, until) = (check.kind.of(node), node.provision.since + limit);
    Some(DueCheck { rollout: rollout.id, node: id, kind, until })
}
