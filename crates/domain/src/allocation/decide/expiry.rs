//! Renewal and expiry. Deadlines use the command's time, because the ledger's may be ahead.

use std::collections::BTreeSet;

use super::{existing, released};
use crate::allocation::Expiry;
use crate::deployment::decide::request;
use crate::machine::decide::decision::Decision;
use crate::machine::{Event, SealedEvent, State, Subject};
use crate::model::ids::AllocationId;
use crate::model::{Invalid, Timestamp};
use crate::node::Node;

/// Renews all allocations or none. One whose node is deployed needs no renewal, and is skipped.
pub(crate) fn renew(
    state: &State,
    ids: &BTreeSet<AllocationId>,
    ttl_seconds: Option<u32>,
    now: Timestamp,
) -> Decision {
    let requested = ttl_seconds.map(|ttl| Expiry::after(now, ttl)).transpose()?;
    let mut events = Vec::new();
    for id in ids {
        let node = existing(state, *id)?.outcome.node().and_then(|id| state.node(id));
        let Some(before) = state.expiry(*id) else {
            if requested.is_some() && node.is_none_or(|it| it.deployment.is_none()) {
                let reason = "does not expire; only a new allocation can be given an expiry";
                return Err(Invalid::new("allocation", &state.allocation_label(*id), reason).into());
            }
            continue;
        };
        let expiry = Some(requested.map_or_else(|| Expiry::after(now, before.ttl_seconds), Ok)?);
        events.push((Subject::Allocation(*id), Event::AllocationExpiryChanged { expiry }));
    }
    Ok(events)
}

/// Ends those of the allocations that are still overdue. It starts no work on their machines.
pub(crate) fn expire(
    state: &State,
    ids: &BTreeSet<AllocationId>,
    now: Timestamp,
) -> Vec<(Subject, Event)> {
    let mut events = Vec::new();
    for id in ids {
        if let Some(node) = state.node_to_free(*id, now) {
            events.push((Subject::Allocation(*id), Event::AllocationExpired {}));
            events.extend(released(node));
            events.extend(without_request(state, node));
        }
    }
    events
}

/// Removes what the holder has prepared for a deployment, which would otherwise become part of the
/// next holder's. If the holder has leased the node out since, the request is the lessee's.
pub(super) fn without_request(state: &State, node: &Node) -> Vec<(Subject, Event)> {
    let holder = node.allocation.and_then(|id| state.allocation(id)).map(|it| &*it.spec.owner);
    if !holder.is_some_and(|it| it.is_empty() || ["", it].contains(&node.spec.lessee.as_str())) {
        return Vec::new();
    }
    let vifs = state.attachment(node.id).vifs.iter();
    let detached = vifs.map(|it| Event::VifDetached { id: it.id.clone() });
    let events = request::without_request(node).into_iter().chain(detached);
    events.map(|event| (Subject::Node(node.id), event)).collect()
}

/// Cancels the expiry for each node that `events` have given a deployment, by whichever order.
pub(crate) fn cancellations(state: &State, events: &[SealedEvent]) -> Vec<(Subject, Event)> {
    let deployed = events.iter().filter_map(|it| match (&it.record.subject, &it.record.event) {
        (Subject::Node(id), Event::DeploymentRequested { .. }) => state.node(*id)?.allocation,
        _ => None,
    });
    deployed
        .filter(|id| state.expiry(*id).is_some())
        .map(|id| (Subject::Allocation(id), Event::AllocationExpiryChanged { expiry: None }))
        .collect()
}
