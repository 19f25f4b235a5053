//! Chooses the next node of a rollout that has a schedule.
//!
//! A node is *busy* from the moment that its turn comes, through the wait for its release, until
//! its result. The next node is the first pending one for which all of this holds:
//!
//! 1. Fewer than `max_in_flight` nodes are busy.
//! 2. The nodes that share its canaries have room, as the nodes of any rollout have.
//! 3. For each of its values, fewer nodes than the key's limit are busy or failed.
//!
//! A node that had no drift is not chosen until a new reading shows some.
//!
//! A failed node counts until a client dismisses it. If only such nodes hold the others back, the
//! rollout stops.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::{Next, label_of, reason_to_stop, width};
use crate::bmc::PowerState;
use crate::firmware::baseline::Baseline;
use crate::machine::State;
use crate::model::ids::NodeId;
use crate::rollout::{Group, Rollout, RolloutOptions, RolloutSpec, Schedule, Turns};

/// The most failed nodes that the reason of a stop names.
const NAMED_MAX: usize = 5;

/// The number of a value among those seen so far.
fn number<T: Ord>(seen: &mut BTreeMap<T, usize>, value: T) -> usize {
    let next = seen.len();
    *seen.entry(value).or_insert(next)
}

/// Divides the nodes of a new rollout into groups; `None` if it has no options.
///
/// With runbooks, each runbook and model has its own canaries. So do the running systems among
/// them if there is a health check, which no other node can pass for them.
#[must_use]
pub fn of(
    state: &State,
    spec: &RolloutSpec,
    options: &RolloutOptions,
    ids: &[NodeId],
) -> Option<Schedule> {
    if *options == RolloutOptions::default() {
        return None;
    }
    let mut canaries = BTreeMap::new();
    let mut known_values = BTreeMap::new();
    let mut groups = BTreeMap::new();
    let mut nodes = BTreeMap::new();
    let mut unread = BTreeSet::new();
    let baselines: Vec<_> = options.runbooks.iter().map(|it| Baseline::of(&it.steps)).collect();
    for node in ids.iter().filter_map(|id| state.node(*id)) {
        let runbook = options.runbook_of(node);
        if runbook.is_some_and(|it| baselines[it].is_met(state.firmware_values(node.id))) {
            unread.insert(node.id);
        }
        let is_running = node.deployment.is_some() && node.power.state != Some(PowerState::Off);
        let is_checked = spec.health_check.is_some() && is_running;
        let canary = number(&mut canaries, runbook.map(|it| (it, node.model(), is_checked)));
        let mut values = BTreeSet::new();
        for (index, limit) in options.key_limits.iter().enumerate() {
            let mut own = state.values_of(&limit.key, node);
            own.extend(own.is_empty().then_some(Cow::Borrowed("")));
            values.extend(own.into_iter().map(|it| (index, number(&mut known_values, it))));
        }
        let group = Group { runbook, canary, values: values.into_iter().collect() };
        nodes.insert(node.id, number(&mut groups, group));
    }
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by_key(|it| it.1);
    let groups = groups.into_iter().map(|it| it.0).collect();
    Some(Schedule { options: options.clone(), groups, nodes, unread })
}

/// The numbers that the three conditions compare.
#[derive(Default)]
struct Counts {
    /// By [`Group::canary`].
    succeeded: BTreeMap<usize, usize>,
    busy: BTreeMap<usize, usize>,
    /// The busy and failed nodes, by [`Group::values`].
    occupied: BTreeMap<(usize, usize), usize>,
}

fn count<K: Ord>(counts: &BTreeMap<K, usize>, key: &K) -> usize {
    counts.get(key).copied().unwrap_or_default()
}

impl Counts {
    fn of(rollout: &Rollout, turns: &Turns) -> Self {
        let failed: BTreeSet<_> = rollout.failures.iter().map(|it| it.node).collect();
        let mut counts = Self::default();
        for node in rollout.plan.nodes[..rollout.begun].iter().chain(&turns.waiting) {
            let Some(group) = turns.schedule.group_of(*node) else { continue };
            if rollout.in_flight.contains(node) || turns.waiting.contains(node) {
                *counts.busy.entry(group.canary).or_default() += 1;
            } else if !failed.contains(node) {
                *counts.succeeded.entry(group.canary).or_default() += 1;
                continue;
            } else if turns.dismissed.contains(node) {
                continue;
            }
            group.values.iter().for_each(|it| *counts.occupied.entry(*it).or_default() += 1);
        }
        counts
    }

    fn has_room(&self, rollout: &Rollout, options: &RolloutOptions, group: &Group) -> bool {
        let succeeded = count(&self.succeeded, &group.canary);
        let is_below_limit = |value: &(usize, usize)| {
            count(&self.occupied, value) < options.key_limits[value.0].max as usize
        };
        count(&self.busy, &group.canary) < width(rollout.spec.limits, succeeded)
            && group.values.iter().all(is_below_limit)
    }
}

/// The next action of a running rollout that has pending nodes.
pub(super) fn next_move(state: &State, rollout: &Rollout, turns: &Turns) -> Next {
    let Schedule { options, groups, nodes, .. } = &*turns.schedule;
    let limits = rollout.spec.limits;
    let counts = Counts::of(rollout, turns);
    let is_canary = |node| {
        let group = turns.schedule.group_of(node);
        group.is_some_and(|it| count(&counts.succeeded, &it.canary) < limits.canary as usize)
    };
    if let Some(reason) = reason_to_stop(state, rollout, is_canary) {
        return Next::Stop(reason);
    }
    let may_start = |node: NodeId| !options.waits_for_release || turns.released.contains(&node);
    if let Some(node) = turns.waiting.iter().find(|it| may_start(**it) && !state.is_held(**it)) {
        return Next::Begin(*node);
    }
    let busy = rollout.in_flight.len() + turns.waiting.len();
    if busy >= limits.max_in_flight as usize {
        return Next::Wait;
    }
    let has_room: Vec<_> = groups.iter().map(|it| counts.has_room(rollout, options, it)).collect();
    let pending = rollout.plan.nodes[rollout.begun..].iter().copied();
    let mut open = pending.filter(|it| {
        !turns.unread.contains(it) && has_room[nodes[it]] && !turns.waiting.contains(it)
    });
    match open.clone().find(|it| !state.is_held(*it)) {
        Some(node) if may_start(node) => Next::Begin(node),
        Some(node) => Next::AwaitRelease(node),
        None if busy == 0 && turns.unread.is_empty() && open.next().is_none() => {
            Next::Stop(blockade(state, rollout, turns))
        }
        None => Next::Wait,
    }
}

/// Names the failed nodes that hold the pending ones back. The text is stored format.
fn blockade(state: &State, rollout: &Rollout, turns: &Turns) -> String {
    let values = |node: NodeId| turns.schedule.group_of(node).into_iter().flat_map(|it| &it.values);
    let pending = &rollout.plan.nodes[rollout.begun..];
    let needed: BTreeSet<_> = pending.iter().flat_map(|it| values(*it)).collect();
    let failed = rollout.failures.iter().map(|it| it.node);
    let mut blocking = failed
        .filter(|node| {
            !turns.dismissed.contains(node) && values(*node).any(|it| needed.contains(it))
        })
        .map(|node| label_of(state, node));
    let mut names: Vec<_> = blocking.by_ref().take(NAMED_MAX).collect();
    names.extend(blocking.next().map(|_| "others".to_owned()));
    format!(
        "the pending nodes share a limit with failed ones: {}; once those are repaired, `rollout \
         skip` frees their places",
        names.join(", ")
    )
}
