//! A node's turn in a rollout of runbooks.
//!
//! - A deployed node gets a service. A free one gets a manual cleaning, and returns to its state.
//!   A machine that was off is powered off again.
//! - A node that cannot take the order when its turn comes is skipped. So is one without drift, but
//!   only by a reading that is newer than the rollout.
//! - The turn of a deployed node lasts until its system has booted or has passed the health check.
//! - A turn succeeds if its plan does, every update was read back, and no value differs.
//! - A turn without an image or a restart had nothing to change. It counts as skipped, because it
//!   proves nothing as a canary.
//!
//! The reasons are stored format.

use super::stored_text;
use crate::bmc::PowerState;
use crate::firmware::baseline::{Baseline, Drift};
use crate::machine::decide::decision::Decision;
use crate::machine::{Command, Event, State, Subject};
use crate::model::ids::{NodeId, PlanId, RolloutId};
use crate::model::json::JsonMap;
use crate::node::observation::NOT_VERIFIED;
use crate::node::{Node, Provision, ProvisionState, Trigger, Verb};
use crate::order::decide::{operation, provision};
use crate::order::{Action, Order};
use crate::plan::template::TemplateSpec;
use crate::plan::{Plan, PlannedStep, RequestedStep, Step, StepStatus};
use crate::rollout::{NO_DRIFT, Rollout, RolloutOptions, RolloutSpec};

/// The runbooks of a rollout, each parsed once for all nodes.
pub(crate) struct Runbooks<'a> {
    options: &'a RolloutOptions,
    baselines: Vec<Baseline>,
}

impl<'a> Runbooks<'a> {
    pub(crate) fn new(options: &'a RolloutOptions) -> Self {
        let baselines = options.runbooks.iter().map(|it| Baseline::of(&it.steps)).collect();
        Self { options, baselines }
    }

    /// The node's runbook, or the reason why it has none.
    pub(crate) fn of(&self, node: &Node) -> Result<(&'a TemplateSpec, &Baseline), String> {
        let index = self.options.runbook_of(node).ok_or_else(|| {
            let runbooks = self.options.runbooks.iter();
            let wanted = runbooks.map(|it| it.traits.first().unwrap_or(&it.name).as_str());
            format!("lacks the trait {}", Vec::from_iter(wanted).join(" or "))
        })?;
        Ok((&self.options.runbooks[index], &self.baselines[index]))
    }

    /// The reason to skip the node, if it has one now.
    pub(super) fn check(&self, state: &State, node: &Node) -> Result<(), String> {
        let (runbook, baseline) = self.of(node)?;
        if baseline.is_met(state.firmware_values(node.id)) {
            return Ok(());
        }
        verb_for(state, node, runbook, baseline).map(drop)
    }

    /// The number of the node's components that are known to need an image.
    pub(super) fn images_needed(&self, state: &State, node: &Node) -> usize {
        let values = state.firmware_values(node.id);
        self.of(node).map_or(0, |(_, baseline)| baseline.different_versions(values))
    }
}

/// Starts the node's turn, or skips it.
pub(super) fn begin(
    state: &State,
    rollout: &Rollout,
    id: NodeId,
    runbook: &TemplateSpec,
) -> Vec<(Subject, Event)> {
    let subject = Subject::Rollout(rollout.id);
    let origin = (rollout.deployment_of(id), rollout.id);
    let node = state.node(id).ok_or_else(|| "was deleted".to_owned());
    let baseline = Baseline::of(&runbook.steps);
    match node.and_then(|it| order(state, origin, it, (runbook, &baseline), &rollout.spec)) {
        Ok(events) => [vec![(subject, Event::RolloutNodeBegun { node: id })], events].concat(),
        Err(reason) => vec![(subject, Event::RolloutNodeSkipped { node: id, reason })],
    }
}

/// The order that the node can take now, or the reason to skip it.
fn verb_for(
    state: &State,
    node: &Node,
    runbook: &TemplateSpec,
    baseline: &Baseline,
) -> Result<Verb, String> {
    use ProvisionState::{Active, Available, Manageable, ServiceFailed};
    if baseline.is_met(state.firmware_values(node.id)) {
        return Err(NO_DRIFT.to_owned());
    }
    state.check_controlled(node).map_err(|it| stored_text(&it))?;
    let at = node.provision.state;
    let verb = if [Active, ServiceFailed].contains(&at) {
        Verb::Service
    } else if at == Available && node.allocation.is_some() {
        return Err("is allocated, and may be deployed at any moment".to_owned());
    } else if [Available, Manageable].contains(&at) {
        Verb::Clean
    } else {
        return Err(format!("is `{at}`"));
    };
    if node.maintenance.is_some() {
        return Err("is in maintenance".to_owned());
    }
    let enabled = |step: &RequestedStep| node.spec.check_enabled(step.by_interface().0);
    runbook.steps.iter().try_for_each(enabled).map_err(|it| stored_text(&it.into()))?;
    Ok(verb)
}

/// Ends a plan that leaves a real machine running with the wait for its system, unless a health
/// check takes the place of that.
pub(super) fn add_wait(spec: &RolloutSpec, node: &Node, plan: &mut Plan) {
    let is_settled = plan
        .steps
        .last()
        .is_some_and(|it| it.step.awaits_system() || matches!(it.step, Step::PowerOff(_)));
    if !is_settled && spec.health_check.is_none() && !node.spec.is_fake() {
        plan.steps.push(PlannedStep::new(Step::WaitForSystem));
    }
}

/// The events of the node's order, or the reason to skip it.
pub(crate) fn order(
    state: &State,
    (id, rollout): (PlanId, RolloutId),
    node: &Node,
    (runbook, baseline): (&TemplateSpec, &Baseline),
    spec: &RolloutSpec,
) -> Result<Vec<(Subject, Event)>, String> {
    let verb = verb_for(state, node, runbook, baseline)?;
    let mut steps = runbook.steps.clone();
    // The BMC's steps leave the machine on. Only an expected version shows that its firmware has
    // finished writing itself. A plan with an agent has its own last steps.
    let has_agent = steps.iter().any(|it| Step::asked_for(it.clone()).needs_agent());
    let was_off = node.power.state == Some(PowerState::Off) || node.machine.idle.is_some();
    let leaves_machine = |step: &RequestedStep| Step::asked_for(step.clone()).is_only_for_bmc();
    let powers_off = was_off
        && !steps.iter().all(leaves_machine)
        && baseline.has_all_versions()
        && !has_agent
        && !node.spec.disable_power_off;
    steps.extend(powers_off.then(|| RequestedStep {
        step: "power_off".to_owned(),
        args: JsonMap::new(),
        priority: 1,
        limit_seconds: None,
    }));
    let action = match verb == Verb::Service {
        true => Action::Service(steps),
        false => Action::Clean(steps.into_iter().map(Step::asked_for).collect()),
    };
    let order = Order::new(node.id, action);
    let command = Command::new(id, "", state.now(), order.clone().into());
    let events = match verb == Verb::Service {
        true => provision::decide(state, &command, node, &order.action),
        false => clean(state, &command, node, &order.action),
    };
    let mut events = events.map_err(|it| stored_text(&it))?;
    for (_, event) in events.iter_mut().filter(|_| verb == Verb::Service) {
        if let Event::PlanStarted { plan } = event {
            add_wait(spec, node, plan);
        }
    }
    operation::start_for_turn(state, &order, (id, rollout), &mut events);
    Ok(events)
}

/// A manual cleaning whose target is the state that the node has now.
fn clean(state: &State, command: &Command, node: &Node, action: &Action) -> Decision {
    let from = node.provision.state;
    let to = ProvisionState::Manageable;
    let managed =
        Node { provision: Provision { state: to, ..node.provision.clone() }, ..node.clone() };
    let mut events = provision::decide(state, command, &managed, action)?;
    if from != to {
        for (_, event) in &mut events {
            if let Event::ProvisionStateChanged { target, .. } = event {
                *target = Some(from);
            }
        }
        let trigger = Trigger::Verb(Verb::Manage);
        let manage = Event::ProvisionStateChanged { from, to, trigger, target: None };
        events.insert(0, (Subject::Node(node.id), manage));
    }
    Ok(events)
}

/// The end of the node's turn; `None` while its plan or its health check runs.
pub(super) fn end(
    state: &State,
    rollout: &Rollout,
    id: NodeId,
    runbook: &TemplateSpec,
) -> Option<Event> {
    let failed = |reason: String| Some(Event::RolloutNodeEnded { node: id, failure: Some(reason) });
    let Some(node) = state.node(id) else { return failed("was deleted".to_owned()) };
    let Some(plan) = node.plan.as_ref().filter(|it| it.id == rollout.deployment_of(id)) else {
        return failed("was taken: it was given something else to do".to_owned());
    };
    let at = node.provision.state;
    if at.is_transient() {
        return None;
    }
    if !plan.steps.iter().all(|it| matches!(it.status, StepStatus::Done { .. })) {
        return failed(node.last_error.clone().unwrap_or_else(|| format!("is `{at}`")));
    }
    let baseline = Baseline::of(&runbook.steps);
    let values = state.firmware_values(id);
    let drift = baseline.drift(values);
    if drift == Drift::Different {
        let differences = baseline.differences(values);
        let known = differences.iter().filter(|it| it.found.is_some() && it.wanted.is_some());
        let texts: Vec<_> = known.map(ToString::to_string).collect();
        return failed(format!("still differs: {}", texts.join("; ")));
    }
    if let Some(note) = unverified_update(state, id, plan).filter(|_| drift != Drift::Equal) {
        return failed(format!("the update is {note}"));
    }
    let updates = &state.parts(id).firmware;
    let has_worked = updates.has_restarted
        || updates.has_flashed
        || updates.has_changed_bmc
        || plan.uses_agent();
    if !baseline.is_empty() && !has_worked {
        return Some(Event::RolloutNodeSkipped { node: id, reason: NO_DRIFT.to_owned() });
    }
    let stays_off = plan.steps.last().is_some_and(|it| matches!(it.step, Step::PowerOff(_)));
    let has_system = at == ProvisionState::Active && !stays_off;
    let is_checked = rollout.spec.health_check.is_some() && has_system;
    (!is_checked).then_some(Event::RolloutNodeEnded { node: id, failure: None })
}

fn unverified_update<'a>(state: &'a State, node: NodeId, plan: &Plan) -> Option<&'a str> {
    let is_update =
        |index: usize| plan.steps.get(index).is_some_and(|it| it.step.interface() == "firmware");
    let mut notes = state.step_notes(node).iter().filter(|it| is_update(it.0));
    notes.find(|it| it.1.starts_with(NOT_VERIFIED)).map(|it| it.1.as_str())
}
