//! Moves the recorded times back that later decisions compare with the ledger's time. Times that
//! are only shown, and those that identify a request, stay as they are.

use crate::agent::IdleAgent;
use crate::machine::State;
use crate::model::Timestamp;
use crate::node::Node;
use crate::plan::StepStatus;

impl State {
    pub(super) fn set_time_back(&mut self, to: Timestamp) {
        self.now = to;
        self.outcomes.set_time_back(to);
        // A limit in the future would refuse every retry.
        self.outcomes_forgotten_upto = self.outcomes_forgotten_upto.min(Some(to));
        for id in self.conductors.keys().cloned().collect::<Vec<_>>() {
            self.conductors[&id].since = self.conductors[&id].since.min(to);
        }
        for id in &self.indexes.expiring_allocations {
            if let Some(expiry) = &mut self.allocations[id].expiry {
                expiry.at = expiry.at.min(to + expiry.ttl());
            }
        }
        for id in self.rollouts.keys().copied().collect::<Vec<_>>() {
            self.rollouts[&id].created_at = self.rollouts[&id].created_at.min(to);
        }
    }
}

/// A wait that began in the future begins now, with its whole time.
pub(super) fn correct_node(node: &mut Node, now: Timestamp) {
    for planned in node.plan.iter_mut().flat_map(|plan| &mut plan.steps) {
        if let StepStatus::Running { started_at, until, .. } = &mut planned.status {
            *until = *until - started_at.since(now);
            *started_at = now.min(*started_at);
        }
    }
    if let Some(idle) = node.machine.idle.as_mut().filter(|it| it.until != IdleAgent::NO_TIMEOUT) {
        idle.until = idle.until - node.provision.since.since(now);
    }
    let times = [
        Some(&mut node.provision.since),
        node.maintenance.as_mut().map(|it| &mut it.since),
        node.agent.as_mut().map(|it| &mut it.at),
        node.deployment.as_mut().map(|it| &mut it.requested_at),
    ];
    times.into_iter().flatten().for_each(|time| *time = now.min(*time));
}
