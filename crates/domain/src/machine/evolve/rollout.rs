//! Folds rollout events. Nothing is validated here.

use std::sync::Arc;

use crate::machine::{Event, EventRecord, State};
use crate::model::Timestamp;
use crate::model::ids::RolloutId;
use crate::model::rollout::{NotDeployed, Rollout, Standing, Turns};

impl State {
    pub(crate) fn fold_rollout(&mut self, id: RolloutId, record: &EventRecord) {
        if matches!(record.event, Event::RolloutForgotten {}) {
            self.rollouts.remove(&id);
            self.rollout_terms.remove(&id);
            self.rollout_turns.remove(&id);
            self.forgotten_rollouts.insert(id, record.sequence);
            return;
        }
        if let Event::RolloutTermsRecorded { terms } = &record.event {
            self.rollout_terms.insert(id, (**terms).clone());
        }
        if let Event::RolloutCreated { spec, plan } = &record.event {
            let (spec, plan) = ((**spec).clone(), (**plan).clone());
            let rollout = Rollout::new(id, spec, plan, record.actor.clone(), record.at);
            self.rollouts.insert(id, rollout);
        }
        if let Event::RolloutNodeBegun { node } = record.event {
            self.indexes.rolling.insert((node, id));
        }
        if let Event::RolloutNodeEnded { node, .. } | Event::RolloutNodeSkipped { node, .. } =
            record.event
        {
            self.indexes.rolling.remove(&(node, id));
        }
        if let Event::RolloutScheduled { schedule } = &record.event {
            self.rollout_turns.insert(id, Turns::new(Arc::clone(schedule)));
        }
        if let Some(turns) = self.rollout_turns.get_mut(&id) {
            fold_turns(turns, &record.event);
        }
        if let Some(rollout) = self.rollouts.get_mut(&id) {
            fold_progress(rollout, &record.event, record.at);
            rollout.version = record.sequence;
            rollout.updated_at = record.at;
        }
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other events concern no turn")]
fn fold_turns(turns: &mut Turns, event: &Event) {
    match event {
        Event::RolloutNodeWaiting { node } => drop(turns.waiting.insert(*node)),
        Event::RolloutNodeReleased { node } => drop(turns.released.insert(*node)),
        Event::RolloutNodeDismissed { node, .. } => drop(turns.dismissed.insert(*node)),
        Event::RolloutNodeBegun { node } | Event::RolloutNodeSkipped { node, .. } => {
            turns.waiting.remove(node);
            turns.unread.remove(node);
        }
        Event::RolloutNodeDrifted { node } => drop(turns.unread.remove(node)),
        Event::RolloutStateChanged { standing } if standing.is_final() => {
            turns.waiting.clear();
            turns.unread.clear();
        }
        _ => {}
    }
}

fn fold_progress(rollout: &mut Rollout, event: &Event, at: Timestamp) {
    if let Event::RolloutNodeBegun { node } = event {
        // With a schedule, a node can start before others that are held back.
        let passed = rollout.plan.nodes[rollout.begun..].iter().position(|it| it == node);
        if let Some(passed @ 1..) = passed {
            Arc::make_mut(&mut rollout.plan).nodes[rollout.begun..][..=passed].rotate_right(1);
        }
        rollout.begun += 1;
        rollout.in_flight.insert(*node);
    }
    if let Event::RolloutNodeEnded { node, failure } = event {
        rollout.in_flight.remove(node);
        let failure = failure.clone().map(|reason| NotDeployed { node: *node, reason });
        rollout.failures.extend(failure);
    }
    if let Event::RolloutNodeSkipped { node, reason } = event {
        rollout.begun -= usize::from(rollout.in_flight.remove(node).is_some());
        let plan = Arc::make_mut(&mut rollout.plan);
        plan.nodes.retain(|other| other != node);
        plan.skipped.push(NotDeployed { node: *node, reason: reason.clone() });
    }
    if let Event::RolloutResealed { request } = event {
        let spec = Arc::make_mut(&mut rollout.spec);
        spec.deployment.clone_from(&request.spec);
        if let Some((url, sealed)) = spec.health_url_mut().zip(request.health_url.as_ref()) {
            url.clone_from(sealed);
        }
    }
    if let Event::RolloutDriveResealed { config_drive } = event {
        Arc::make_mut(&mut rollout.spec).deployment.config_drive = Some((**config_drive).clone());
    }
    if let Event::RolloutStateChanged { standing } = event {
        if *standing == Standing::Running {
            rollout.pardoned = rollout.failures.len();
        }
        rollout.standing = standing.clone();
        rollout.since = at;
    }
}
