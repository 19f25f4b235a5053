//! Folds rollout events. Nothing is validated here.

use std::sync::Arc;

use crate::machine::{Event, EventRecord, State};
use crate::model::Timestamp;
use crate::model::ids::RolloutId;
use crate::model::rollout::{NotDeployed, Rollout, Standing};

impl State {
    pub(crate) fn fold_rollout(&mut self, id: RolloutId, record: &EventRecord) {
        if matches!(record.event, Event::RolloutForgotten {}) {
            self.rollouts.remove(&id);
            self.rollout_terms.remove(&id);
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
        if let Event::RolloutNodeEnded { node, .. } = record.event {
            self.indexes.rolling.remove(&(node, id));
        }
        if let Some(rollout) = self.rollouts.get_mut(&id) {
            fold_progress(rollout, &record.event, record.at);
            rollout.version = record.sequence;
            rollout.updated_at = record.at;
        }
    }
}

fn fold_progress(rollout: &mut Rollout, event: &Event, at: Timestamp) {
    if let Event::RolloutNodeBegun { node } = event {
        rollout.begun += 1;
        rollout.in_flight.insert(*node);
    }
    if let Event::RolloutNodeEnded { node, failure } = event {
        rollout.in_flight.remove(node);
        let failure = failure.clone().map(|reason| NotDeployed { node: *node, reason });
        rollout.failures.extend(failure);
    }
    if let Event::RolloutNodeSkipped { node, reason } = event {
        let plan = Arc::make_mut(&mut rollout.plan);
        plan.nodes.retain(|other| other != node);
        plan.skipped.push(NotDeployed { node: *node, reason: reason.clone() });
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
