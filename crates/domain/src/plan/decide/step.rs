//! Advances plans from conductors' step reports.

use std::sync::Arc;

use crate::allocation::decide::released;
use crate::bmc::PowerState;
use crate::deployment::decide::provide_and_deploy;
use crate::disk::Volumes;
use crate::disk::selection::selected;
use crate::firmware::Firmware;
use crate::identity::rules::{check_bmc_for, needs_holder};
use crate::inspection::{Disk, Inventory};
use crate::machine::decide::decision::Decision;
use crate::machine::{Command, Event, State, Subject};
use crate::model::ids::PlanId;
use crate::model::json::JsonMap;
use crate::model::{ErrorKind, Problem, Reason, RequestError};
use crate::node::observation::{NO_BOOT_REPORT, NOT_VERIFIED};
use crate::node::{FieldChange, Node, NodeSpec, ProvisionState, Trigger, Verb};
use crate::order::decide::provision::power_off;
use crate::order::rules::previewed_work;
use crate::plan::progress::Checkpoint;
use crate::plan::rules::is_cleaned;
use crate::plan::{
    Plan, PlanKind, PlannedStep, RequestedStep, Step, StepReport, StepResult, StepStatus,
    check_agent_steps, check_template_steps,
};
use crate::{fitness, network};

pub(crate) fn report(
    state: &State,
    command: &Command,
    node: &Node,
    plan_id: PlanId,
    index: usize,
    report: &StepReport,
) -> Decision {
    let current = node.current_step().filter(|(plan, at, _)| plan.id == plan_id && *at == index);
    let Some((plan, _, step)) = current else {
        return Err(ErrorKind::StepNotInProgress { plan: plan_id, index }.into());
    };
    let reported = CurrentStep { node, plan, index, step, site: state };
    let events = match report {
        StepReport::Started => reported.started(state, command),
        StepReport::Completed(result) => match reported.refusal(state, result) {
            Some((reason, message)) => reported.failed(state, reason, &message),
            None => reported
                .other_disks(result)
                .or_else(|| reported.other_cables(result))
                .unwrap_or_else(|| reported.completed(command, result)),
        },
        StepReport::Failed { message, .. } if reported.is_wait_of_canary() => {
            let note = format!("{NO_BOOT_REPORT}{message}");
            let noted = Event::StepNoted { index, note };
            [vec![noted], reported.completed(command, &StepResult::Done)].concat()
        }
        StepReport::Failed { reason, message } => reported.failed(state, reason, message),
    };
    let ends_allocation = node.pending_deployment().is_none()
        && events.iter().any(|event| matches!(event, Event::DeploymentCleared {}));
    let mut all: Vec<_> = events.into_iter().map(|it| (Subject::Node(node.id), it)).collect();
    if ends_allocation {
        all.extend(released(node));
    }
    if let StepReport::Completed(result) = report
        && let StepResult::Inspected(inspected) = &**result
    {
        all.extend(crate::inspection::decide::ports::record(state, node, inspected));
    }
    Ok(all)
}

pub(crate) fn record_checkpoint(
    node: &Node,
    plan: PlanId,
    index: usize,
    checkpoint: &Checkpoint,
) -> Decision {
    if !node.current_step().is_some_and(|(current, at, _)| current.id == plan && at == index) {
        return Err(ErrorKind::StepNotInProgress { plan, index }.into());
    }
    Ok(vec![(Subject::Node(node.id), Event::CheckpointReached { checkpoint: checkpoint.clone() })])
}

/// Adds the steps that the agent offers to a deployment that has just booted it. A repeat adds
/// nothing.
pub(crate) fn extend_plan(node: &Node, plan_id: PlanId, steps: &[RequestedStep]) -> Decision {
    if let Some((plan, _, planned)) = node.current_step()
        && (plan.id, plan.kind, &planned.step) == (plan_id, PlanKind::Clean, &Step::PrepareCleaning)
    {
        return extend_cleaning(node, plan, steps);
    }
    let current = node.current_step().filter(|(plan, _, planned)| {
        plan.id == plan_id && planned.step == Step::Deploy && planned.status != StepStatus::Pending
    });
    let Some((plan, ..)) = current else {
        return Err(ErrorKind::StepNotInProgress { plan: plan_id, index: 0 }.into());
    };
    check_agent_steps(steps)?;
    if steps.is_empty() || plan.plugin_steps().next().is_some() {
        return Ok(Vec::new());
    }
    Ok(vec![(Subject::Node(node.id), Event::PlanExtended { steps: steps.to_vec() })])
}

/// Adds the clean steps of the node's playbooks that the plan lacks.
fn extend_cleaning(node: &Node, plan: &Plan, steps: &[RequestedStep]) -> Decision {
    check_template_steps("clean_steps", steps, false)?;
    let mut steps = steps.to_vec();
    steps.retain(|step| plan.steps.iter().all(|planned| planned.step.name() != step.step));
    Ok(Vec::from_iter(
        (!steps.is_empty()).then_some((Subject::Node(node.id), Event::PlanExtended { steps })),
    ))
}

/// Handles `unhold`: completes the hold step, so that the plan continues.
pub(crate) fn unheld(
    state: &State,
    command: &Command,
    node: &Node,
) -> Result<Vec<Event>, RequestError> {
    let held = node.current_step().filter(|(.., planned)| matches!(planned.step, Step::Hold(_)));
    let Some((plan, index, step)) = held else {
        let plan = node.plan.as_ref().map_or(command.id, |plan| plan.id);
        return Err(ErrorKind::StepNotInProgress { plan, index: 0 }.into());
    };
    Ok(CurrentStep { node, plan, index, step, site: state }.completed(command, &StepResult::Done))
}

/// Ends the wait of a rollout's canary for its boot report, if it is waiting.
pub(crate) fn accept_canary(state: &State, command: &Command, node: &Node) -> Vec<Event> {
    let Some((plan, index, step)) = node.current_step() else { return Vec::new() };
    let current = CurrentStep { node, plan, index, step, site: state };
    if !current.is_wait_of_canary() || step.status == StepStatus::Pending {
        return Vec::new();
    }
    let note = format!("{NOT_VERIFIED}the rollout was resumed or aborted during the wait");
    [vec![Event::StepNoted { index, note }], current.completed(command, &StepResult::Done)].concat()
}

/// The step that a report is about.
struct CurrentStep<'a> {
    node: &'a Node,
    plan: &'a Plan,
    index: usize,
    step: &'a PlannedStep,
    site: &'a State,
}

impl CurrentStep<'_> {
    fn is_wait_of_canary(&self) -> bool {
        matches!(self.step.step, Step::WaitForBoot(_)) && self.node.is_canary()
    }

    fn started(&self, state: &State, command: &Command) -> Vec<Event> {
        // The other readiness checks are the conductor's, but it does not see every node.
        if self.index == 0
            && self.step.status == StepStatus::Pending
            && let Err(problem) = check_bmc_for(state, self.node, self.plan)
                .and_then(|()| state.check_runbook(self.node, self.plan))
                .and_then(|()| self.check_networks(state))
        {
            return self.failed(state, problem.reason.as_str(), &problem.message);
        }
        if self.step.status == StepStatus::Pending
            && let Err(problem) =
                self.check_holder(state).and_then(|()| previewed_work::check(state, self.node))
        {
            return self.failed(state, problem.reason.as_str(), &problem.message);
        }
        let step = &self.step.step;
        let moved = step.network().map(|it| {
            crate::network::decide::step_started(state, command.id, self.node, self.plan, it)
        });
        let moved = match moved.transpose() {
            Ok(event) => event.flatten(),
            Err(problem) => return self.failed(state, problem.reason.as_str(), &problem.message),
        };
        let (attempt, until) = match self.step.status {
            StepStatus::Running { attempt, until, .. } => (attempt + 1, until),
            StepStatus::Pending | StepStatus::Done { .. } | StepStatus::Failed { .. } => {
                (1, state.now() + step.limit() + step.time_for_boot_settings(&self.node.spec))
            }
        };
        let mut events =
            vec![Event::StepStarted { index: self.index, step: step.to_string(), attempt, until }];
        events.extend(moved);
        if step.waits_for_agent() {
            events.extend(self.moved(Trigger::Wait));
        }
        if matches!(step, Step::Hold(_)) {
            events.extend(self.moved(Trigger::Hold));
        }
        events
    }

    /// Another node can take the machine while the plan runs, and an agent passes no gate.
    fn check_holder(&self, state: &State) -> Result<(), Problem> {
        if needs_holder(self.plan) { state.check_holder(self.node.id) } else { Ok(()) }
    }

    fn check_networks(&self, state: &State) -> Result<(), Problem> {
        network::rules::check_plan(state, self.node, self.plan)?;
        let pending = self.node.pending_deployment();
        pending.map_or(Ok(()), |it| network::rules::check_deployment(state, self.node, &it.spec))
    }

    fn completed(&self, command: &Command, result: &StepResult) -> Vec<Event> {
        let mut events = Vec::new();
        if self.step.step.network().is_some() {
            events.extend(crate::network::decide::step_completed(self.site, self.node));
        }
        if let Some(inventory) = inventory_of(result)
            && self.node.inventory.as_deref() != Some(inventory)
        {
            events.push(Event::InventoryRecorded { inventory: Box::new(inventory.clone()) });
        }
        if let StepResult::Inspected(inspected) = result {
            events.extend(changed(self.node, &inspected.changes));
        }
        if let StepResult::Volumes(Volumes { root_device: Some(hints), .. }) = result {
            events.extend(changed(
                self.node,
                &[FieldChange::PropertiesKey(
                    "root_device".to_owned(),
                    (!hints.is_empty()).then(|| hints.clone().into()),
                )],
            ));
        }
        events.extend(fitness::decide::step_completed(
            self.site,
            self.node,
            &self.step.step,
            result,
        ));
        if let Some(firmware) = firmware_of(result) {
            events.push(Event::FirmwareRecorded { firmware: Box::new(firmware.clone()) });
        }
        events.push(Event::StepCompleted {
            index: self.index,
            step: self.step.step.to_string(),
            result: Box::new(recorded(result)),
        });
        let is_held = matches!(self.step.step, Step::Hold(_));
        let trigger = if is_held { Trigger::Verb(Verb::Unhold) } else { Trigger::Resume };
        let resumed = self.moved(trigger);
        let state = match &resumed {
            Some(Event::ProvisionStateChanged { to, .. }) => *to,
            Some(_) | None => self.node.provision.state,
        };
        events.extend(resumed);
        if self.index + 1 == self.plan.steps.len() {
            events.extend(self.finished(command, state));
        }
        events
    }

    /// The events that follow a completed plan, depending on its kind.
    fn finished(&self, command: &Command, state: ProvisionState) -> Vec<Event> {
        match self.plan.kind {
            PlanKind::Verify
            | PlanKind::Deploy
            | PlanKind::Inspect
            | PlanKind::Adopt
            | PlanKind::Rescue
            | PlanKind::Unrescue
            | PlanKind::Service
            | PlanKind::AbortService => self.done(state),
            PlanKind::Clean => {
                let mut events = self.done(state);
                events.extend(provide_and_deploy::cleaned(self.site, self.node, command.id));
                events
            }
            PlanKind::Stage => {
                let mut events = vec![crate::deployment::decide::stage::succeeded(self.node)];
                events.extend(self.done(state));
                events
            }
            PlanKind::ManualClean if self.returns_to_available() => self.done(state),
            PlanKind::ManualClean => moved(state, Trigger::Manage).into_iter().collect(),
            PlanKind::Undeploy => {
                let mut events = vec![Event::DeploymentCleared {}];
                events.extend(instance_info_cleared(self.node));
                events.extend(crate::firmware::decide::outdated(self.site, self.node));
                events.extend(moved(state, Trigger::Clean));
                if !is_cleaned(self.site, self.node) {
                    events.extend(self.done(ProvisionState::Cleaning));
                } else {
                    let plan = self.site.cleaning_plan(command.id, self.node);
                    events.push(Event::PlanStarted { plan: Box::new(plan) });
                }
                events
            }
        }
    }

    /// Whether a rollout has started this manual cleaning on an `available` node.
    fn returns_to_available(&self) -> bool {
        self.node.provision.target == Some(ProvisionState::Available)
    }

    /// A retired node does not become `available` after cleaning.
    fn done(&self, state: ProvisionState) -> Vec<Event> {
        let is_kept = state == ProvisionState::Cleaning && self.node.spec.retired.is_some();
        let trigger = if is_kept { Trigger::Manage } else { Trigger::Done };
        moved(state, trigger)
            .into_iter()
            .chain(is_kept.then_some(Event::NodeWithdrawn {}))
            .collect()
    }

    fn failed(&self, state: &State, reason: &str, message: &str) -> Vec<Event> {
        let mut events = vec![Event::StepFailed {
            index: self.index,
            step: self.step.step.to_string(),
            reason: reason.to_owned(),
            message: message.to_owned(),
        }];
        events.extend(fitness::decide::step_failed(state, self.node, reason, message));
        if self.plan.kind == PlanKind::Stage {
            events.extend(crate::deployment::decide::stage::reverted(self.node));
        } else if self.node.pending_deployment().is_some()
            && !provide_and_deploy::has_erased(self.plan)
        {
            events.extend(self.moved(Trigger::Resume));
            events.extend(moved(ProvisionState::Cleaning, Trigger::Manage));
        } else {
            events.extend(self.moved(Trigger::Fail));
        }
        events.extend(self.node.pending_deployment().map(|_| Event::DeploymentCleared {}));
        // Do not leave the machine running a partial deployment. A silent system is complete, and
        // may only lack the means to report.
        let is_complete = self.step.step.awaits_system();
        if state.is_held_by(self.node, self.plan) && !is_complete {
            events.push(power_off(state));
        }
        events
    }

    /// The reason to fail a step that the conductor reported as successful, if any.
    fn refusal(&self, state: &State, result: &StepResult) -> Option<(&'static str, String)> {
        if state
            .rollout_of(self.node)
            .and_then(|rollout| rollout.spec.order())
            .is_some_and(|order| !order.content.clone().learn(self.node, result))
        {
            let message = "the source has changed since another node of the rollout resolved it";
            return Some((Reason::ImageChanged.as_str(), message.to_owned()));
        }
        // An adoption learns the machine's identity in its only step.
        if self.plan.kind == PlanKind::Adopt
            && let Err(problem) = self.check_holder(state)
        {
            return Some((problem.reason.as_str(), problem.message));
        }
        // The cleaning is planned when this step ends.
        let is_last = self.index + 1 == self.plan.steps.len();
        if self.plan.kind == PlanKind::Undeploy
            && is_last
            && let Err(problem) = previewed_work::check(state, self.node)
        {
            return Some((problem.reason.as_str(), problem.message));
        }
        None
    }

    fn moved(&self, trigger: Trigger) -> Option<Event> {
        let mut event = moved(self.node.provision.state, trigger)?;
        // The state alone does not determine a cleaning's target.
        if let Event::ProvisionStateChanged { target: Some(target), .. } = &mut event {
            if self.plan.kind == PlanKind::ManualClean && !self.returns_to_available() {
                *target = ProvisionState::Manageable;
            } else if self.node.pending_deployment().is_some() {
                *target = ProvisionState::Active;
            }
        }
        Some(event)
    }

    /// Fails a plan whose agent sees, by LLDP, a different switch port than the one that was moved.
    fn other_cables(&self, result: &StepResult) -> Option<Vec<Event>> {
        let StepResult::Agent(inventory) = result else { return None };
        let problem = network::rules::check_cables(self.site, self.node, inventory).err()?;
        let mut events = vec![Event::InventoryRecorded { inventory: Box::new(inventory.clone()) }];
        events.extend(self.failed(self.site, problem.reason.as_str(), &problem.message));
        Some(events)
    }

    /// Fails a previewed order if the agent's disks differ from those in the preview.
    fn other_disks(&self, result: &StepResult) -> Option<Vec<Event>> {
        let StepResult::Agent(inventory) = result else { return None };
        // The conductor has compared a survey with the fates of the preview.
        if self.site.previewed_disks(self.node.id).is_some()
            && self.site.survey(self.node.id).is_some()
        {
            return None;
        }
        let shown = Some(self.node.disks())
            .filter(|it| !it.is_empty() && self.site.expects_disks(self.node.id))?;
        let hints = self
            .node
            .deployment
            .as_ref()
            .filter(|_| self.site.root_disk(self.node).is_none())
            .map(|it| &it.spec.root_device);
        let is_selected =
            |disk: &Disk| hints.map(|hints| selected(hints, std::slice::from_ref(disk)).len());
        let disk = inventory
            .disks
            .iter()
            .find(|disk| {
                disk.find_in(shown).is_none_or(|old| is_selected(old) != is_selected(disk))
            })
            .or_else(|| inventory.disks.get(shown.len()))
            .or_else(|| {
                shown.iter().find(|disk| {
                    !inventory.disks.is_empty() && disk.find_in(&inventory.disks).is_none()
                })
            })?;
        let message = format!("disk {disk} is not as the preview showed; nothing was written");
        let mut events = vec![Event::InventoryRecorded { inventory: Box::new(inventory.clone()) }];
        events.extend(self.failed(self.site, Reason::DisksChanged.as_str(), &message));
        Some(events)
    }
}

fn inventory_of(result: &StepResult) -> Option<&Inventory> {
    match result {
        StepResult::Agent(inventory) => Some(inventory),
        StepResult::Inspected(inspected) => Some(&inspected.inventory),
        StepResult::Done
        | StepResult::Power(_)
        | StepResult::Image(_)
        | StepResult::Written(_)
        | StepResult::Erased(_)
        | StepResult::ErasedDevices(_)
        | StepResult::Raid(_)
        | StepResult::Volumes(_)
        | StepResult::Plugin(_)
        | StepResult::Pinned(_)
        | StepResult::Installed(_)
        | StepResult::Kickstart(_)
        | StepResult::AgentKept { .. }
        | StepResult::Firmware { .. } => None,
    }
}

fn firmware_of(result: &StepResult) -> Option<&Firmware> {
    if let StepResult::Inspected(inspected) = result {
        return inspected.firmware.as_ref();
    }
    if let StepResult::Firmware { firmware, .. } = result { Some(firmware) } else { None }
}

/// The event that applies a step's changes to the node's spec, if they change it.
fn changed(node: &Node, changes: &[FieldChange]) -> Option<Event> {
    let (mut name, mut spec) = (node.name.clone(), NodeSpec::clone(&node.spec));
    changes.iter().for_each(|change| change.apply(&mut name, &mut spec));
    (spec != *node.spec).then(|| Event::NodeUpdated { name, spec: Arc::new(spec) })
}

/// Clears `instance_info` and `instance_name`, so that the next user does not inherit them.
fn instance_info_cleared(node: &Node) -> Option<Event> {
    if node.spec.instance_info.is_empty() && node.spec.instance_name.is_empty() {
        return None;
    }
    let spec = NodeSpec {
        instance_info: JsonMap::new(),
        instance_name: String::new(),
        ..NodeSpec::clone(&node.spec)
    };
    Some(Event::NodeUpdated { name: node.name.clone(), spec: Arc::new(spec) })
}

/// The result to store. Inventory and firmware have their own events and are not stored twice.
fn recorded(result: &StepResult) -> StepResult {
    if let StepResult::Firmware { power, .. } = result {
        return StepResult::Power(*power);
    }
    // An agent's callback implies that the machine is on.
    match inventory_of(result) {
        Some(inventory) if inventory.is_from_bmc() => StepResult::Done,
        Some(_) => StepResult::Power(PowerState::On),
        None => result.clone(),
    }
}

fn moved(from: ProvisionState, trigger: Trigger) -> Option<Event> {
    let to = from.after(trigger)?;
    Some(Event::ProvisionStateChanged { from, to, trigger, target: to.target() })
}
