//! Creates a group, adds members to it, and moves one to a spare node. A shortage is a rejection,
//! so it leaves nothing behind.

use std::collections::BTreeSet;
use std::net::IpAddr;

use super::conditions::Search;
use super::{allocated, check_free, check_no_group, existing, expiry, placement, take, taken};
use crate::allocation::{
    AddressRange, Allocation, AllocationSpec, Expiry, GROUP_SIZE_MAX, GroupRequest, Membership,
    Placement, Shortage,
};
use crate::fitness::{self, REPLACED, Severity};
use crate::machine::decide::decision::Decision;
use crate::machine::{Command, Event, State, Subject};
use crate::model::ids::AllocationId;
use crate::model::{Invalid, RequestError};
use crate::node::Node;
use crate::selector::Requirement;

pub(crate) fn create(state: &State, command: &Command, request: &GroupRequest) -> Decision {
    request.check()?;
    let membership = request.membership();
    check_no_group(state, &membership.group)?;
    if let Some(holder) = request.spec.name.as_ref().and_then(|it| state.allocation_by_name(it)) {
        return Err(taken("name", membership.group, format!("allocation {}", holder.id)));
    }
    add_members(state, command, request, &membership, &[])
}

/// The new members have the requirements, the owner and the `extra` of the first one.
pub(crate) fn grow(
    state: &State,
    command: &Command,
    group: &str,
    allocations: &[AllocationId],
    ttl_seconds: Option<u32>,
) -> Decision {
    let members = state.allocation_group(group);
    let Some(&Allocation { spec, membership: Some(membership), .. }) = members.first().as_ref()
    else {
        return Err(RequestError::not_found("allocation group", group));
    };
    if members.len() + allocations.len() > GROUP_SIZE_MAX {
        let reason = format!("would give the group more than {GROUP_SIZE_MAX} members");
        return Err(Invalid::new("count", &allocations.len().to_string(), reason).into());
    }
    let nodes = nodes_of(state, &members);
    let request = GroupRequest {
        allocations: allocations.to_vec(),
        // The name of a group without one is an id.
        spec: AllocationSpec { name: group.parse().ok(), ..spec.clone() },
        is_numbered: true,
        placement: placement_beside(state, membership, &nodes)?,
        ttl_seconds,
        addresses: membership.addresses.clone(),
    };
    request.check()?;
    let sizes = members.iter().filter_map(|member| Some(member.membership.as_ref()?.size));
    let size = sizes.max().unwrap_or_default() + allocations.len();
    add_members(state, command, &request, &Membership { size, ..membership.clone() }, &nodes)
}

/// The request's allocations get the last numbers up to the size of `membership`.
fn add_members(
    state: &State,
    command: &Command,
    request: &GroupRequest,
    membership: &Membership,
    members: &[&Node],
) -> Decision {
    let GroupRequest { allocations, spec, placement, ttl_seconds, addresses, .. } = request;
    let expiry = ttl_seconds.map(|ttl| Expiry::after(command.at, ttl)).transpose()?;
    let mut specs = Vec::new();
    for (id, number) in allocations.iter().zip(membership.size - allocations.len() + 1..) {
        let name = request.name(number)?;
        let own = AllocationSpec { name, candidate_nodes: Vec::new(), ..spec.clone() };
        check_free(state, *id, &own)?;
        specs.push((*id, number, own));
    }
    let search = Search::new(state, spec, placement, command.project.is_some())?;
    let search = search.with_port_for(addresses.as_ref());
    let nodes = placement::choose(&search, placement, members, allocations.len())?;
    let mut free = match addresses {
        Some(range) => free_addresses(state, range, nodes.len())?.into_iter(),
        None => Vec::new().into_iter(),
    };
    let mut events = Vec::new();
    for ((id, number, mut spec), node) in specs.into_iter().zip(nodes) {
        spec.resource_class.clone_from(&node.spec.resource_class);
        events.extend(allocated(id, spec, node));
        let membership =
            Box::new(Membership { number, address: free.next(), ..membership.clone() });
        events.push((Subject::Allocation(id), Event::AllocationGrouped { membership }));
        if expiry.is_some() {
            events.push((Subject::Allocation(id), Event::AllocationExpiryChanged { expiry }));
        }
    }
    Ok(events)
}

/// The old node keeps its system and its lease until it is undeployed, so no data is lost.
pub(crate) fn replace(
    state: &State,
    id: AllocationId,
    reason: Option<&str>,
    project: Option<&str>,
) -> Decision {
    let Allocation { spec, membership, outcome, .. } = existing(state, id)?;
    let label = state.allocation_label(id);
    let Some(old) = outcome.node().and_then(|node| state.node(node)) else {
        let reason = "has no node to replace; delete it, and create it again";
        return Err(Invalid::new("allocation", &label, reason).into());
    };
    let message =
        reason.map_or_else(|| "another node has taken its place".to_owned(), str::to_owned);
    fitness::check_message("reason", &message)?;
    let (mut others, mut placement) = (Vec::new(), Placement::default());
    if let Some(membership) = membership {
        others = nodes_of(state, &state.allocation_group(&membership.group));
        others.retain(|node| node.id != old.id);
        placement = placement_beside(state, membership, &others)?;
    }
    // The allocation of a named node may have no class, and no other candidate.
    let resource_class = old.spec.resource_class.clone();
    let wanted = AllocationSpec { resource_class, candidate_nodes: Vec::new(), ..spec.clone() };
    let search = Search::new(state, &wanted, &placement, project.is_some())?;
    let search = search.with_port_for(membership.as_ref().and_then(|it| it.addresses.as_ref()));
    let spare = placement::choose(&search, &placement, &others, 1)?[0];

    let mut events = vec![
        (Subject::Allocation(id), Event::AllocationMoved { from: old.id, to: spare.id }),
        (Subject::Node(old.id), Event::NodeReturned {}),
    ];
    if old.deployment.is_none() {
        events.extend(expiry::without_request(state, old));
    }
    let alert =
        fitness::decide::raise(state, old, REPLACED, (Severity::Critical, message), project);
    events.extend(alert.map(|event| (Subject::Node(old.id), event)));
    events.extend(take(id, &spec.owner, spare));
    Ok(events)
}

fn nodes_of<'a>(state: &'a State, members: &[&Allocation]) -> Vec<&'a Node> {
    members.iter().filter_map(|member| state.node(member.outcome.node()?)).collect()
}

/// The group's conditions for a node that joins these.
fn placement_beside(
    state: &State,
    membership: &Membership,
    members: &[&Node],
) -> Result<Placement, Invalid> {
    let mut placement = membership.placement()?;
    if let Some(key) = &placement.same
        && let Some(value) = members.iter().find_map(|node| state.values_of(key, node).pop())
    {
        let same = Requirement::any_of(key.clone(), vec![value.into_owned()]);
        placement.selector.requirements.push(same);
    }
    Ok(placement)
}

/// The lowest addresses that no member of any group has, and no system that was deployed as one.
fn free_addresses(
    state: &State,
    range: &AddressRange,
    needed: usize,
) -> Result<Vec<IpAddr>, Shortage> {
    let of_members = state.allocations.values().filter_map(|it| it.membership.as_ref()?.address);
    let of_systems =
        state.nodes().filter_map(|node| node.deployment.as_ref()?.member.as_ref()?.address);
    let used: BTreeSet<_> = of_members.chain(of_systems).collect();
    let free =
        Vec::from_iter(range.usable().filter(|address| !used.contains(address)).take(needed));
    if free.len() < needed {
        let details = format!("{range} has no more addresses that are not in use");
        return Err(Shortage {
            condition: "addresses".to_owned(),
            found: free.len(),
            needed,
            details,
        });
    }
    Ok(free)
}
