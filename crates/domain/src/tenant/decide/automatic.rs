//! Ironic's automatic lessee: a lease that ends with its deployment, or with the allocation that
//! has started it.

use super::hand_over::{event, transfers};
use super::{Effects, Events, of_node};
use crate::machine::{CommandBody, Event, State, Subject};
use crate::model::Invalid;
use crate::node::{FieldChange, Node, NodeSpec, Verb};
use crate::order::Action;
use crate::site::settings::AUTOMATIC_LESSEE;
use crate::tenant::{Item, Tenure};

/// The longest name of a lessee, as in Ironic.
const NAME_BYTES_MAX: usize = 255;

/// A `project_id` may be left over, so it says nothing about any other order.
pub(super) fn deploys_instance(body: &CommandBody) -> bool {
    matches!(body.action(), Some(Action::Deploy(order)) if order.is_instance)
}

/// Records the caller's statement about the lessee of a new or updated node.
#[expect(clippy::wildcard_enum_match_arm, reason = "other commands make no such statement")]
pub(super) fn mark(state: &State, body: &CommandBody) -> Result<Events, Invalid> {
    let (id, lessee, is_automatic) = match body {
        CommandBody::CreateNode { node, spec, has_automatic_lessee: true, .. } => {
            (*node, spec.lessee.clone(), true)
        }
        CommandBody::UpdateNode { node, changes, .. } => {
            let stated = changes.iter().rev().find_map(|change| match change {
                FieldChange::AutomaticLessee(is_automatic) => Some(*is_automatic),
                _ => None,
            });
            let (Some(node), Some(is_automatic)) = (state.node(*node), stated) else {
                return Ok(Vec::new());
            };
            let mut spec = NodeSpec::clone(&node.spec);
            changes.iter().for_each(|change| change.apply(&mut None, &mut spec));
            (node.id, spec.lessee, is_automatic)
        }
        _ => return Ok(Vec::new()),
    };
    if is_automatic && lessee.is_empty() {
        return Err(Invalid::new("automatic_lessee", "true", "needs a lessee; set one"));
    }
    let project = is_automatic.then_some(lessee);
    let is_new = project != state.parts(id).tenures.automatic_lessee;
    Ok(Vec::from_iter(
        is_new.then_some((Subject::Node(id), Event::AutomaticLesseeChanged { project })),
    ))
}

/// Leases the node to the project for which it has just been given a deployment.
pub(super) fn start_lease(state: &State, node: &Node, effects: &Effects) -> Events {
    let applies = effects.starts_deployment
        && effects.deploys_instance
        && node.spec.lessee.is_empty()
        && state.site().setting(AUTOMATIC_LESSEE) == Some(true);
    let project = node.spec.instance_project();
    let is_valid = |name: &&str| (1..=NAME_BYTES_MAX).contains(&name.len());
    let Some(project) = project.filter(|_| applies).filter(is_valid) else { return Vec::new() };
    let spec = NodeSpec { lessee: project.to_owned(), ..NodeSpec::clone(&node.spec) };
    let old = Tenure::of(&node.spec);
    let new = Tenure::of(&spec);
    let instance = transfers(state, node, |item, from| {
        let is_older = matches!(
            item,
            Item::Disks | Item::Data | Item::Preparation | Item::Medium | Item::MediumRequest
        );
        (!is_older && (*from == old || *from == old.prepared())).then(|| new.clone())
    });
    let update = Event::NodeUpdated { name: node.name.clone(), spec: spec.into() };
    let mark = Event::AutomaticLesseeChanged { project: Some(project.to_owned()) };
    of_node(node, [Some(update), event(instance), Some(mark)].into_iter().flatten())
}

/// The lease outlasts a failed adoption, whose system still runs, until the node is provided.
pub(super) fn end_lease(state: &State, node: &Node, effects: &Effects) -> Events {
    let allocation = node.allocation.and_then(|id| state.allocation(id));
    if allocation.is_some_and(|it| !it.spec.owner.is_empty() && it.spec.owner == node.spec.lessee) {
        return Vec::new();
    }
    let is_returned = effects.ends_deployment || effects.ends_allocation;
    let is_over = (is_returned && state.system(node).is_none()) || effects.has(Verb::Provide);
    let ends = (is_over && node.deployment.is_none())
        || (effects.replaces_instance && node.deployment.is_some());
    if state.tenures(node).automatic_lessee.is_none() || !ends {
        return Vec::new();
    }
    let spec = NodeSpec { lessee: String::new(), ..NodeSpec::clone(&node.spec) };
    let update = Event::NodeUpdated { name: node.name.clone(), spec: spec.into() };
    let update = state.has_automatic_lessee(node).then_some(update);
    of_node(node, update.into_iter().chain([Event::AutomaticLesseeChanged { project: None }]))
}
