//! The progress of steps.

use bessemer_domain::State;
use bessemer_domain::node::Node;
use bessemer_domain::plan::{PlanKind, Step, StepStatus};
use bessemer_domain::site::settings::RESERVED_SLOTS;
use bessemer_proto::v1;

/// Explains why a project's deployment may wait although the conductor has free slots.
pub(crate) fn tell_reserve(
    status: &mut v1::NodeStatus,
    state: &State,
    node: &Node,
    kind: PlanKind,
) {
    let applies = status.progress.as_ref().is_some_and(|it| it.turn.is_some())
        && [PlanKind::Deploy, PlanKind::Stage].contains(&kind)
        && !node.spec.tenant().is_empty();
    if let Some(wait) = status.waiting_on.as_mut().filter(|_| applies)
        && let Some(reserved @ 1..) = state.site().setting(RESERVED_SLOTS)
    {
        wait.what = format!("{}, and keeps {reserved} for other projects", wait.what);
    }
}

/// Once the agent reports on its wait for disks, the boot is no longer what takes time.
pub(crate) fn tell_booted(status: &mut v1::NodeStatus, step: &Step) {
    let progress = status.progress.as_ref().filter(|_| step.boots_agent());
    let progress = progress.filter(|it| !it.message.is_empty() && it.retried_error.is_empty());
    if let Some((wait, progress)) = status.waiting_on.as_mut().zip(progress) {
        wait.what = format!("the agent, which has booted ({})", progress.message);
    }
}

/// Adds the step's progress to its node's status.
pub(crate) fn tell(
    status: &mut v1::NodeStatus,
    kind: PlanKind,
    step: &StepStatus,
    progress: Option<v1::Progress>,
) {
    tell_retry(status, progress.as_ref());
    match step {
        StepStatus::Running { started_at, .. } => {
            // A deployment before this one may have had the same step a moment ago.
            status.progress = progress.filter(|progress| {
                let at = progress.at.as_ref().map(bessemer_wire::time::from_proto);
                let is_only_boot = progress.step.is_empty() && progress.retried_error.is_empty();
                progress.turn.is_none() && !is_only_boot && at.is_none_or(|at| at >= *started_at)
            });
        }
        StepStatus::Pending => {
            status.progress = progress.filter(|progress| progress.turn.is_some());
            let turn = status.progress.as_ref().and_then(|progress| progress.turn);
            if let (Some(turn), Some(waiting_on)) = (turn, &mut status.waiting_on) {
                waiting_on.what = format!(
                    "its turn, place {} of {} in line: conductor {} does {} {kind}s at once",
                    turn.position, turn.waiting, status.conductor, turn.at_once
                );
            }
        }
        StepStatus::Done { .. } | StepStatus::Failed { .. } => {}
    }
}

/// Adds the progress of a boot, and the error that is being retried, to what the node waits for.
pub(crate) fn tell_retry(status: &mut v1::NodeStatus, progress: Option<&v1::Progress>) {
    let (Some(progress), Some(waiting_on)) = (progress, &mut status.waiting_on) else { return };
    waiting_on.boot_progress.clone_from(&progress.boot);
    waiting_on.retried_error.clone_from(&progress.retried_error);
    if !progress.retried_error.is_empty() {
        waiting_on.what += &format!(" (retrying: {})", progress.retried_error);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boot_step_names_the_wait_of_its_agent() {
        let waits_for = |step: Step, message: &str| {
            let mut status = v1::NodeStatus::default();
            step.waits_for().clone_into(&mut status.waiting_on.get_or_insert_default().what);
            message.clone_into(&mut status.progress.get_or_insert_default().message);
            tell_booted(&mut status, &step);
            status.waiting_on.unwrap().what
        };
        let found = "1 of 2 disks found";
        assert_eq!(
            waits_for(Step::Deploy, found),
            format!("the agent, which has booted ({found})")
        );
        assert_eq!(waits_for(Step::Deploy, ""), Step::Deploy.waits_for());
        assert_eq!(waits_for(Step::WriteImage, found), Step::WriteImage.waits_for());
    }
}
