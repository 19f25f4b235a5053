//! Assigns nodes to allocations. The log serialises requests, so no node is assigned twice and no
//! caller has to retry.

use super::decision::Decision;
use super::guards::known;
use crate::machine::{Event, State, Subject};
use crate::model::allocation::{Allocation, AllocationOutcome, AllocationSpec};
use crate::model::ids::{AllocationId, NodeId, NodeName};
use crate::model::json::JsonMap;
use crate::model::node::{Node, ProvisionState};
use crate::model::{FeatureLevel, HAS_ALLOCATION, Invalid, Rejection};

const FAILED_PER_PROJECT_MAX: usize = 100;

/// Allocates a matching node: the one with the allocation's name, else the one available longest.
/// With `backfill`, allocates that node even if it is in use.
pub(super) fn create(
    state: &State,
    id: AllocationId,
    spec: &AllocationSpec,
    backfill: Option<NodeId>,
    own_nodes_only: bool,
) -> Decision {
    check_free(state, id, spec)?;
    spec.check(backfill.is_some())?;
    let created = |outcome: AllocationOutcome| {
        let spec = Box::new(spec.clone());
        (Subject::Allocation(id), Event::AllocationCreated { spec, outcome })
    };
    let failed =
        |reason| created(AllocationOutcome::Error(cleaning_reason(state, spec).unwrap_or(reason)));
    let chosen = match backfill {
        Some(node) => Some(check_backfill(known(state, node)?, spec)?),
        None => choose(state, spec, own_nodes_only)?,
    };
    Ok(match chosen {
        Some(node) => vec![
            created(AllocationOutcome::Active(node.id)),
            (Subject::Node(node.id), Event::NodeAllocated { allocation: id }),
        ],
        None if own_nodes_only => {
            check_failed_count(state, &spec.owner)?;
            // A count of the site's nodes would leak information about other projects.
            let reason = format!(
                "no node fits: the project has no node of resource class `{}` with these traits \
                 that is `available`, not in maintenance, not allocated and not leased to another",
                spec.resource_class
            );
            vec![failed(reason)]
        }
        None => vec![failed(no_match_reason(state, spec))],
    })
}

/// A project's other allocations are bounded by its nodes.
fn check_failed_count(state: &State, project: &str) -> Result<(), Invalid> {
    let is_failed = |it: &&Allocation| it.spec.owner == project && it.outcome.node().is_none();
    if state.feature_level < FeatureLevel::ISOLATES_TENANTS
        || state.allocations.values().filter(is_failed).count() < FAILED_PER_PROJECT_MAX
    {
        return Ok(());
    }
    let reason = format!(
        "has no node that fits, and {FAILED_PER_PROJECT_MAX} failed allocations already; delete \
         those first"
    );
    Err(Invalid::new("project", project, reason))
}

/// Updates the fields that do not affect the choice of node.
pub(super) fn update(
    state: &State,
    id: AllocationId,
    expected_version: Option<u64>,
    name: Option<&NodeName>,
    extra: &JsonMap,
) -> Decision {
    let before = existing(state, id)?;
    if let Some(expected) = expected_version.filter(|expected| *expected != before.version) {
        let node = format!("allocation {id}");
        return Err(Rejection::VersionConflict { node, expected, current: before.version });
    }
    check_name(state, id, name)?;
    let spec = AllocationSpec { name: name.cloned(), extra: extra.clone(), ..before.spec.clone() };
    if spec == before.spec {
        return Ok(Vec::new());
    }
    Ok(vec![(Subject::Allocation(id), Event::AllocationUpdated { spec: Box::new(spec) })])
}

fn existing(state: &State, id: AllocationId) -> Result<&Allocation, Rejection> {
    state.allocation(id).ok_or_else(|| Rejection::NotFound {
        kind: "allocation".to_owned(),
        reference: id.to_string(),
    })
}

/// Deletes an allocation and releases its node. A deployed node is released by `undeploy`.
pub(super) fn delete(state: &State, id: AllocationId) -> Decision {
    let node = existing(state, id)?.outcome.node().and_then(|node| state.node(node));
    let Some(node) = node.filter(|node| node.allocation == Some(id)) else {
        return Ok(vec![(Subject::Allocation(id), Event::AllocationDeleted {})]);
    };
    if !is_idle(node.provision.state) && node.maintenance.is_none() {
        return Err(Rejection::IllegalTransition {
            node: node.label(),
            state: node.provision.state,
            verb: "delete of its allocation".to_owned(),
            allowed: node.provision.state.verbs(),
        });
    }
    Ok(released(node))
}

/// The events that end a node's allocation, if it has one.
pub(super) fn released(node: &Node) -> Vec<(Subject, Event)> {
    let Some(id) = node.allocation else { return Vec::new() };
    vec![
        (Subject::Allocation(id), Event::AllocationDeleted {}),
        (Subject::Node(node.id), Event::NodeReturned {}),
    ]
}

/// Whether a node in this state holds no user workload.
const fn is_idle(state: ProvisionState) -> bool {
    matches!(
        state,
        ProvisionState::Enroll
            | ProvisionState::Manageable
            | ProvisionState::Available
            | ProvisionState::InspectFailed
            | ProvisionState::AdoptFailed
            | ProvisionState::CleanFailed
    )
}

fn check_free(state: &State, id: AllocationId, spec: &AllocationSpec) -> Result<(), Rejection> {
    // Ids of deleted allocations may be reused: a client that picks its own ids, as Metal3 does,
    // uses the same one for every deployment of a machine.
    if state.allocation(id).is_some() {
        return Err(taken("id", id.to_string(), "an allocation".to_owned()));
    }
    check_name(state, id, spec.name.as_ref())
}

fn check_name(state: &State, id: AllocationId, name: Option<&NodeName>) -> Result<(), Rejection> {
    match name.and_then(|name| Some((name, state.allocation_by_name(name)?.id))) {
        Some((name, holder)) if holder != id => {
            Err(taken("name", name.to_string(), format!("allocation {holder}")))
        }
        Some(_) | None => Ok(()),
    }
}

fn taken(field: &str, value: String, holder: String) -> Rejection {
    Rejection::AlreadyExists { field: field.to_owned(), value, holder }
}

fn check_backfill<'a>(node: &'a Node, spec: &AllocationSpec) -> Result<&'a Node, Rejection> {
    let refuse = |reason: String| Err(Invalid::new("node", &node.label(), reason).into());
    if let Some(held) = node.allocation {
        return refuse(format!("{HAS_ALLOCATION} {held} already"));
    }
    if node.provision.state == ProvisionState::Deleting {
        return refuse("is being undeployed, which would end the allocation".to_owned());
    }
    let class = &node.spec.resource_class;
    if !spec.resource_class.is_empty() && spec.resource_class != *class {
        return refuse(format!("has resource class `{class}`, not `{}`", spec.resource_class));
    }
    if !spec.traits.is_subset(&node.spec.traits) {
        return refuse("does not have all the traits".to_owned());
    }
    Ok(node)
}

fn choose<'a>(
    state: &'a State,
    spec: &'a AllocationSpec,
    own_nodes_only: bool,
) -> Result<Option<&'a Node>, Rejection> {
    let fits = |node: &&Node| {
        fits(state, node, spec) && (!own_nodes_only || node.spec.tenant() == spec.owner)
    };
    let named = spec.name.as_ref().and_then(|name| state.node_by_name(name));
    if spec.candidate_nodes.is_empty() {
        let others = state.offered(&spec.resource_class);
        return Ok(named.into_iter().chain(others).find(fits));
    }
    let mut candidates = Vec::new();
    for id in &spec.candidate_nodes {
        candidates.push(known(state, *id)?);
    }
    candidates.sort_by_key(|node| Some(node.id) != named.map(|named| named.id));
    Ok(candidates.into_iter().find(fits))
}

fn fits(state: &State, node: &Node, spec: &AllocationSpec) -> bool {
    matches(state, node, spec) && !state.is_uncleaned_for(node, &spec.owner)
}

/// Names a node of the allocation's project that lacks only a cleaning.
fn cleaning_reason(state: &State, spec: &AllocationSpec) -> Option<String> {
    let node = state.offered(&spec.resource_class).find(|node| {
        state.is_uncleaned_for(node, &spec.owner)
            && node.spec.tenant() == spec.owner
            && (spec.candidate_nodes.is_empty() || spec.candidate_nodes.contains(&node.id))
            && matches(state, node, spec)
    })?;
    Some(format!("no node fits: node {} {}", node.label(), state.uncleaned_reason(node)))
}

fn matches(state: &State, node: &Node, spec: &AllocationSpec) -> bool {
    node.is_offered()
        && !state.is_held(node.id)
        && node.spec.resource_class == spec.resource_class
        && spec.traits.is_subset(&node.spec.traits)
        && is_free_for(node, &spec.owner)
}

/// Whether the node has no tenant or belongs to `owner`. A lessee takes precedence over the node's
/// owner.
fn is_free_for(node: &Node, owner: &str) -> bool {
    let spec = &node.spec;
    let holder = if spec.lessee.is_empty() { &spec.owner } else { &spec.lessee };
    holder.is_empty() || holder == owner
}

/// Explains why no node matches, so that an operator can fix it.
fn no_match_reason(state: &State, spec: &AllocationSpec) -> String {
    if state.offered(&spec.resource_class).any(|node| state.is_held(node.id)) {
        return "no node fits; some are held since a restore, see `bessemer cluster holds`"
            .to_owned();
    }
    let offered = state.offered(&spec.resource_class).count();
    let among = match spec.candidate_nodes.len() {
        0 => String::new(),
        count => format!(" and is among the {count} candidates"),
    };
    let traits: Vec<_> = spec.traits.iter().map(ToString::to_string).collect();
    let traits = if traits.is_empty() { "none".to_owned() } else { traits.join(", ") };
    format!(
        "no node fits: {offered} of resource class `{}` are `available`, not in maintenance and not allocated; none of them has the \
         traits asked for ({traits}), is nobody's or `{}`'s{among}",
        spec.resource_class, spec.owner
    )
}
