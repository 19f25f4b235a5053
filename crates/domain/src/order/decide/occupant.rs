//! Cancels deferred orders (a pending rollout deployment, the idle timeout) when a node's tenant or
//! use changes.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::bmc::PowerTarget;
use crate::machine::{Event, State, Subject};
use crate::node::{Node, Trigger, Verb};

/// The time for which an idle machine stays on for its next allocation.
const IDLE_AFTER_RETURN: Duration = Duration::from_mins(10);

/// The cancellations that follow from `events`, which are not folded into `state` yet.
pub(crate) fn cancel_deferred_orders(
    state: &State,
    events: &[(Subject, Event)],
) -> Vec<(Subject, Event)> {
    let mut cancelled = Vec::new();
    let mut seen = BTreeSet::new();
    for (subject, event) in events {
        let Subject::Node(id) = subject else { continue };
        let Some(node) = state.node(*id) else { continue };
        let tenancy = change_of_tenancy(node, event);
        let powered_on = matches!(event, Event::PowerRequested { target: PowerTarget::On, .. })
            .then_some("it was powered on by request");
        if matches!(event, Event::NodeReturned {}) && is_left_idle(state, node) {
            let until = state.now() + IDLE_AFTER_RETURN;
            cancelled.push((subject.clone(), Event::IdleTimeoutRestarted { until }));
        } else if let Some(reason) =
            tenancy.or(powered_on).filter(|_| node.idle_timeout().is_some())
        {
            cancelled
                .push((subject.clone(), Event::IdleTimeoutCancelled { reason: reason.to_owned() }));
        }
        if let Some(change) = tenancy.or_else(|| change_of_use(event)).filter(|_| seen.insert(*id))
        {
            let rollouts = state.pending_rollout(*id).into_iter();
            cancelled.extend(rollouts.map(|it| (Subject::Rollout(it.id), skipped(node, change))));
        }
    }
    cancelled
}

/// Whether the end of its allocation leaves nobody who could be using the idle machine.
fn is_left_idle(state: &State, node: &Node) -> bool {
    node.machine.idle.is_some()
        && node.deployment.is_none()
        && (node.spec.lessee.is_empty() || state.has_automatic_lessee(node))
}

pub(crate) fn skipped(node: &Node, change: &str) -> Event {
    Event::RolloutNodeSkipped { node: node.id, reason: format!("{change} after the rollout began") }
}

fn change_of_tenancy(node: &Node, event: &Event) -> Option<&'static str> {
    if let Event::NodeUpdated { spec, .. } = event {
        let has_changed = spec.owner != node.spec.owner || spec.lessee != node.spec.lessee;
        return has_changed.then_some("its owner or lessee changed");
    }
    matches!(event, Event::NodeAllocated { .. } | Event::NodeReturned {})
        .then_some("its allocation changed")
}

fn change_of_use(event: &Event) -> Option<&'static str> {
    if matches!(event, Event::DeploymentRequested { .. }) {
        Some("it was given another deployment")
    } else if matches!(
        event,
        Event::ProvisionStateChanged { trigger: Trigger::Verb(Verb::Undeploy), .. }
    ) {
        Some("it was undeployed")
    } else if matches!(event, Event::MachineAccepted { .. }) {
        Some("its machine was replaced")
    } else {
        matches!(event, Event::HoldReleased { resume: false }).then_some("the cluster was restored")
    }
}
