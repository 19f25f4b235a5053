//! The work on the node. Writes `provision`, `claim`, `plan` and `rescue_password_hash`.

use serde::{Deserialize, Serialize};

use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::model::Timestamp;
use crate::model::json::is_default;
use crate::node::{Claim, Node, Provision};
use crate::plan::progress::Checkpoint;
use crate::plan::{Plan, PlanKind, Step, StepResult, StepStatus};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Work {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) progress: Option<StepProgress>,
    /// The notes of the last plan's steps, each with the step's index.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) step_notes: Vec<(usize, String)>,
    /// The end of the last inspection, if it succeeded and another plan has replaced it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) inspected_at: Option<Timestamp>,
}

/// The last step's checkpoints or failure reason. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum StepProgress {
    Running(Vec<Checkpoint>),
    /// Holds the name of the failure reason.
    Failed(String),
}

impl Work {
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    pub(crate) fn fold(&mut self, node: &mut Node, change: &NodeChange<'_>) {
        let at = change.at();
        match change.event() {
            Event::ProvisionStateChanged { to, target, .. } => {
                node.provision = Provision { state: *to, since: at, target: *target };
            }
            Event::NodeClaimed { conductor, incarnation, epoch } => {
                node.claim = Some(Claim {
                    conductor: conductor.clone(),
                    incarnation: *incarnation,
                    epoch: *epoch,
                    at,
                    released: false,
                });
            }
            Event::NodeReleased { epoch } => {
                if let Some(claim) = &mut node.claim {
                    claim.epoch = *epoch;
                    claim.released = true;
                }
            }
            Event::RescueRequested { password_hash } => {
                node.rescue_password_hash = Some(password_hash.clone());
            }
            Event::PlanStarted { plan } => {
                self.keep_inspection_time(node, plan);
                self.replace_plan(node, Some(Plan::clone(plan)));
            }
            Event::DeploymentReverted {} => self.replace_plan(node, None),
            Event::PlanExtended { steps } => node.plan.iter_mut().for_each(|it| it.extend(steps)),
            Event::PlanAborted { .. } => {
                self.progress = None;
                node.rescue_password_hash = None;
            }
            Event::MaintenanceCleared { until: Some(new) }
            | Event::StepExtended { until: new, .. } => {
                for planned in node.plan.iter_mut().flat_map(|plan| &mut plan.steps) {
                    if let StepStatus::Running { until, .. } = &mut planned.status {
                        *until = *new;
                    }
                }
            }
            _ => self.fold_step(node, change),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    fn fold_step(&mut self, node: &mut Node, change: &NodeChange<'_>) {
        let at = change.at();
        match change.event() {
            Event::StepStarted { index, attempt, until, .. } => {
                if *attempt == 1 {
                    self.progress = Some(StepProgress::Running(Vec::new()));
                }
                set_status(node, *index, at, |_, started_at| StepStatus::Running {
                    attempt: *attempt,
                    started_at,
                    until: *until,
                });
            }
            Event::CheckpointReached { checkpoint } => {
                if let Some(StepProgress::Running(checkpoints)) = &mut self.progress {
                    checkpoints.retain(|earlier| earlier.name != checkpoint.name);
                    checkpoints.push(checkpoint.clone());
                }
            }
            Event::StepNoted { index, note } => self.step_notes.push((*index, note.clone())),
            Event::StepCompleted { index, .. } => {
                self.progress = None;
                let keeps_agent = matches!(change.result(), Some(StepResult::AgentKept { .. }));
                if change.step(node) == Some(&Step::Rescue) && !keeps_agent {
                    node.rescue_password_hash = None;
                }
                set_status(node, *index, at, |attempt, started_at| StepStatus::Done {
                    attempt,
                    started_at,
                    finished_at: at,
                });
            }
            Event::StepFailed { index, reason, message, .. } => {
                self.progress = Some(StepProgress::Failed(reason.clone()));
                node.rescue_password_hash = None;
                set_status(node, *index, at, |attempt, started_at| StepStatus::Failed {
                    attempt,
                    started_at,
                    finished_at: at,
                    error: message.clone(),
                });
            }
            _ => {}
        }
    }

    fn replace_plan(&mut self, node: &mut Node, plan: Option<Plan>) {
        node.plan = plan;
        self.progress = None;
        self.step_notes.clear();
    }

    fn keep_inspection_time(&mut self, node: &Node, next: &Plan) {
        if next.kind == PlanKind::Inspect {
            self.inspected_at = None;
        } else if let Some(last) = node.plan.as_ref().filter(|it| it.kind == PlanKind::Inspect)
            && let Some(StepStatus::Done { finished_at, .. }) =
                last.steps.last().map(|it| &it.status)
        {
            self.inspected_at = Some(*finished_at);
        }
    }
}

/// `status` gets the number of attempts so far, and the time of the first. A step may end without
/// a report of its start.
fn set_status(
    node: &mut Node,
    index: usize,
    at: Timestamp,
    status: impl FnOnce(u32, Timestamp) -> StepStatus,
) {
    let Some(planned) = node.plan.as_mut().and_then(|plan| plan.steps.get_mut(index)) else {
        return;
    };
    planned.status = match planned.status {
        StepStatus::Running { attempt, started_at, .. }
        | StepStatus::Done { attempt, started_at, .. }
        | StepStatus::Failed { attempt, started_at, .. } => status(attempt, started_at),
        StepStatus::Pending => status(0, at),
    };
}
