//! Folds rollout events. Nothing is validated here.

use std::sync::Arc;
use std::time::Duration;

use crate::machine::{Event, EventRecord, State};
use crate::model::Timestamp;
use crate::model::ids::RolloutId;
use crate::rollout::{NotDeployed, Rollout, Standing, Turns};

impl State {
    pub(crate) fn fold_rollout(&mut self, id: RolloutId, record: &EventRecord) {
        if matches!(record.event, Event::RolloutForgotten {}) {
            self.rollouts.remove(&id);
            self.forgotten_rollouts.insert(id, record.sequence);
            return;
        }
        if let Event::RolloutCreated { spec, plan } = &record.event {
            let (spec, plan) = ((**spec).clone().into_spec(), (**plan).clone());
            let rollout = Rollout::new(id, spec, plan, record.actor.clone(), record.at);
            self.indexes.pending.extend(rollout.plan.nodes.iter().map(|node| (*node, id)));
            self.rollouts.insert(id, rollout);
        }
        if let Event::RolloutNodeBegun { node } | Event::RolloutNodeSkipped { node, .. } =
            record.event
        {
            self.indexes.pending.remove(&node);
        }
        if matches!(&record.event, Event::RolloutStateChanged { standing } if standing.is_final()) {
            for node in self.rollouts.get(&id).iter().flat_map(|it| &it.plan.nodes[it.begun..]) {
                self.indexes.pending.remove(node);
            }
        }
        if let Event::RolloutNodeBegun { node } = record.event {
            self.indexes.rolling.insert((node, id));
        }
        if let Event::RolloutNodeEnded { node, .. } | Event::RolloutNodeSkipped { node, .. } =
            record.event
        {
            self.indexes.rolling.remove(&(node, id));
        }
        if let Some(rollout) = self.rollouts.get_mut(&id) {
            fold_request(rollout, &record.event);
            fold_progress(rollout, &record.event, record.at);
            rollout.turns.iter_mut().for_each(|turns| fold_turns(turns, &record.event, record.at));
            rollout.version = record.sequence;
            rollout.updated_at = record.at;
        }
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other events concern no turn")]
fn fold_turns(turns: &mut Turns, event: &Event, at: Timestamp) {
    match event {
        Event::RolloutNodeWaiting { node } => {
            turns.waiting.insert(*node);
            if let Some(seconds) = turns.schedule.options.release_within_seconds {
                turns.release_by.insert(*node, at + Duration::from_secs(seconds.into()));
            }
        }
        Event::RolloutNodeReleased { node } => {
            turns.released.insert(*node);
            turns.release_by.remove(node);
        }
        Event::RolloutNodeDismissed { node, .. } => drop(turns.dismissed.insert(*node)),
        Event::RolloutNodeBegun { node } | Event::RolloutNodeSkipped { node, .. } => {
            turns.waiting.remove(node);
            turns.release_by.remove(node);
            turns.unread.remove(node);
        }
        Event::RolloutNodeDrifted { node } => drop(turns.unread.remove(node)),
        Event::RolloutStateChanged { standing } if standing.is_final() => {
            turns.waiting.clear();
            turns.release_by.clear();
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
        if let Some(place) = plan.nodes.iter().position(|other| other == node) {
            plan.nodes.remove(place);
        }
        plan.skipped.push(NotDeployed { node: *node, reason: reason.clone() });
    }
    if let Event::RolloutStateChanged { standing } = event {
        if *standing == Standing::Running {
            rollout.pardoned = rollout.failures.len();
        }
        rollout.standing = standing.clone();
        rollout.since = at;
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "other events leave the request as it is")]
fn fold_request(rollout: &mut Rollout, event: &Event) {
    let spec = &mut rollout.spec;
    match event {
        Event::RolloutScheduled { schedule } => {
            rollout.turns = Some(Turns::new(Arc::clone(schedule)));
        }
        Event::RolloutTermsRecorded { terms } => (**terms).clone().apply_to(Arc::make_mut(spec)),
        Event::RolloutResealed { request } => {
            let spec = Arc::make_mut(spec);
            if let Some(order) = spec.order_mut() {
                order.spec.clone_from(&request.spec);
            }
            if let (Some(url), Some(sealed)) = (spec.health_url_mut(), &request.health_url) {
                url.clone_from(sealed);
            }
        }
        Event::RolloutDriveResealed { config_drive } => {
            if let Some(order) = Arc::make_mut(spec).order_mut() {
                order.spec.config_drive = Some((**config_drive).clone());
            }
        }
        _ => {}
    }
}
