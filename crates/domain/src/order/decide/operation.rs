//! Starts an operation for each order, and ends it when the node no longer has its work.
//!
//! The end is read from the state after each command, so no verb has to remember it.

use std::mem::discriminant;

use crate::bmc::{PowerRequest, PowerState, PowerTarget};
use crate::deployment::rules::sources;
use crate::machine::{Command, Event, SealedEvent, State, Subject};
use crate::model::ids::RolloutId;
use crate::node::{Node, Verb};
use crate::order::operation::{
    AcceptedOrder, Ending, Operation, OperationId, OperationKind, OperationResult,
};
use crate::order::rules::previewed_work;
use crate::order::{Action, Order};

/// Puts the start of an order's operation before its events.
pub(crate) fn start_for_order(
    state: &State,
    command: &Command,
    order: &Order,
    events: &mut Vec<(Subject, Event)>,
) {
    let kind = match (&order.action, order.action.verb(), events.first()) {
        (Action::ProvideAndDeploy(_), ..) => OperationKind::ProvideAndDeploy,
        (Action::Stage(_), ..) => OperationKind::Stage,
        (Action::Management(change), ..) => OperationKind::Management(change.clone()),
        (_, Some(verb), _) => OperationKind::Provision(verb),
        // The event has the action as it applies to the machine.
        (_, None, Some(&(_, Event::PowerRequested { target, boot_device, .. }))) => {
            OperationKind::Power { target, boot_device }
        }
        (_, None, _) => return,
    };
    let project = command.project.as_deref();
    let rights = sources::of_order(state, order.node, &kind, project, events);
    let mut accepted = accept(state, order, command.id, project, kind, events);
    accepted.rights = rights;
    let started = Event::OperationStarted { order: Box::new(accepted) };
    events.insert(0, (Subject::Node(order.node), started));
}

/// Puts the start of the operation of a rollout's turn before its events.
pub(crate) fn start_for_turn(
    state: &State,
    order: &Order,
    (id, rollout): (OperationId, RolloutId),
    events: &mut Vec<(Subject, Event)>,
) {
    let Some(verb) = order.action.verb() else { return };
    let mut accepted = accept(state, order, id, None, OperationKind::Provision(verb), events);
    accepted.rollout = Some(rollout);
    let started = Event::OperationStarted { order: Box::new(accepted) };
    events.insert(0, (Subject::Node(order.node), started));
}

fn accept(
    state: &State,
    order: &Order,
    id: OperationId,
    project: Option<&str>,
    kind: OperationKind,
    events: &[(Subject, Event)],
) -> AcceptedOrder {
    let node = state.node(order.node);
    let deployment = events.iter().find_map(|(_, event)| {
        if let Event::DeploymentRequested { deployment } = event {
            Some(deployment.id)
        } else {
            None
        }
    });
    let destroys = matches!(
        kind,
        OperationKind::Provision(Verb::Rebuild | Verb::Undeploy | Verb::Provide | Verb::Clean)
            | OperationKind::ProvideAndDeploy
    );
    let system = if destroys { node.and_then(|node| state.system(node)) } else { None };
    let is_previewed = events.iter().any(|it| matches!(it.1, Event::PreviewConfirmed { .. }));
    let labels = node.and_then(|node| state.labels_of(node, project, &order.action));
    AcceptedOrder {
        id,
        kind,
        rollout: None,
        deployment,
        replaces: system.map(|system| system.deployment.id),
        reset: order.action.deployment().map(|it| it.reset.0.clone()).unwrap_or_default(),
        previewed: if is_previewed { previewed_work::of_order(state, events) } else { None },
        rights: None,
        labels: labels.filter(|labels| !labels.request.is_empty()),
    }
}

/// The ends of the operations whose work the events, which are folded already, have taken away.
pub(crate) fn ends(state: &State, events: &[SealedEvent]) -> Vec<(Subject, Event)> {
    let mut nodes = Vec::new();
    for event in events {
        if let Subject::Node(id) = event.record.subject
            && state.operations.running_on(id).next().is_some()
        {
            nodes.push(id);
        }
    }
    nodes.sort_unstable();
    nodes.dedup();
    let mut ends = Vec::new();
    for node in nodes.into_iter().filter_map(|id| state.node(id)) {
        let subject = Subject::Node(node.id);
        let own = events.iter().map(|it| &it.record).filter(|it| it.subject == subject);
        let first = own.clone().next().map(|record| record.revision);
        let change = Change {
            node,
            is_attended: node.maintenance.is_none() && state.owner(node).is_some(),
            events: own.map(|record| &record.event).collect(),
            started: state.operations.running_on(node.id).find(|it| Some(it.revision) >= first),
        };
        for running in state.operations.running_on(node.id) {
            let ended = |result| Event::OperationEnded { operation: running.order.id, result };
            ends.extend(change.result_of(running).map(|it| (subject.clone(), ended(Box::new(it)))));
        }
    }
    ends
}

/// The effect of one command on a node.
struct Change<'a> {
    node: &'a Node,
    events: Vec<&'a Event>,
    started: Option<&'a Operation>,
    /// Whether a conductor works on the node.
    is_attended: bool,
}

impl Change<'_> {
    /// `None` while the operation still runs.
    fn result_of(&self, operation: &Operation) -> Option<OperationResult> {
        let is_new = self.started.is_some_and(|it| it.revision == operation.revision);
        let later = self.started.filter(|_| !is_new).map(|it| &it.order);
        let kind = &operation.order.kind;
        // Two operations of one id could not be told apart.
        let is_repeated = later.is_some_and(|it| it.id == operation.order.id);
        match kind {
            _ if is_repeated => Some(superseded(kind, later)),
            OperationKind::Power { target, boot_device } => {
                let is_served = self.node.power.request.as_ref().is_some_and(|request| {
                    serves(request.target, *target)
                        && boot_device.is_none_or(|device| request.boot_device == Some(device))
                });
                (!is_served).then(|| self.power_result().unwrap_or_else(|| superseded(kind, later)))
            }
            OperationKind::Management(_) => self.management_result(kind, later),
            OperationKind::Provision(_)
            | OperationKind::ProvideAndDeploy
            | OperationKind::Stage => self.plan_result(operation, later, is_new),
        }
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other events end no plan")]
    fn plan_result(
        &self,
        operation: &Operation,
        later: Option<&AcceptedOrder>,
        is_new: bool,
    ) -> Option<OperationResult> {
        let kind = &operation.order.kind;
        let abort = OperationKind::Provision(Verb::Abort);
        let interruption = self.events.iter().find_map(|event| match event {
            Event::StepFailed { reason, message, .. } => Some(OperationResult {
                reason: reason.clone(),
                ..OperationResult::new(Ending::Failed, message)
            }),
            Event::PlanAborted { message } => Some(OperationResult {
                by: later.map(|it| it.id),
                ..OperationResult::new(Ending::Aborted, message)
            }),
            _ => None,
        });
        let has_own_plan = self.node.current_step().is_some_and(|it| it.0.id == operation.order.id);
        if *kind == abort && !has_own_plan && (is_new || interruption.is_none()) {
            return self.abort_result(operation, later);
        }
        // `unhold` continues the plan, and ends with it.
        let unhold = OperationKind::Provision(Verb::Unhold);
        match later.filter(|it| it.kind.is_provisioning() && it.kind != unhold) {
            Some(order) if order.kind == abort && interruption.is_some() => interruption,
            Some(order) => Some(superseded(kind, Some(order))),
            None if self.node.provision.state.is_transient() => None,

            None => Some(interruption.unwrap_or_else(succeeded)),
        }
    }

    /// An abort includes the power-off that it requests, if a conductor will carry that out.
    fn abort_result(
        &self,
        operation: &Operation,
        later: Option<&AcceptedOrder>,
    ) -> Option<OperationResult> {
        let is_own =
            |it: &PowerRequest| it.since == operation.started_at && it.target == PowerTarget::Off;
        if self.node.power.request.as_ref().is_some_and(is_own) {
            return (!self.is_attended).then(succeeded);
        }
        let replacement = later.filter(|it| match it.kind {
            OperationKind::Power { target, .. } => !serves(target, PowerTarget::Off),
            OperationKind::Provision(_)
            | OperationKind::ProvideAndDeploy
            | OperationKind::Stage
            | OperationKind::Management(_) => false,
        });
        let replaced = replacement.map(|it| superseded(&operation.order.kind, Some(it)));

        Some(self.power_result().or(replaced).unwrap_or_else(succeeded))
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other events end no power request")]
    fn power_result(&self) -> Option<OperationResult> {
        self.events.iter().find_map(|event| match event {
            Event::PowerChanged { .. } => Some(succeeded()),
            Event::PowerFailed { message } => Some(OperationResult::new(Ending::Failed, message)),
            Event::HoldReleased { .. } => Some(cancelled_by_release()),
            _ => None,
        })
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other events end no such request")]
    fn management_result(
        &self,
        kind: &OperationKind,
        later: Option<&AcceptedOrder>,
    ) -> Option<OperationResult> {
        let OperationKind::Management(own) = kind else { return None };
        if self.node.management.requests.iter().any(|request| request.change == *own) {
            return None;
        }
        let result = self.events.iter().find_map(|event| match event {
            Event::ManagementChanged { change } if change == own => Some(succeeded()),
            Event::ManagementFailed { change, message }
                if discriminant(change) == discriminant(own) =>
            {
                Some(OperationResult::new(Ending::Failed, message))
            }
            Event::HoldReleased { .. } => Some(cancelled_by_release()),
            _ => None,
        });
        Some(result.unwrap_or_else(|| superseded(kind, later)))
    }
}

/// Whether a pending request covers all the work of an earlier one.
fn serves(pending: PowerTarget, earlier: PowerTarget) -> bool {
    match earlier {
        PowerTarget::On => pending != PowerTarget::Nmi && pending.state() == PowerState::On,
        PowerTarget::Off | PowerTarget::ShutDown => pending.state() == PowerState::Off,
        PowerTarget::Reboot | PowerTarget::SoftOff | PowerTarget::SoftReboot | PowerTarget::Nmi => {
            pending == earlier
        }
    }
}

fn succeeded() -> OperationResult {
    OperationResult::new(Ending::Succeeded, "")
}

fn cancelled_by_release() -> OperationResult {
    OperationResult::new(Ending::Aborted, "the request was cancelled when its hold was released")
}

fn superseded(kind: &OperationKind, by: Option<&AcceptedOrder>) -> OperationResult {
    let message = match by {
        Some(AcceptedOrder { id, kind: later, .. }) => {
            format!("`{kind}` was superseded by `{later}` (operation {id})")
        }
        None => format!("`{kind}` was superseded by other work on the node"),
    };
    OperationResult { by: by.map(|it| it.id), ..OperationResult::new(Ending::Superseded, message) }
}
