//! An agent runs one task at a time. It never starts a task that it has finished, or whose step has
//! ended in the ledger.
//!
//! Steps that are not idempotent, such as firmware updates, depend on this. An interrupted step is
//! restarted with `resume` set.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_domain::model::ids::{NodeId, PlanId};
use bessemer_domain::process::task::task_id;
use bessemer_domain::{Event, SealedEvent, Subject};

use super::{Verdict, Violation};

const NAME: &str = "steps_once";

#[derive(Debug, Default)]
pub(crate) struct StepsOnce {
    /// The running task of each node's agent.
    running: BTreeMap<NodeId, String>,
    /// The tasks that each node's current agent process has finished.
    answered: BTreeMap<NodeId, BTreeSet<String>>,
    /// The last plan of each node.
    plans: BTreeMap<NodeId, PlanId>,
    /// Tasks of steps that have ended.
    over: BTreeSet<String>,
}

impl StepsOnce {
    pub(crate) fn agent_started(&mut self, node: NodeId) {
        self.running.remove(&node);
        self.answered.remove(&node);
    }

    pub(crate) fn begun(&mut self, node: NodeId, task: &str) -> Verdict {
        let broken = |what: String| Err(Violation::new(NAME, format!("node {node}: {what}")));
        if self.over.contains(task) {
            return broken(format!("task {task} started after its step ended"));
        }
        if self.answered.get(&node).is_some_and(|answered| answered.contains(task)) {
            return broken(format!("task {task} started on an agent that had finished it"));
        }
        match self.running.insert(node, task.to_owned()) {
            Some(other) => broken(format!("task {task} started while {other} was running")),
            None => Ok(()),
        }
    }

    pub(crate) fn ended(&mut self, node: NodeId, task: &str, is_final: bool) {
        self.running.remove(&node);
        if is_final {
            self.answered.entry(node).or_default().insert(task.to_owned());
        }
    }

    /// Records the ends of steps.
    pub(crate) fn happened(&mut self, event: &SealedEvent) {
        let Subject::Node(node) = &event.record.subject else { return };
        match (&event.record.event, self.plans.get(node)) {
            (Event::PlanStarted { plan }, _) => _ = self.plans.insert(*node, plan.id),
            (Event::StepCompleted { index, .. } | Event::StepFailed { index, .. }, Some(plan)) => {
                self.over.insert(task_id(*plan, *index));
            }
            _ => {}
        }
    }
}
