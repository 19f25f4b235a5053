//! Assigns nodes to allocations. The log serialises requests, so no node is assigned twice and no
//! caller has to retry.

mod conditions;
pub(crate) mod expiry;

mod placement;

use std::collections::BTreeSet;

use self::conditions::Search;
use crate::allocation::rules::is_idle;
use crate::allocation::{
    Allocation, AllocationOutcome, AllocationSpec, Expiry, GroupRequest, NO_NODE_FITS, Placement,
};
use crate::machine::decide::decision::Decision;
use crate::machine::decide::guards::known;
use crate::machine::{Event, State, Subject};
use crate::model::ids::{AllocationId, NodeId, NodeName};
use crate::model::json::JsonMap;
use crate::model::{Cause, Details, ErrorKind, HAS_ALLOCATION, Invalid, RequestError, Timestamp};
use crate::node::{Node, ProvisionState};

const FAILED_PER_PROJECT_MAX: usize = 100;

/// Allocates a matching node: the one with the allocation's name, else the one available longest.
/// With `backfill`, allocates that node even if it is in use.
pub(crate) fn create(
    state: &State,
    id: AllocationId,
    spec: &AllocationSpec,
    backfill: Option<NodeId>,
    own_nodes_only: bool,
) -> Decision {
    check_free(state, id, spec)?;
    spec.check(backfill.is_some())?;
    if let Some(node) = backfill {
        return Ok(allocated(id, spec.clone(), check_backfill(known(state, node)?, spec)?).into());
    }
    let anywhere = Placement::default();
    let search = Search::new(state, spec, &anywhere, own_nodes_only)?;
    let shortage = match placement::choose(&search, &anywhere, 1) {
        Ok(nodes) => return Ok(allocated(id, spec.clone(), nodes[0]).into()),
        Err(shortage) => shortage,
    };
    let dropped = if own_nodes_only { failed_to_drop(state, &spec.owner) } else { None };

    let failed_condition = Some(shortage.condition.clone());
    let outcome = AllocationOutcome::Error(format!("{NO_NODE_FITS}{}", Invalid::from(shortage)));
    let event =
        Event::AllocationCreated { spec: Box::new(spec.clone()), outcome, failed_condition };
    // The new allocation comes first, so that it is the outcome's subject.
    let mut events = vec![(Subject::Allocation(id), event)];
    events.extend(dropped.map(|id| (Subject::Allocation(id), Event::AllocationDeleted {})));
    Ok(events)
}

/// Creates all allocations of a group. A shortage is a rejection, so it leaves nothing behind.
pub(crate) fn create_group(
    state: &State,
    request: &GroupRequest,
    own_nodes_only: bool,
    now: Timestamp,
) -> Decision {
    request.check()?;
    let expiry = request.ttl_seconds.map(|ttl| Expiry::after(now, ttl)).transpose()?;
    let group = request.membership(1).group;
    check_no_group(state, &group)?;
    if let Some(holder) = request.spec.name.as_ref().and_then(|it| state.allocation_by_name(it)) {
        return Err(taken("name", group, format!("allocation {}", holder.id)));
    }
    let common = AllocationSpec { candidate_nodes: Vec::new(), ..request.spec.clone() };
    let mut members = Vec::new();
    for (index, id) in request.allocations.iter().enumerate() {
        let spec = AllocationSpec { name: request.name(index + 1)?, ..common.clone() };
        check_free(state, *id, &spec)?;
        members.push((*id, spec, Box::new(request.membership(index + 1))));
    }
    let search = Search::new(state, &request.spec, &request.placement, own_nodes_only)?;
    let nodes = placement::choose(&search, &request.placement, members.len())?;
    let mut events = Vec::new();
    for ((id, mut spec, membership), node) in members.into_iter().zip(nodes) {
        spec.resource_class.clone_from(&node.spec.resource_class);
        events.extend(allocated(id, spec, node));
        events.push((Subject::Allocation(id), Event::AllocationGrouped { membership }));
        if expiry.is_some() {
            events.push((Subject::Allocation(id), Event::AllocationExpiryChanged { expiry }));
        }
    }
    Ok(events)
}

fn allocated(id: AllocationId, spec: AllocationSpec, node: &Node) -> [(Subject, Event); 2] {
    let outcome = AllocationOutcome::Active(node.id);
    [
        (
            Subject::Allocation(id),
            Event::AllocationCreated { spec: Box::new(spec), outcome, failed_condition: None },
        ),
        (Subject::Node(node.id), Event::NodeAllocated { allocation: id }),
    ]
}

/// The failed allocation that a new one replaces, once the project has the maximum number. Its
/// other allocations are bounded by its nodes.
fn failed_to_drop(state: &State, project: &str) -> Option<AllocationId> {
    let is_failed = |it: &&Allocation| it.spec.owner == project && it.outcome.node().is_none();
    let failed = || state.allocations.values().filter(is_failed);
    if failed().count() < FAILED_PER_PROJECT_MAX {
        return None;
    }
    failed().min_by_key(|it| (it.created_at, it.id)).map(|it| it.id)
}

/// Updates the fields that do not affect the choice of node.
pub(crate) fn update(
    state: &State,
    id: AllocationId,
    expected_version: Option<u64>,
    name: Option<&NodeName>,
    extra: &JsonMap,
) -> Decision {
    let before = existing(state, id)?;
    if let Some(expected) = expected_version.filter(|expected| *expected != before.version) {
        let node = format!("allocation {id}");
        return Err(ErrorKind::VersionConflict { node, expected, current: before.version }.into());
    }
    check_name(state, id, name)?;
    let spec = AllocationSpec { name: name.cloned(), extra: extra.clone(), ..before.spec.clone() };
    if spec == before.spec {
        return Ok(Vec::new());
    }
    Ok(vec![(Subject::Allocation(id), Event::AllocationUpdated { spec: Box::new(spec) })])
}

fn existing(state: &State, id: AllocationId) -> Result<&Allocation, RequestError> {
    state.allocation(id).ok_or_else(|| RequestError::not_found("allocation", &id.to_string()))
}

/// Deletes an allocation and releases its node. A deployed node is released by `undeploy`.
pub(crate) fn delete(state: &State, id: AllocationId) -> Decision {
    let node = existing(state, id)?.outcome.node().and_then(|node| state.node(node));
    let Some(node) = node.filter(|node| node.allocation == Some(id)) else {
        return Ok(vec![(Subject::Allocation(id), Event::AllocationDeleted {})]);
    };
    // A project that has lost the node cannot undeploy it.
    let is_lost = state.former_user(node) == Some(&existing(state, id)?.spec.owner);
    let is_lost = is_lost || state.has_foreign_allocation(node);
    if !is_idle(node.provision.state) && node.maintenance.is_none() && !is_lost {
        return Err(ErrorKind::IllegalTransition {
            node: node.label(),
            state: node.provision.state,
            verb: "delete of its allocation".to_owned(),
            allowed: node.provision.state.verbs(),
        }
        .into());
    }
    let mut events = released(node);
    // On the site's node, nothing else records that the request is that project's.
    let is_for_project =
        node.spec.tenant().is_empty() && !existing(state, id)?.spec.owner.is_empty();
    if (state.membership(id).is_some() || is_for_project) && node.deployment.is_none() {
        events.extend(expiry::without_request(state, node));
    }
    Ok(events)
}

/// Deletes all allocations or none.
pub(crate) fn delete_all(state: &State, ids: &BTreeSet<AllocationId>) -> Decision {
    let decisions: Result<Vec<_>, _> = ids.iter().map(|id| delete(state, *id)).collect();
    Ok(decisions?.into_iter().flatten().collect())
}

/// The events that end a node's allocation, if it has one.
pub(crate) fn released(node: &Node) -> Vec<(Subject, Event)> {
    let Some(id) = node.allocation else { return Vec::new() };
    vec![
        (Subject::Allocation(id), Event::AllocationDeleted {}),
        (Subject::Node(node.id), Event::NodeReturned {}),
    ]
}

fn check_free(state: &State, id: AllocationId, spec: &AllocationSpec) -> Result<(), RequestError> {
    // Ids of deleted allocations may be reused: a client that picks its own ids, as Metal3 does,
    // uses the same one for every deployment of a machine.
    if state.allocation(id).is_some() {
        return Err(taken("id", id.to_string(), "an allocation".to_owned()));
    }
    check_name(state, id, spec.name.as_ref())
}

fn check_name(
    state: &State,
    id: AllocationId,
    name: Option<&NodeName>,
) -> Result<(), RequestError> {
    match name.and_then(|name| Some((name, state.allocation_by_name(name)?.id))) {
        Some((name, holder)) if holder != id => {
            Err(taken("name", name.to_string(), format!("allocation {holder}")))
        }
        Some(_) => Ok(()),
        None => name.map_or(Ok(()), |name| check_no_group(state, name.as_str())),
    }
}

/// Groups and allocations share their names, because an order's condition takes either.
fn check_no_group(state: &State, name: &str) -> Result<(), RequestError> {
    if state.allocation_group(name).is_empty() {
        return Ok(());
    }
    Err(taken("name", name.to_owned(), "a group of allocations".to_owned()))
}

fn taken(field: &str, value: String, holder: String) -> RequestError {
    ErrorKind::AlreadyExists { field: field.to_owned(), value, holder }.into()
}

fn check_backfill<'a>(node: &'a Node, spec: &AllocationSpec) -> Result<&'a Node, RequestError> {
    let refuse = |condition: &str, reason: String| {
        let details = Details::from(Cause::NodeNotAllocatable).with("condition", condition);
        Err(RequestError::of_node(&node.label(), details, reason))
    };
    if let Some(held) = node.allocation {
        let reason = format!("{HAS_ALLOCATION} {held} already");
        return Err(RequestError::of_node(&node.label(), Cause::NodeAllocated, reason));
    }
    if node.provision.state == ProvisionState::Deleting {
        return refuse(
            "available",
            "is being undeployed, which would end the allocation".to_owned(),
        );
    }
    let class = &node.spec.resource_class;
    if !spec.resource_class.is_empty() && spec.resource_class != *class {
        return refuse(
            "resource_class",
            format!("has resource class `{class}`, not `{}`", spec.resource_class),
        );
    }
    if !spec.traits.is_subset(&node.spec.traits) {
        return refuse("traits", "does not have all the traits".to_owned());
    }
    Ok(node)
}
