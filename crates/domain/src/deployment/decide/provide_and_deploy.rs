//! Cleaning that leads into a deployment.
//!
//! The node holds the deployment while it is cleaned, and the cleaning plan starts with the steps
//! that check the deployment's sources. The node passes `available` within one command, so no
//! allocation can take it.

use crate::deployment::DeploymentSpec;
use crate::machine::{Command, Event, State};
use crate::model::RequestError;
use crate::model::ids::PlanId;
use crate::node::{Node, ProvisionState, Verb};
use crate::order::decide::provision::{self, deployment_started};
use crate::plan::{Plan, PlannedStep, Step, StepStatus};

fn checks_source(planned: &PlannedStep) -> bool {
    matches!(planned.step, Step::PrepareImage | Step::PinContainer | Step::PrepareKickstart)
}

/// `provided` are the events of the cleaning alone.
pub(crate) fn request(
    state: &State,
    command: &Command,
    node: &Node,
    spec: &DeploymentSpec,
    provided: Vec<Event>,
) -> Result<Vec<Event>, RequestError> {
    let mut events = vec![provision::checked_request(state, command.id, node, Verb::Deploy, spec)?];
    events.extend(provided);
    let deploy = state.deploy_plan(command.id, node, spec);
    if let [.., Event::ProvisionStateChanged { target, .. }, Event::PlanStarted { plan }] =
        events.as_mut_slice()
    {
        *target = Some(ProvisionState::Active);
        plan.steps.splice(0..0, deploy.steps.into_iter().filter(checks_source));
    } else {
        events.extend(deployment_started(node, ProvisionState::Available, Verb::Deploy, deploy));
    }
    Ok(events)
}

/// The events that follow the end of cleaning.
pub(crate) fn cleaned(state: &State, node: &Node, id: PlanId) -> Vec<Event> {
    let Some(deployment) = node.pending_deployment() else { return Vec::new() };
    if node.spec.retired.is_some() {
        let message = "the node was retired while it was cleaned, and is not deployed".to_owned();
        return vec![Event::PlanAborted { message }, Event::DeploymentCleared {}];
    }
    let mut plan = state.deploy_plan(id, node, &deployment.spec);
    // The kickstart is prepared again, with a disk from the cleaning's survey.
    plan.steps.retain(|it| !checks_source(it) || it.step == Step::PrepareKickstart);
    deployment_started(node, ProvisionState::Available, Verb::Deploy, plan)
}

/// Whether a cleaning plan has started to erase.
pub(crate) fn has_erased(plan: &Plan) -> bool {
    let mut started = plan.steps.iter().filter(|planned| planned.status != StepStatus::Pending);
    started.any(|it| !checks_source(it) && !it.step.boots_agent() && it.step.network().is_none())
}
