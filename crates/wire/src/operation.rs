//! Operations as callers see them.

use bessemer_domain::State;
use bessemer_domain::bmc::PowerTarget;
use bessemer_domain::order::operation::{Operation, OperationKind};
use bessemer_domain::plan::{PlanKind, Step};
use bessemer_proto::v1;

use crate::time;

/// The values of `Operation.state`.
pub const STATES: [&str; 5] = ["running", "succeeded", "failed", "aborted", "superseded"];

/// The value of `Operation.state`.
#[must_use]
pub fn state_of(operation: &Operation) -> &'static str {
    operation.end.as_ref().map_or("running", |end| end.result.state.into_str())
}

const fn category_of(kind: &OperationKind) -> &'static str {
    match kind {
        OperationKind::Power { target: PowerTarget::Off | PowerTarget::SoftOff, .. } => "power_off",
        OperationKind::Power { .. } => "power_on",
        OperationKind::Management(_) => "setting",
        _ => "provision",
    }
}

fn text(id: Option<impl ToString>) -> String {
    id.map(|id| id.to_string()).unwrap_or_default()
}

/// A setting of the BMC leaves the results of other kinds of orders as they are.
fn has_successor(state: &State, operation: &Operation) -> bool {
    let is_setting = |it: &Operation| matches!(it.order.kind, OperationKind::Management(_));
    let all = state.operations().of(operation.node).rev();
    let mut later = all.take_while(|it| it.revision > operation.revision);
    operation.end.is_some() && later.any(|it| is_setting(operation) || !is_setting(it))
}

/// The state has only the notes of a node's last plan.
fn notes(state: &State, operation: &Operation) -> Vec<String> {
    let node = state.node(operation.node).filter(|node| {
        node.deployment.as_ref().is_some_and(|it| Some(it.id) == operation.order.deployment)
    });
    let plan = node.and_then(|node| node.plan.as_ref()).filter(|it| it.kind == PlanKind::Deploy);
    let starts_system = |index: usize| {
        let planned = plan.and_then(|plan| plan.steps.get(index));
        planned.is_some_and(|it| [Step::TearDownAgent, Step::BootInstance].contains(&it.step))
    };
    let notes = state.step_notes(operation.node).iter().filter(|it| starts_system(it.0));
    notes.map(|it| it.1.clone()).collect()
}

/// The operation as a message.
#[must_use]
pub fn to_proto(state: &State, operation: &Operation) -> v1::Operation {
    let order = &operation.order;
    let mut message = v1::Operation::default();
    message.id = order.id.to_string();
    message.node_id = operation.node.to_string();
    message.node_name = text(state.node(operation.node).and_then(|node| node.name.as_ref()));
    message.kind = order.kind.to_string();
    category_of(&order.kind).clone_into(&mut message.category);
    state_of(operation).clone_into(&mut message.state);
    message.actor.clone_from(&operation.actor);
    message.rollout_id = text(order.rollout);
    message.deployment_id = text(order.deployment);
    message.replaces_deployment_id = text(order.replaces);
    message.started_at = Some(time::to_proto(operation.started_at));
    message.start_revision = operation.revision.0;
    message.has_successor = has_successor(state, operation);
    message.notes = notes(state, operation);
    if let Some(end) = &operation.end {
        message.reason.clone_from(&end.result.reason);
        message.message.clone_from(&end.result.message);
        message.ended_by = text(end.result.by);
        message.ended_at = Some(time::to_proto(end.at));
        message.end_revision = end.revision.0;
        message.provision_state = end.provision_state.to_string();
    }
    message
}
