//! A rollout stays within its limits, starts no machine twice or without its release, and either
//! ends or reports what it waits for.
//!
//! An unbounded rollout of a bad image breaks the whole fleet, and a stuck one leaves it partly
//! updated.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_domain::model::ids::{NodeId, PlanId, RolloutId};
use bessemer_domain::rollout::{self, Rollout, RolloutOptions, Standing};
use bessemer_domain::{Event, SealedEvent, State, Subject};

use super::{Verdict, Violation};

const NAME: &str = "rollouts_in_bounds";

#[derive(Debug, Default)]
pub(crate) struct RolloutsInBounds {
    /// The ids of all deployments requested so far.
    deployments: BTreeSet<PlanId>,
    rollouts: BTreeMap<RolloutId, Progress>,
}

/// A rollout's nodes as its events show them, apart from the core's own record.
#[derive(Debug, Default)]
struct Progress {
    options: RolloutOptions,
    /// Waiting for their release, or in flight.
    busy: BTreeSet<NodeId>,
    begun: BTreeSet<NodeId>,
    released: BTreeSet<NodeId>,
    succeeded: BTreeSet<NodeId>,
    /// Without those that were dismissed.
    failed: BTreeSet<NodeId>,
}

impl RolloutsInBounds {
    /// Checks an event. `state` is the state after its command.
    pub(crate) fn happened(&mut self, state: &State, event: &SealedEvent) -> Verdict {
        if let Event::DeploymentRequested { deployment } = &event.record.event
            && !self.deployments.insert(deployment.id)
        {
            let what = format!("{} gets deployment {} again", event.record.subject, deployment.id);
            return Err(Violation::new(NAME, what));
        }
        if let Subject::Rollout(id) = event.record.subject
            && let Some(rollout) = state.rollout(id)
        {
            let progress = self.rollouts.entry(id).or_default();
            let problem =
                progress.fold(&event.record.event).or_else(|| progress.excess(state, rollout));
            problem.map_or(Ok(()), |what| broken(rollout, what))?;
        }
        state.rollouts().try_for_each(|rollout| makes_progress(state, rollout))
    }
}

impl Progress {
    fn fold(&mut self, event: &Event) -> Option<&'static str> {
        match event {
            Event::RolloutScheduled { schedule } => self.options = schedule.options.clone(),
            Event::RolloutNodeWaiting { node } => drop(self.busy.insert(*node)),
            Event::RolloutNodeReleased { node } => drop(self.released.insert(*node)),
            Event::RolloutNodeBegun { node } => {
                self.busy.insert(*node);
                return (!self.begun.insert(*node)).then_some("a node starts twice");
            }
            Event::RolloutNodeEnded { node, failure } => {
                self.busy.remove(node);
                if failure.is_some() { &mut self.failed } else { &mut self.succeeded }
                    .insert(*node);
            }
            Event::RolloutNodeSkipped { node, .. } => drop(self.busy.remove(node)),
            Event::RolloutNodeDismissed { node, .. } => drop(self.failed.remove(node)),
            _ => {}
        }
        None
    }

    /// The simulated nodes keep their racks and traits, and each trait has its own runbook.
    fn excess(&self, state: &State, rollout: &Rollout) -> Option<&'static str> {
        let limits = rollout.spec.limits;
        let spec = |node: &NodeId| state.node(*node).map(|it| &it.spec);
        let kind = |node: &NodeId| {
            spec(node).map(|it| &it.traits).filter(|_| !self.options.runbooks.is_empty())
        };
        let rack = |node: &NodeId| spec(node).and_then(|it| it.extra.get("rack"));
        if self.busy.len() > limits.max_in_flight as usize {
            return Some("exceeds max_in_flight");
        }
        // A node that cannot take its order fails in the same command, untouched.
        let is_early = |it: &NodeId| self.begun.contains(it) && !self.released.contains(it);
        if self.options.waits_for_release && rollout.in_flight.iter().any(is_early) {
            return Some("a node runs without its release");
        }
        // Deployed and free nodes have separate canaries if there is a health check.
        let is_split = rollout.spec.runs_runbooks() && rollout.spec.health_check.is_some();
        let canary = limits.canary as usize * if is_split { 2 } else { 1 };
        self.busy.iter().find_map(|node| {
            let alike = |all: &BTreeSet<_>| all.iter().filter(|it| kind(it) == kind(node)).count();
            let succeeded = alike(&self.succeeded);
            if succeeded < limits.canary as usize && alike(&self.busy) + succeeded > canary {
                return Some("other nodes started before the canary succeeded");
            }
            let down = self.busy.union(&self.failed).filter(|it| rack(it) == rack(node)).count();
            let is_over = self.options.key_limits.iter().any(|it| down > it.max as usize);
            is_over.then_some("exceeds the limit for a rack")
        })
    }
}

fn broken(rollout: &Rollout, what: &str) -> Verdict {
    let in_flight = rollout.in_flight.len();
    let what = format!(
        "rollout {}, {:?}, with {in_flight} in flight: {what}",
        rollout.id, rollout.standing
    );
    Err(Violation::new(NAME, what))
}

fn makes_progress(state: &State, rollout: &Rollout) -> Verdict {
    let turns = rollout.turns.as_ref();
    let awaits_release =
        turns.is_some_and(|it| it.waiting.iter().any(|node| it.awaits_release(*node)));
    if rollout.standing == Standing::Running && rollout.in_flight.is_empty() && !awaits_release {
        return broken(rollout, "cannot make progress");
    }
    let is_over = rollout.standing.is_final() && rollout.in_flight.is_empty();
    let waits = rollout::queries::waiting_on(state, rollout).filter(|waits| !waits.what.is_empty());
    if waits.is_none() && !is_over {
        return broken(rollout, "does not report what it waits for");
    }
    Ok(())
}
