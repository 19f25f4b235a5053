//! No allocation gets a free node with a critical alert, and no alert blocks an undeployment.

use bessemer_domain::fitness::Severity;
use bessemer_domain::node::ProvisionState;
use bessemer_domain::order::Action;
use bessemer_domain::{Command, Event, SealedEvent, State, Subject};
use serde_json::json;

use crate::invariants::{Verdict, Violation};

/// The node of a named allocation may be in use, and its system then stays where it is.
pub(super) fn check_allocated(events: &[SealedEvent], after: &State) -> Verdict {
    for record in events.iter().map(|event| &event.record) {
        if let (Subject::Node(id), Event::NodeAllocated { .. }) = (&record.subject, &record.event)
            && let Some(node) = after.node(*id)
            && node.provision.state == ProvisionState::Available
            && node.machine.alerts.values().any(|alert| alert.severity == Severity::Critical)
        {
            let problem = format!("node {} has {:?}", node.label(), node.machine.alerts);
            return Err(Violation::new("allocated_nodes_are_fit", problem));
        }
    }
    Ok(())
}

/// An undeployment that is refused must also be refused in the same state without alerts.
pub(in crate::search) fn check_refused(command: &Command, state: &State) -> Verdict {
    let Some(order) = command.body.order().filter(|order| order.action == Action::Undeploy) else {
        return Ok(());
    };
    if state.node(order.node).is_none_or(|node| node.machine.alerts.is_empty()) {
        return Ok(());
    }
    let mut stored = json!(state);
    stored["records"][order.node.to_string()]["node"]["machine"]["alerts"] = json!({});
    let without = State::decode(stored.to_string().as_bytes()).expect("it is a state");
    match (without.check(command), state.check(command)) {
        (Ok(()), Err(refusal)) => {
            Err(Violation::new("alerts_block_no_return", refusal.to_string()))
        }
        _ => Ok(()),
    }
}
