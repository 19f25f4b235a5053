//! The node's faults and errors. Writes `maintenance`, `fault` and `last_error`.

use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::node::{Fault, Maintenance, Node, ProvisionState, Trigger, Verb};
use crate::plan::{Plan, PlanKind};

#[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
pub(crate) fn fold(node: &mut Node, change: &NodeChange<'_>) {
    if change.power_state().is_some()
        && matches!(node.fault, Some(Fault::Power | Fault::RescueAbort))
    {
        end_fault(node);
    }
    match change.event() {
        Event::MaintenanceSet { reason, fault } => {
            if fault.is_some() {
                node.fault = *fault;
                node.last_error = Some(reason.clone());
            }
            // A new reason continues the maintenance.
            let since = node.maintenance.as_ref().map_or_else(|| change.at(), |it| it.since);
            node.maintenance = Some(Maintenance { reason: reason.clone(), since, fault: *fault });
        }
        Event::MaintenanceCleared { .. } => {
            let ended = node.maintenance.take();
            if ended.is_some_and(|it| it.fault.is_some()) {
                end_fault(node);
            }
        }
        Event::ProvisionStateChanged { trigger, .. } => {
            let has_erased_nothing =
                *trigger == Trigger::Manage && node.fault == Some(Fault::Clean);
            if *trigger == Trigger::Verb(Verb::Manage) || has_erased_nothing {
                node.fault = None;
            }
        }
        Event::PlanStarted { .. } => {
            node.last_error = None;
            node.fault = None;
        }
        Event::PlanAborted { message } => node.last_error = Some(message.clone()),
        Event::StepFailed { message, .. } => {
            node.last_error = Some(message.clone());
            node.fault = node.plan.as_ref().and_then(|plan| fault_of(plan.kind));
        }
        Event::PowerFailed { message } => fold_power_failure(node, message),
        Event::DeploymentReverted {} => node.last_error = None,
        _ => {}
    }
}

/// A failed power-off after a failed plan is not the plan's cause, so the error keeps both.
fn fold_power_failure(node: &mut Node, message: &str) {
    let shown = node.last_error.as_deref().unwrap_or_default();
    let cause = node.plan.as_ref().and_then(Plan::error).filter(|cause| shown.starts_with(cause));
    node.last_error =
        Some(cause.map_or_else(|| message.to_owned(), |cause| format!("{cause}; then: {message}")));
    let is_rescue = node.provision.state == ProvisionState::RescueFailed;
    node.fault = Some(if is_rescue { Fault::RescueAbort } else { Fault::Power });
}

/// Shows the error of the last plan again, and its fault unless the node has left its failed state.
fn end_fault(node: &mut Node) {
    let failed = node.plan.as_ref().and_then(|plan| Some((plan.kind, plan.error()?)));
    let is_failed =
        matches!(node.provision.state, ProvisionState::CleanFailed | ProvisionState::ServiceFailed);
    node.fault = failed.filter(|_| is_failed).and_then(|(kind, _)| fault_of(kind));
    node.last_error = failed.map(|(_, error)| error.to_owned());
}

/// The fault that a failed plan of this kind leaves.
const fn fault_of(kind: PlanKind) -> Option<Fault> {
    match kind {
        PlanKind::Clean | PlanKind::ManualClean => Some(Fault::Clean),
        PlanKind::Service | PlanKind::AbortService => Some(Fault::Service),
        PlanKind::Verify
        | PlanKind::Deploy
        | PlanKind::Undeploy
        | PlanKind::Inspect
        | PlanKind::Adopt
        | PlanKind::Rescue
        | PlanKind::Stage
        | PlanKind::Unrescue => None,
    }
}
