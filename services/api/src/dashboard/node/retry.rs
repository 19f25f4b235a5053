//! The action that repeats a node's failed operation.

use std::collections::BTreeMap;

use bessemer_domain::State;
use bessemer_domain::bmc::PowerTarget;
use bessemer_domain::node::{Node, ProvisionState, Verb};
use bessemer_domain::order::operation::{Ending, Operation, OperationKind};
use maud::{Html, html};

use super::many::NODES_MAX;
use super::verb::Action;

/// `None` if the node has not failed, or if only its operator knows the order's arguments.
pub(super) fn action(state: &State, node: &Node) -> Option<Action> {
    if !node.has_failed() {
        return None;
    }
    let verb = match node.provision.state {
        ProvisionState::Manageable if provides(state, node) => Verb::Provide,
        ProvisionState::Enroll => Verb::Manage,
        _ if failed_order(state, node).is_none() => return power_action(state, node),
        ProvisionState::CleanFailed => Verb::Manage,
        ProvisionState::InspectFailed => Verb::Inspect,
        // Without an image, this repeats each node's own deployment.
        ProvisionState::DeployFailed => Verb::Rebuild,
        ProvisionState::Error => Verb::Undeploy,
        ProvisionState::RescueFailed => Verb::Rescue,
        ProvisionState::UnrescueFailed => Verb::Unrescue,
        _ => return power_action(state, node),
    };
    Some(Action::Provision(verb))
}

/// An abort was somebody's decision. After a restore, the machine may have been repaired and
/// deployed since the failure that the backup has.
fn is_repeatable(state: &State, operation: &Operation) -> bool {
    operation.end.as_ref().is_some_and(|end| end.result.state == Ending::Failed)
        && state.restored().is_none_or(|restored| operation.revision > restored.from_revision)
        && !state.is_held(operation.node)
        && state.node(operation.node).is_some_and(|node| !has_new_user(state, node, operation))
}

/// Whether the node is in use, and has changed hands since the operation.
fn has_new_user(state: &State, node: &Node, operation: &Operation) -> bool {
    let allocation = node.allocation.and_then(|id| state.allocation(id));
    let has_new_tenant = || {
        operation.lessee != node.spec.lessee
            || state.since_handover(node).last_error != node.last_error
    };
    allocation.is_some_and(|it| it.created_at > operation.started_at)
        || (node.deployment.is_some() && has_new_tenant())
}

/// The node's last order that did work on the machine, if it can be repeated.
fn failed_order<'a>(state: &'a State, node: &Node) -> Option<&'a Operation> {
    let steers = [Verb::Manage, Verb::Unhold].map(OperationKind::Provision);
    let works = |kind: &OperationKind| kind.is_provisioning() && !steers.contains(kind);
    let last = state.operations().of(node.id).rfind(|it| works(&it.order.kind))?;
    is_repeatable(state, last).then_some(last)
}

fn power_action(state: &State, node: &Node) -> Option<Action> {
    let last = state.operations().of(node.id).next_back().filter(|it| is_repeatable(state, it))?;
    let OperationKind::Power { target, boot_device: None } = last.order.kind else { return None };
    match target {
        PowerTarget::On => Some(Action::PowerOn),
        PowerTarget::Off => Some(Action::PowerOff),
        PowerTarget::SoftOff => Some(Action::SoftOff),
        PowerTarget::Reboot => Some(Action::Reboot),
        _ => None,
    }
}

/// Whether the retry goes on with `provide` after `manage`. A manual cleaning does not: its node
/// was not meant to be erased and offered.
pub(super) fn provides(state: &State, node: &Node) -> bool {
    use OperationKind::{ProvideAndDeploy, Provision};
    let has_cleaned = |it: &Operation| match it.order.kind {
        Provision(Verb::Provide | Verb::Undeploy) => true,
        // It ends in `manageable` if its deployment is refused, and must not erase then.
        ProvideAndDeploy => {
            it.end.iter().any(|end| end.provision_state == ProvisionState::CleanFailed)
        }
        _ => false,
    };
    [ProvisionState::CleanFailed, ProvisionState::Manageable].contains(&node.provision.state)
        && node.spec.retired.is_none()
        && failed_order(state, node).is_some_and(has_cleaned)
}

/// A button for each action that the nodes need. It leads to the usual confirmation.
pub(in crate::dashboard) fn buttons(state: &State, nodes: &[&Node]) -> Html {
    let mut by_action = BTreeMap::<_, Vec<_>>::new();
    for node in nodes {
        let Some(action) = action(state, node) else { continue };
        let title = match node.provision.state {
            _ if provides(state, node) => "Retry cleaning".to_owned(),
            ProvisionState::CleanFailed => action.title(),
            ProvisionState::DeployFailed => "Retry deployment".to_owned(),
            _ => format!("Retry {}", action.title().to_lowercase()),
        };
        by_action.entry((title, action.name())).or_default().push(node.id);
    }
    html! { @for ((title, action), ids) in by_action {
        form method="post" action="/selection" {
            input type="hidden" name="action" value=(action);
            input type="hidden" name="retry" value="true";
            @for id in ids.iter().take(NODES_MAX) { input type="hidden" name="node" value=(id); }
            button { (title) " (" (ids.len().min(NODES_MAX)) ")…" }
        }
    } }
}
