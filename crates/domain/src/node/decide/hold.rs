//! Commands that a restore hold refuses, and the release of a hold.

use std::collections::BTreeSet;

use crate::deployment::decide::stage;
use crate::machine::decide::decision::Decision;
use crate::machine::decide::guards::known;
use crate::machine::{Event, State, Subject};
use crate::model::ids::NodeId;
use crate::model::{Cause, RequestError};
use crate::node::rules::hold::WARNING;
use crate::node::{Node, ProvisionState, Trigger, Verb};
use crate::order::{Action, Order};

/// Rejects an order that would interfere with held work, or destroy data based only on the backup.
/// The conductor lets a deployment of an unverified node proceed only if the machine is unused.
pub(crate) fn check(state: &State, order: &Order) -> Result<(), RequestError> {
    let Some(hold) = state.hold(order.node) else { return Ok(()) };
    let is_refused = match order.action {
        // `apply` sends this for every node that it finds `manageable`.
        Action::ProvideAndDeploy(_) => true,
        Action::Manage
        | Action::Adopt(_)
        | Action::Deploy(_)
        | Action::Rebuild(_)
        | Action::Abort
        | Action::Stage(_)
        | Action::Power { .. }
        | Action::Management(_) => hold.has_work,
        Action::Inspect
        | Action::Clean(_)
        | Action::Provide
        | Action::Undeploy
        | Action::Rescue { .. }
        | Action::Unrescue
        | Action::Service(_)
        | Action::Unhold => hold.has_work || hold.is_unverified,
    };
    if is_refused {
        let label = known(state, order.node)?.label();
        return Err(RequestError::of_node(&label, Cause::RestoreHold, WARNING));
    }
    Ok(())
}

pub(crate) fn release(
    state: &State,
    nodes: &[NodeId],
    resume: bool,
    keep_available: bool,
) -> Decision {
    let mut all = Vec::new();
    for id in nodes.iter().copied().collect::<BTreeSet<_>>() {
        let node = known(state, id)?;
        let Some(hold) = state.hold(id) else { continue };
        if hold.is_unverified && !hold.has_work {
            // A new deployment is still checking the machine.
            crate::machine::decide::guards::check_idle(node, "release")?;
        }
        let mut events = vec![Event::HoldReleased { resume }];
        if hold.has_work && !resume {
            events.extend(cancel_plan(node));
        }
        let from = events.iter().rev().find_map(new_state).unwrap_or(node.provision.state);
        let is_withdrawn = hold.is_unverified
            && !(resume || keep_available)
            && [ProvisionState::Available, ProvisionState::DeployFailed].contains(&from);
        if is_withdrawn {
            events.extend(
                (from == ProvisionState::DeployFailed).then_some(Event::DeploymentCleared {}),
            );
            events.push(moved(from, Verb::Manage, ProvisionState::Manageable));
        }
        all.extend(events.into_iter().map(|event| (Subject::Node(id), event)));
    }
    Ok(all)
}

/// Like `abort`, but does not power the machine off.
fn cancel_plan(node: &Node) -> Vec<Event> {
    let Some((plan, ..)) = node.current_step() else { return Vec::new() };
    let message =
        format!("{} was cancelled with its hold; the machine was left as it is", plan.kind);
    let mut events = vec![Event::PlanAborted { message }];
    let from = node.provision.state;
    if node.is_staging() {
        events.extend(stage::reverted(node));
    } else {
        events
            .extend(from.after(Trigger::Verb(Verb::Abort)).map(|to| moved(from, Verb::Abort, to)));
    }
    events.extend(node.pending_deployment().map(|_| Event::DeploymentCleared {}));
    events
}

const fn new_state(event: &Event) -> Option<ProvisionState> {
    if let Event::ProvisionStateChanged { to, .. } = event { Some(*to) } else { None }
}

const fn moved(from: ProvisionState, verb: Verb, to: ProvisionState) -> Event {
    Event::ProvisionStateChanged { from, to, trigger: Trigger::Verb(verb), target: None }
}
