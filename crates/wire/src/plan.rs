//! Plans of steps.

use bessemer_domain::Invalid;
use bessemer_domain::node::Node;
use bessemer_domain::plan::cleaning::CLEAR_TPM;
use bessemer_domain::plan::{PlannedStep, RequestedStep, Step, StepStatus, check_clean_steps};
use bessemer_proto::v1;

use crate::{step, time};

pub(crate) fn to_proto(node: &Node, notes: &[(usize, String)]) -> Option<v1::Plan> {
    let plan = node.plan.as_ref()?;
    let has_ended = node.current_step().is_none();
    let steps = plan.steps.iter().enumerate().map(|(index, planned)| {
        let mut step = step_to_proto(planned);
        // An abort ends the plan without an event for its step.
        if has_ended && step.state() == v1::StepState::Running {
            step.set_state(v1::StepState::Failed);
            "aborted".clone_into(&mut step.error);
        }
        step.notes.extend(notes.iter().filter(|it| it.0 == index).map(|it| it.1.clone()));
        let is_plugin = planned.step.requested().is_some() && planned.step.reads_back().is_none();
        if is_plugin && step.state() == v1::StepState::Done && step.notes.is_empty() {
            step.notes.push("not verified: only the plug-in's own result is known".to_owned());
        }
        step
    });
    Some(v1::Plan { id: plan.id.to_string(), kind: plan.kind.to_string(), steps: steps.collect() })
}

/// The limit on requested clean steps, which exceeds the number that exist.
const CLEAN_STEPS_MAX: usize = 32;

/// The requested clean steps.
///
/// # Errors
/// [`Invalid`] if one is unknown, or there are too many.
pub fn clean_steps_from_proto(request: &v1::CleanNodeRequest) -> Result<Vec<Step>, Invalid> {
    let count = request.clean_steps.len();
    if count > CLEAN_STEPS_MAX {
        let reason = format!("are more than {CLEAN_STEPS_MAX}");
        return Err(Invalid::new("clean_steps", &count.to_string(), reason));
    }
    let own = request.clean_steps.iter().map(|name| built_in(name));
    let mut steps = own.collect::<Result<Vec<_>, _>>()?;
    let plugin_steps = step::ordered_from_proto("plugin_steps", &request.plugin_steps)?;
    // Ironic's clients have one list for all steps.
    let is_built_in = |it: &RequestedStep| it.args.is_empty() && Step::clean_step(&it.step).is_ok();
    let others: Vec<_> = plugin_steps.iter().filter(|it| !is_built_in(it)).cloned().collect();
    check_clean_steps("plugin_steps", &others)?;
    steps.extend(clean_steps_of_runbook(plugin_steps));
    Ok(steps)
}

/// Converts a runbook's steps to clean steps.
#[must_use]
pub fn clean_steps_of_runbook(mut steps: Vec<RequestedStep>) -> Vec<Step> {
    steps.sort_by_key(|step| std::cmp::Reverse(step.priority));
    // `erase_devices` keeps its own priority, and must still precede a later deletion of volumes.
    let is_erasure = |it: &RequestedStep| Step::clean_step(&it.step) == Ok(Step::EraseDevices);
    let later = steps.iter_mut().skip_while(|it| !is_erasure(it));
    for step in later.skip_while(|it| !it.deletes_volumes()) {
        step.priority = step.priority.min(Step::EraseDevices.priority());
    }
    let own = |step: RequestedStep| {
        Step::clean_step(&step.step).unwrap_or_else(|_| Step::asked_for(step))
    };
    steps.into_iter().map(own).collect()
}

fn step_to_proto(planned: &PlannedStep) -> v1::Step {
    let mut step = v1::Step {
        interface: planned.step.interface().to_owned(),
        name: planned.step.name().to_owned(),
        priority: planned.priority(),
        ..v1::Step::default()
    };
    match &planned.status {
        StepStatus::Pending => step.set_state(v1::StepState::Pending),
        StepStatus::Running { attempt, started_at, until: _ } => {
            step.set_state(v1::StepState::Running);
            step.attempt = *attempt;
            step.started_at = Some(time::to_proto(*started_at));
        }
        StepStatus::Done { attempt, started_at, finished_at } => {
            step.set_state(v1::StepState::Done);
            step.attempt = *attempt;
            step.started_at = Some(time::to_proto(*started_at));
            step.finished_at = Some(time::to_proto(*finished_at));
        }
        StepStatus::Failed { attempt, started_at, finished_at, error } => {
            step.set_state(v1::StepState::Failed);
            step.attempt = *attempt;
            step.started_at = Some(time::to_proto(*started_at));
            step.finished_at = Some(time::to_proto(*finished_at));
            step.error.clone_from(error);
        }
    }
    step
}

fn built_in(name: &str) -> Result<Step, Invalid> {
    if name.strip_prefix("deploy.").unwrap_or(name) != CLEAR_TPM {
        return Step::clean_step(name)
            .map_err(|it| Invalid { reason: format!("{}, {CLEAR_TPM}", it.reason), ..it });
    }
    // After the erase steps.
    let priority = 5;
    Ok(Step::asked_for(RequestedStep {
        step: CLEAR_TPM.to_owned(),
        args: Default::default(),
        priority,
        limit_seconds: None,
    }))
}
