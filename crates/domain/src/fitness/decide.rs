//! Raises and clears alerts.

use std::sync::Arc;

use super::{
    Alert, BMC, PARTS, PartCounts, Severity, TEST, bmc_message, check_message, check_source,
};
use crate::disk::survey::Source;
use crate::firmware::FirmwareStep;
use crate::identity::MachineHealth;
use crate::inspection::Inventory;
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, State, Subject};
use crate::model::{Invalid, Reason};
use crate::node::{Node, ProvisionState};
use crate::plan::{PlanKind, Step, StepResult};
use crate::tenant::Tenure;

/// The most alerts that callers can give a node.
const ALERTS_MAX: usize = 32;

/// The event that gives the source this alert, or none. `None` if that is so already.
fn change(
    state: &State,
    node: &Node,
    source: &str,
    wanted: Option<(Severity, String)>,
    tenure: Option<Tenure>,
) -> Option<Event> {
    let (present, source) = (node.machine.alerts.get(source), source.to_owned());
    let Some((severity, message)) = wanted else {
        return present.and(Some(Event::AlertCleared { source }));
    };
    let since = match present {
        Some(alert) if alert.severity == severity => alert.since,
        Some(_) | None => state.now(),
    };
    let alert = Alert { severity, message, since, tenure };
    (present != Some(&alert)).then(|| Event::AlertRaised { source, alert: Box::new(alert) })
}

/// The tenure of a caller's text. What an operator or an owner writes is not for the lessee.
fn tenure_of_writer(node: &Node, project: Option<&str>) -> Tenure {
    let tenure = Tenure::of(&node.spec);
    if project == Some(&node.spec.lessee) { tenure } else { tenure.of_owner() }
}

/// A caller's alert.
pub(crate) fn raise(
    state: &State,
    node: &Node,
    source: &str,
    alert: (Severity, String),
    project: Option<&str>,
) -> Option<Event> {
    change(state, node, source, Some(alert), Some(tenure_of_writer(node, project)))
}

/// Raises or clears an alert for a caller.
pub(crate) fn set(
    state: &State,
    node: &Node,
    source: &str,
    alert: Option<&(Severity, String)>,
    project: Option<&str>,
) -> Decision {
    let is_new = !node.machine.alerts.contains_key(source);
    let refuse = |reason: &str| Err(Invalid::new("source", source, reason).into());
    let event = match (source, alert) {
        (BMC, _) => {
            return refuse("follows the BMC's health, and ends when the BMC reports `OK` again");
        }
        (PARTS, _) => {
            return refuse(
                "follows the machine's parts; clean the node after a repair, or inspect it to \
                 accept the parts that it has",
            );
        }
        (_, None) => {
            if is_new {
                check_source(source)?;
            }
            change(state, node, source, None, None)
        }
        (_, Some(_)) if source.starts_with(TEST) => {
            return refuse("is kept for the steps of manual cleanings; use another name");
        }
        (_, Some(_)) if is_new && node.machine.alerts.len() >= ALERTS_MAX => {
            return refuse(&format!("would be one more than {ALERTS_MAX}; clear an alert first"));
        }
        (_, Some(alert)) => {
            check_source(source)?;
            check_message("message", &alert.1)?;
            raise(state, node, source, alert.clone(), project)
        }
    };
    Ok(Vec::from_iter(event.map(|event| (Subject::Node(node.id), event))))
}

/// Records a reading of the BMC's health. Without a `cause`, an alert keeps the one that it has.
pub(crate) fn health_read(
    state: &State,
    node: &Node,
    health: MachineHealth,
    cause: Option<&str>,
) -> Vec<Event> {
    let is_new = node.machine.health != Some(health);
    let mut events = Vec::from_iter(is_new.then_some(Event::HealthChanged { health }));
    if node.is_new_health(health, cause) {
        let alert = Severity::of(health).map(|severity| (severity, bmc_message(health, cause)));
        events.extend(change(state, node, BMC, alert, None));
    }
    events
}

/// Compares the parts that an agent has found with those that are expected.
fn parts_counted(state: &State, node: &Node, found: PartCounts) -> Vec<Event> {
    let expect = |parts| Event::PartsExpected { parts: Some(Arc::new(parts)) };
    let expected = match state.parts(node.id).fitness.expected.as_deref() {
        Some(expected) if expected.is_from_python_agent == found.is_from_python_agent => expected,
        // The two agents' counts cannot be compared. Those of Bessemer's own say more.
        Some(_) if found.is_from_python_agent || node.machine.alerts.contains_key(PARTS) => {
            return Vec::new();
        }
        Some(_) | None => return vec![expect(found)],
    };
    let alert = expected.lacking(&found).map(|message| (Severity::Critical, message));
    let mut events = Vec::from_iter(change(state, node, PARTS, alert, None));
    if expected.is_partial() {
        events.push(expect(PartCounts { gpus: expected.gpus.clone(), ..found }));
    }
    events
}

/// The check at the end of a cleaning.
pub(crate) fn checked(
    state: &State,
    node: &Node,
    parts: Option<&PartCounts>,
    health: Option<&(MachineHealth, Option<String>)>,
) -> Vec<Event> {
    let mut events = Vec::new();
    if let Some(parts) = parts {
        events.extend(parts_counted(state, node, parts.clone()));
    }
    if let Some((health, cause)) = health {
        events.extend(health_read(state, node, *health, cause.as_deref()));
    }
    events.push(Event::FitnessChecked {
        parts: parts.cloned().map(Box::new),
        health: health.map(|(health, _)| *health),
    });
    events
}

/// What a completed step says of the machine's fitness.
pub(crate) fn step_completed(
    state: &State,
    node: &Node,
    step: &Step,
    result: &StepResult,
) -> Vec<Event> {
    let counts = |inventory: &Inventory| {
        let survey = state.survey(node.id);
        PartCounts::of(inventory, survey.is_some_and(|it| it.source == Source::PythonAgent))
    };
    let expected = state.parts(node.id).fitness.expected.as_deref();
    let expect = |parts: Option<PartCounts>| {
        (parts.as_ref() != expected).then(|| Event::PartsExpected { parts: parts.map(Arc::new) })
    };
    match (step, result) {
        (_, StepResult::Agent(inventory)) => {
            counts(inventory).map(|found| parts_counted(state, node, found)).unwrap_or_default()
        }
        // A lessee can order an inspection, but cannot accept a loss.
        (_, StepResult::Inspected(inspected))
            if !node.spec.lessee.is_empty() && !node.machine.alerts.contains_key(PARTS) =>
        {
            let found = counts(&inspected.inventory);
            found.map(|found| parts_counted(state, node, found)).unwrap_or_default()
        }
        (_, StepResult::Inspected(inspected)) => {
            let cleared = change(state, node, PARTS, None, None);
            expect(counts(&inspected.inventory)).into_iter().chain(cleared).collect()
        }
        // A setting can turn off processors, memory or a card, so the next agent counts them anew.
        (Step::Firmware(_), StepResult::Firmware { firmware, .. })
            if changes_bios(node)
                && state.is_new_firmware(node.id, firmware)
                && !node.machine.alerts.contains_key(PARTS) =>
        {
            Vec::from_iter(expect(expected.map(PartCounts::fixed)))
        }
        (Step::Plugin(_), _) => Vec::from_iter(change(state, node, &test_of(step), None, None)),
        _ => Vec::new(),
    }
}

/// Whether the node's plan has a BIOS step, which can take effect with the restart for an image.
fn changes_bios(node: &Node) -> bool {
    use FirmwareStep::{ApplyBiosConfiguration, ResetBios};
    let steps = node.plan.iter().flat_map(|plan| &plan.steps);
    let mut read = steps.filter_map(|it| it.step.of_bmc());
    read.any(|step| matches!(step, ApplyBiosConfiguration(_) | ResetBios))
}

/// The alert for a test that has run and failed. A step that could not run says nothing.
pub(crate) fn step_failed(
    state: &State,
    node: &Node,
    reason: &str,
    message: &str,
) -> Option<Event> {
    let (plan, _, planned) = node.current_step()?;
    let is_test = plan.kind == PlanKind::ManualClean && matches!(planned.step, Step::Plugin(_));
    if !is_test || reason != Reason::StepFailed.as_str() {
        return None;
    }
    let message = message.chars().take(super::MESSAGE_CHARACTERS_MAX).collect();
    raise(state, node, &test_of(&planned.step), (Severity::Critical, message), None)
}

fn test_of(step: &Step) -> String {
    format!("{TEST}{}", step.name())
}

/// The mark of a node that `manage` takes off offer, or out of a failure.
pub(crate) fn withdrawn(state: &State, node: &Node) -> Option<Event> {
    use ProvisionState::{Available, CleanFailed, InspectFailed};
    let is_withdrawn = [Available, CleanFailed, InspectFailed].contains(&node.provision.state);
    (is_withdrawn && !state.is_withdrawn(node.id)).then_some(Event::NodeWithdrawn {})
}
