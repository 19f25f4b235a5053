//! Assigns nodes to allocations. The log serialises requests, so no node is assigned twice and no
//! caller has to retry.

mod conditions;
pub(crate) mod expiry;
pub(crate) mod group;
mod placement;

use std::collections::BTreeSet;

use self::conditions::Search;
use crate::allocation::rules::is_idle;
use crate::allocation::{Allocation, AllocationOutcome, AllocationSpec, NO_NODE_FITS, Placement};
use crate::machine::decide::decision::Decision;
use crate::machine::decide::guards::known;
use crate::machine::{Event, State, Subject};
use crate::model::ids::{AllocationId, NodeId, NodeName};
use crate::model::json::JsonMap;
use crate::model::{Cause, Details, ErrorKind, HAS_ALLOCATION, Invalid, RequestError};
use crate::node::{Node, NodeSpec, ProvisionState};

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
        return Ok(allocated(id, spec.clone(), check_backfill(state, known(state, node)?, spec)?));
    }
    let anywhere = Placement::default();
    let search = Search::new(state, spec, &anywhere, own_nodes_only)?;
    let shortage = match placement::choose(&search, &anywhere, &[], 1) {
        Ok(nodes) => return Ok(allocated(id, spec.clone(), nodes[0])),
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

fn allocated(id: AllocationId, spec: AllocationSpec, node: &Node) -> Vec<(Subject, Event)> {
    let taken = take(id, &spec.owner, node);
    let outcome = AllocationOutcome::Active(node.id);
    let created =
        Event::AllocationCreated { spec: Box::new(spec), outcome, failed_condition: None };
    [(Subject::Allocation(id), created)].into_iter().chain(taken).collect()
}

/// The node's events. An unused node of the site is leased to the allocation's owner.
fn take(allocation: AllocationId, owner: &str, node: &Node) -> Vec<(Subject, Event)> {
    let mut events = Vec::new();
    if !owner.is_empty() && node.spec.tenant().is_empty() && node.deployment.is_none() {
        let spec = NodeSpec { lessee: owner.to_owned(), ..NodeSpec::clone(&node.spec) };
        events.push(Event::NodeUpdated { name: node.name.clone(), spec: spec.into() });
        events.push(Event::AutomaticLesseeChanged { project: Some(owner.to_owned()) });
    }
    events.push(Event::NodeAllocated { allocation });
    events.into_iter().map(|event| (Subject::Node(node.id), event)).collect()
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

fn check_backfill<'a>(
    state: &State,
    node: &'a Node,
    spec: &AllocationSpec,
) -> Result<&'a Node, RequestError> {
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
    // A running system stays where it is. Nova and Metal3 claim a free node in this way.
    let is_free = node.provision.state == ProvisionState::Available;
    if is_free && node.spec.retired.is_some() {
        return refuse("retired", "is retired; use another node".to_owned());
    }
    if is_free && let Some(source) = state.unfit_by(node) {
        let reason =
            format!("has a critical alert from `{source}`; repair it, or use another node");
        return Err(RequestError::of_node(&node.label(), Cause::NodeUnfit, reason));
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
