//! Starts an operation for each order, and ends it when the node no longer has its work.
//!
//! The end is read from the state after each command, so no verb has to remember it.

use std::mem::discriminant;

use crate::machine::rules::{previewed_work, sources};
use crate::machine::{Command, CommandBody as Body, Event, SealedEvent, State, Subject};
use crate::model::ids::{NodeId, RolloutId};
use crate::model::node::{Node, PowerRequest, PowerState, PowerTarget, Verb};
use crate::model::operation::{
    Ending, Operation, OperationId, OperationKind, OperationResult, Order,
};
use crate::model::order::Terms;

/// Puts the start of the command's operation before its events, if it is an order for a machine.
#[expect(clippy::wildcard_enum_match_arm, reason = "other commands do not act on a machine")]
pub(super) fn start_for_command(
    state: &State,
    command: &Command,
    terms: &Terms,
    events: &mut Vec<(Subject, Event)>,
) {
    let (node, kind) = match command.body.order() {
        Body::Provision { node, verb, .. } => {
            (node, OperationKind::Provision(super::provision::verb_of(verb)))
        }
        Body::ProvideAndDeploy { node, .. } => (node, OperationKind::ProvideAndDeploy),
        Body::StageImage { node, .. } => (node, OperationKind::Stage),
        Body::SetManagement { node, change, .. } => {
            (node, OperationKind::Management(change.clone()))
        }
        // The event has the action as it applies to the machine.
        Body::SetPower { node, .. } => match events.first() {
            Some(&(_, Event::PowerRequested { target, boot_device, .. })) => {
                (node, OperationKind::Power { target, boot_device })
            }
            _ => return,
        },
        _ => return,
    };
    start(state, *node, (command.id, None), kind, terms, events);
}

/// Puts the start of an operation before its events.
pub(super) fn start(
    state: &State,
    node: NodeId,
    (id, rollout): (OperationId, Option<RolloutId>),
    kind: OperationKind,
    terms: &Terms,
    events: &mut Vec<(Subject, Event)>,
) {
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
    let system = state.node(node).and_then(|node| state.system(node));
    let replaces = system.map(|it| it.deployment.id).filter(|_| destroys);
    let reset = terms.reset.clone();
    let is_previewed = events.iter().any(|it| matches!(it.1, Event::PreviewConfirmed { .. }));
    let previewed = is_previewed.then(|| previewed_work::of_order(state, events)).flatten();
    let rights = rollout.is_none().then(|| sources::of_order(state, node, &kind, terms, events));
    let rights = rights.flatten();
    let labels = terms.labels.clone().filter(|it| !it.request.is_empty() && deployment.is_some());
    let order = Order { id, kind, rollout, deployment, replaces, reset, previewed, rights, labels };
    events.insert(0, (Subject::Node(node), Event::OperationStarted { order: Box::new(order) }));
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
        later: Option<&Order>,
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
        later: Option<&Order>,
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
        later: Option<&Order>,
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

fn superseded(kind: &OperationKind, by: Option<&Order>) -> OperationResult {
    let message = match by {
        Some(Order { id, kind: later, .. }) => {
            format!("`{kind}` was superseded by `{later}` (operation {id})")
        }
        None => format!("`{kind}` was superseded by other work on the node"),
    };
    OperationResult { by: by.map(|it| it.id), ..OperationResult::new(Ending::Superseded, message) }
}
