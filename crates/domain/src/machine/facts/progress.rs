//! The progress of a node's running step.

use serde::{Deserialize, Serialize};

use crate::machine::{Event, State};
use crate::model::FeatureLevel;
use crate::model::ids::NodeId;
use crate::model::progress::Checkpoint;

/// Kept beside the node, whose public fields cannot grow without breaking struct literals.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StepProgress {
    Running(Vec<Checkpoint>),
    /// With the name of the reason.
    Failed(String),
}

impl State {
    /// The checkpoints of the node's running step, the latest last. `None` if the step started
    /// below feature level 6, so that its progress is unknown.
    #[must_use]
    pub fn checkpoints(&self, node: NodeId) -> Option<&[Checkpoint]> {
        let Some(StepProgress::Running(checkpoints)) = self.step_progress.get(&node) else {
            return None;
        };
        Some(checkpoints)
    }

    /// The name of the [`Reason`](crate::model::Reason) for which the node's last plan failed. `None` if
    /// it did not, or failed below feature level 6.
    #[must_use]
    pub fn failure_reason(&self, node: NodeId) -> Option<&str> {
        let Some(StepProgress::Failed(reason)) = self.step_progress.get(&node) else { return None };
        Some(reason)
    }

    pub(crate) fn fold_step_progress(&mut self, node: NodeId, event: &Event) {
        if self.feature_level < FeatureLevel::RECORDS_PROGRESS {
            return;
        }
        if let Event::StepStarted { attempt: 1, .. } = event {
            self.step_progress.insert(node, StepProgress::Running(Vec::new()));
        } else if let Event::CheckpointReached { checkpoint } = event
            && let Some(StepProgress::Running(checkpoints)) = self.step_progress.get_mut(&node)
        {
            checkpoints.retain(|earlier| earlier.name != checkpoint.name);
            checkpoints.push(checkpoint.clone());
        } else if let Event::StepFailed { reason, .. } = event {
            self.step_progress.insert(node, StepProgress::Failed(reason.clone()));
        } else if matches!(
            event,
            Event::StepCompleted { .. }
                | Event::PlanStarted { .. }
                | Event::PlanAborted { .. }
                | Event::NodeDeleted {}
                | Event::DeploymentReverted {}
        ) {
            self.step_progress.remove(&node);
        }
    }
}
