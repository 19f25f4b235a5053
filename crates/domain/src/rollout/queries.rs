//! The restarts that a rollout causes, and the readings and health checks that it waits for. Those
//! are level-triggered: a conductor that takes over a node continues its check with the same deadline.

use std::collections::BTreeMap;

use crate::bmc::PowerState;
use crate::firmware::FirmwareStep;
use crate::firmware::baseline::Baseline;
use crate::machine::State;
use crate::model::Timestamp;
use crate::model::ids::{ConductorId, NodeId, RolloutId};
use crate::node::Node;
use crate::plan::queries::WaitingOn;
use crate::plan::{self, RequestedStep, Step};
use crate::rollout::rules::{DueCheck, due_check, label_of};
use crate::rollout::{Rollout, RolloutOptions, Standing};

/// The health checks that this conductor is responsible for now.
pub fn due_checks<'a>(
    state: &'a State,
    conductor: &'a ConductorId,
) -> impl Iterator<Item = DueCheck> {
    let is_ours =
        move |id: &NodeId| state.node(*id).is_some_and(|node| state.owner(node) == Some(conductor));
    state.rollouts().filter(|rollout| rollout.spec.health_check.is_some()).flat_map(
        move |rollout| {
            let in_flight = rollout.in_flight.iter().copied().filter(is_ours);
            in_flight.filter_map(|node| due_check(state, rollout, node))
        },
    )
}

/// The names of the runbooks whose steps have been edited since the rollout copied them.
pub fn edited_runbooks<'a>(
    state: &'a State,
    rollout: &'a Rollout,
) -> impl Iterator<Item = &'a str> {
    let turns = rollout.turns.as_ref().filter(|_| !rollout.standing.is_final());
    let copies = turns.into_iter().flat_map(|it| &it.schedule.options.runbooks);
    let edited = copies.filter(|copy| {
        state.runbook(copy.name.as_str()).is_some_and(|it| it.spec.steps != copy.steps)
    });
    edited.map(|it| it.name.as_str())
}

/// The number of running systems that the turns of these nodes restart, by tenant. The name is empty
/// for the site's own. Where a reading is missing or stale, a restart is assumed.
#[must_use]
pub fn restarts<'a>(
    state: &'a State,
    options: &RolloutOptions,
    nodes: &[NodeId],
) -> BTreeMap<&'a str, u32> {
    let restarts_anyway = |step: &RequestedStep| {
        let step = Step::asked_for(step.clone());
        let resets_bios =
            step.asked().map(FirmwareStep::read) == Some(Ok(Some(FirmwareStep::ResetBios)));
        step.needs_agent() || resets_bios || matches!(step, Step::Reboot(_) | Step::PowerOff(_))
    };
    let runbooks: Vec<_> = options
        .runbooks
        .iter()
        .map(|it| (Baseline::of(&it.steps), it.steps.iter().any(restarts_anyway)))
        .collect();
    let is_restarted = |node: &Node| {
        let Some(index) = options.runbook_of(node) else { return true };
        let ((baseline, restarts), values) = (&runbooks[index], state.firmware_values(node.id));
        !baseline.is_met(values) && (*restarts || baseline.needs_restart(values))
    };
    let mut counts = BTreeMap::new();
    for node in nodes.iter().filter_map(|id| state.node(*id)) {
        let is_running = state.system(node).is_some() && node.power.state != Some(PowerState::Off);
        if is_running && is_restarted(node) {
            *counts.entry(node.spec.tenant()).or_default() += 1;
        }
    }
    counts
}

/// The nodes whose firmware a rollout waits for.
pub fn unread(state: &State) -> impl Iterator<Item = (RolloutId, NodeId)> {
    let turns = state.rollouts().filter_map(|it| Some((it.id, it.turns.as_ref()?)));
    turns.flat_map(|(id, turns)| turns.unread.iter().map(move |node| (id, *node)))
}

fn readings(rollout: &Rollout) -> Option<String> {
    let count = rollout.turns.as_ref()?.unread.len();
    (count > 0).then(|| format!("the firmware of {count} nodes without drift to be read again"))
}

fn releases(state: &State, rollout: &Rollout) -> Option<String> {
    let turns = rollout.turns.as_ref()?;
    let mut waiting = turns.waiting.iter().filter(|it| turns.awaits_release(**it));
    let first = label_of(state, *waiting.next()?);
    Some(match waiting.count() {
        0 => format!("`rollout release` of node {first}"),
        others => format!("`rollout release` of node {first}, and {others} others"),
    })
}

/// The event that the rollout waits for; `None` once it has ended.
#[must_use]
pub fn waiting_on(state: &State, rollout: &Rollout) -> Option<WaitingOn> {
    let Some(node) = rollout.in_flight.iter().find_map(|id| state.node(*id)) else {
        let what = if rollout.standing == Standing::Running {
            releases(state, rollout)
                .or_else(|| readings(rollout))
                .unwrap_or_else(|| "the release of its held nodes".to_owned())
        } else {
            format!("somebody to resume or abort it: it is {}", rollout.standing.as_str())
        };
        let waits = WaitingOn { what, since: rollout.since, until: None };
        return (!rollout.standing.is_final()).then_some(waits);
    };
    let (what, since, until) = match due_check(state, rollout, node.id) {
        Some(check) => (check.kind.awaited(), node.provision.since, Some(check.until)),
        None => match plan::queries::waiting_on(state, node) {
            Some(waits) => (waits.what, waits.since, waits.until),
            None => ("its end".to_owned(), node.provision.since, None),
        },
    };
    let others = match rollout.in_flight.len() - 1 {
        0 => String::new(),
        others => format!(", and {others} others"),
    };
    let what = format!("node {}, which waits for {what}{others}", node.label());
    Some(WaitingOn { what, since, until })
}

/// A node's place in a rollout that has yet to finish it.
#[derive(Debug, Clone, Copy)]
pub struct Turn<'a> {
    pub rollout: &'a Rollout,
    /// `pending`, `waiting` for its release, `released` ahead of its start, or `running`.
    pub state: &'static str,
    /// The time at which a waiting node is released all the same.
    pub release_by: Option<Timestamp>,
}

/// The node's turn, if one is running or to come.
#[must_use]
pub fn turn_of(state: &State, node: NodeId) -> Option<Turn<'_>> {
    let Some(rollout) = state.pending_rollout(node) else {
        let rollout = state.rollouts().find(|rollout| rollout.in_flight.contains(&node))?;
        return Some(Turn { rollout, state: "running", release_by: None });
    };
    let (state, release_by) = match &rollout.turns {
        Some(turns) if turns.awaits_release(node) => {
            ("waiting", turns.release_by.get(&node).copied())
        }
        Some(turns) if turns.released.contains(&node) => ("released", None),
        Some(_) | None => ("pending", None),
    };
    Some(Turn { rollout, state, release_by })
}

/// The nodes that have waited for their release for as long as their rollouts allow.
#[must_use]
pub fn overdue_releases(state: &State, now: Timestamp) -> Vec<(RolloutId, NodeId)> {
    let mut overdue = Vec::new();
    for rollout in state.rollouts() {
        let deadlines = rollout.turns.iter().flat_map(|turns| &turns.release_by);
        overdue
            .extend(deadlines.filter(|(_, by)| **by <= now).map(|(node, _)| (rollout.id, *node)));
    }
    overdue
}
