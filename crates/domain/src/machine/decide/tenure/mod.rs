//! Labels writes, hands items over and sweeps them. [`crate::model::tenure`] has the model.

mod automatic;
pub(super) mod hand_over;
mod sweep;
mod writes;

use std::borrow::Cow;
use std::collections::BTreeMap;

use crate::machine::rules::tenancy::Derivation;
use crate::machine::{CommandBody, Event, ProvisionVerb, State, Subject};
use crate::model::RequestError;
use crate::model::ids::NodeId;
use crate::model::node::{DeploymentSpec, Node, PlanKind, ProvisionState, Trigger, Verb};
use crate::model::order::{AllocationCondition, Terms};
use crate::model::tenure::{Item, Tenure};

type Events = Vec<(Subject, Event)>;

/// The effects of one decision on a node, as far as its tenure depends on them.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    changes_projects: bool,
    /// Whether `instance_info` now names another project than before.
    replaces_instance: bool,
    /// The transitions that the node has made.
    transitions: Vec<(Trigger, ProvisionState)>,
    starts_deployment: bool,
    /// Whether the order deploys the instance that `instance_info` describes.
    deploys_instance: bool,
    ends_deployment: bool,
}

/// The functions that follow each decision. Each sees the events of those before it.
pub(crate) const FOLLOWERS: [fn(&State, &Node, &Effects) -> Events; 5] =
    [automatic::end_lease, automatic::start_lease, sweep::pass_on, sweep::sweep, label_data];

/// Adds the users of a deployment or an adoption to the label of the disks, once it may write them.
fn label_data(state: &State, node: &Node, _: &Effects) -> Events {
    let may_write = node.current_step().is_some_and(|(plan, ..)| {
        [PlanKind::Deploy, PlanKind::Adopt].contains(&plan.kind) && !plan.awaits_erasure()
    });
    let users = if may_write { state.unrecorded_users(node) } else { Vec::new() };
    let label = |user| Event::NodeLabelled { items: vec![Item::Data], tenure: Some(user) };
    of_node(node, users.into_iter().map(label))
}

impl Effects {
    /// Reads the events of a decision, which are not folded into `state` yet.
    pub(crate) fn of(
        state: &State,
        body: Option<&CommandBody>,
        events: &Events,
    ) -> BTreeMap<NodeId, Self> {
        let mut all = BTreeMap::<_, Self>::new();
        for (subject, event) in events {
            let Subject::Node(id) = subject else { continue };
            let Some(node) = state.node(*id) else { continue };
            let effects = all.entry(*id).or_default();
            if let Event::NodeUpdated { spec, .. } = event {
                effects.changes_projects |= Tenure::of(spec) != Tenure::of(&node.spec);
                let [old, new] = [&node.spec, spec].map(|it| it.instance_project());
                effects.replaces_instance |=
                    old.zip(new).is_some_and(|it| it.0 != it.1 && it.1 != spec.lessee);
            } else if let Event::ProvisionStateChanged { trigger, to, .. } = event {
                effects.transitions.push((*trigger, *to));
            }
            effects.starts_deployment |=
                matches!(event, Event::DeploymentRequested { .. }) && node.deployment.is_none();
            effects.deploys_instance = body.is_some_and(automatic::deploys_instance);
            effects.ends_deployment |= matches!(event, Event::DeploymentCleared {});
        }
        all
    }

    fn has(&self, verb: Verb) -> bool {
        self.transitions.iter().any(|it| it.0 == Trigger::Verb(verb))
    }
}

fn of_node(node: &Node, events: impl IntoIterator<Item = Event>) -> Events {
    events.into_iter().map(|it| (Subject::Node(node.id), it)).collect()
}

/// Adds the hand-overs and the labels that a command's events bring.
pub(super) fn complete(
    state: &State,
    body: &CommandBody,
    terms: &Terms,
    events: &mut Events,
) -> Result<(), RequestError> {
    let mut added = Vec::new();
    for (subject, event) in events.iter() {
        let Subject::Node(id) = subject else { continue };
        let Some(node) = state.node(*id) else { continue };
        // The project may have lost the node since the member checked its request.
        if terms.project.as_ref().is_some_and(|it| !Tenure::of(&node.spec).admits(it)) {
            return Err(RequestError::not_found("node", &id.to_string()));
        }
        if let Event::NodeUpdated { spec, .. } = event
            && !matches!(body, CommandBody::HandOverNodes { .. })
        {
            added.extend(of_node(node, hand_over::implied(state, node, spec)));
        }
        if matches!(event, Event::DeploymentRequested { .. }) {
            added.extend(of_node(node, renewed_allocation(state, node, terms)));
        }
    }
    if !terms.keeps_labels {
        added.extend(writes::labels(state, body, terms, events));
    }
    // The outcome of a command names the subject of its first event.
    if let CommandBody::UpdatePort { port, .. } = body
        && let Some(port) =
            state.ports().get(*port).filter(|_| events.is_empty() && !added.is_empty())
    {
        events
            .push((Subject::Port(port.id), Event::PortUpdated { spec: port.spec.clone().into() }));
    }
    added.extend(automatic::mark(state, body, terms)?);
    events.extend(added);
    Ok(())
}

/// An allocation without an owner belongs to the tenure of the order that deploys for it.
pub(super) fn renewed_allocation(state: &State, node: &Node, terms: &Terms) -> Option<Event> {
    let AllocationCondition::Is(id) = terms.allocation? else { return None };
    let current = Tenure::of(&node.spec);
    let is_older = !state.label(node, &Item::Allocation).belongs_to(&current);
    (is_older && state.allocation(id)?.spec.owner.is_empty())
        .then(|| Event::NodeLabelled { items: vec![Item::Allocation], tenure: Some(current) })
}

/// The terms of a command, with the label of a rebuild.
pub(super) fn terms_of<'a>(state: &State, body: &CommandBody, terms: &'a Terms) -> Cow<'a, Terms> {
    if let CommandBody::Provision { node, verb: ProvisionVerb::Rebuild(spec), .. } = body
        && let Some(node) = state.node(*node)
    {
        return terms_of_rebuild(state, node, spec.as_deref(), terms);
    }
    Cow::Borrowed(terms)
}

/// Derives the label of a rebuild, unless the member that has completed its request has done so.
pub(super) fn terms_of_rebuild<'a>(
    state: &State,
    node: &Node,
    requested: Option<&DeploymentSpec>,
    terms: &'a Terms,
) -> Cow<'a, Terms> {
    if terms.labels.is_some() || !state.has_changed_hands(node) {
        return Cow::Borrowed(terms);
    }
    let mut from = Derivation::default();
    // A member may have completed the request just before the node changed hands.
    let is_completed = terms.replaces.is_some();
    if let Some(spec) = requested.filter(|_| !is_completed)
        && let Some(basis) = state.rebuild_basis(node, spec.uses_disks())
        && let Ok(merged) = state.inherit(node, None, terms, spec.clone())
    {
        from.request(spec);
        from.complete(basis, terms, spec, &merged);
    } else {
        node.deployment.iter().for_each(|it| from.inherit(it));
    }
    let labels = state.inherited_labels(node, terms.project.as_deref(), &from);
    Cow::Owned(Terms { labels: Some(labels), ..terms.clone() })
}
