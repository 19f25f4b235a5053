//! Labels writes, hands items over and sweeps them. [`crate::tenant`] has the model.

mod automatic;
pub(crate) mod hand_over;
mod sweep;
mod writes;

use std::collections::BTreeMap;

use crate::machine::{Command, CommandBody, Event, State, Subject};
use crate::model::RequestError;
use crate::model::ids::NodeId;
use crate::node::{Node, ProvisionState, Trigger, Verb};
use crate::order::{AllocationCondition, Order};
use crate::plan::PlanKind;
use crate::tenant::{Item, Tenure};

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
    ends_allocation: bool,
    /// The lessee before the decision.
    lessee: String,
}

/// The functions that follow each decision. Each sees the events of those before it.
pub(crate) const FOLLOWERS: [fn(&State, &Node, &Effects) -> Events; 6] = [
    automatic::end_lease,
    automatic::start_lease,
    announce_lease,
    sweep::pass_on,
    sweep::sweep,
    label_data,
];

/// The events by which a change of lessee can be billed.
fn announce_lease(_: &State, node: &Node, effects: &Effects) -> Events {
    let (before, now) = (&effects.lessee, &node.spec.lessee);
    let mut events = Vec::new();
    if before != now && !before.is_empty() {
        events.push(Event::LeaseEnded { project: before.clone() });
    }
    if before != now && !now.is_empty() {
        events.push(Event::LeaseStarted { project: now.clone(), allocation: node.allocation });
    }
    of_node(node, events)
}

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
            let effects = all
                .entry(*id)
                .or_insert_with(|| Self { lessee: node.spec.lessee.clone(), ..Self::default() });
            if let Event::NodeUpdated { spec, .. } = event {
                effects.changes_projects |= Tenure::of(spec) != Tenure::of(&node.spec);
                let [old, new] = [&node.spec, spec].map(|it| it.instance_project());
                effects.replaces_instance |=
                    old.zip(new).is_some_and(|it| it.0 != it.1 && it.1 != spec.lessee);
            } else if let Event::ProvisionStateChanged { trigger, to, .. } = event {
                effects.transitions.push((*trigger, *to));
            }
            if matches!(event, Event::NodeReturned {}) {
                effects.ends_allocation = true;
                effects.changes_projects |=
                    node.deployment.is_none() && state.has_automatic_lessee(node);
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
pub(crate) fn complete(
    state: &State,
    command: &Command,
    events: &mut Events,
) -> Result<(), RequestError> {
    let body = &command.body;
    let project = writing_project(command);
    let mut added = Vec::new();
    for (subject, event) in events.iter() {
        let Subject::Node(id) = subject else { continue };
        let Some(node) = state.node(*id) else { continue };
        // The project may have lost the node since the member checked its request.
        if project.is_some_and(|project| !Tenure::of(&node.spec).admits(project)) {
            return Err(RequestError::not_found("node", &id.to_string()));
        }
        if let Event::NodeUpdated { spec, .. } = event
            && !matches!(body, CommandBody::HandOverNodes { .. })
        {
            added.extend(of_node(node, hand_over::implied(state, node, spec)));
        }
        if let (Event::DeploymentRequested { .. }, Some(order)) = (event, body.order()) {
            added.extend(of_node(node, renewed_allocation(state, node, order)));
        }
    }
    added.extend(writes::labels(state, body, project, events));
    // The outcome of a command names the subject of its first event.
    if let CommandBody::UpdatePort { port, .. } = body
        && let Some(port) =
            state.ports().get(*port).filter(|_| events.is_empty() && !added.is_empty())
    {
        events
            .push((Subject::Port(port.id), Event::PortUpdated { spec: port.spec.clone().into() }));
    }
    added.extend(automatic::mark(state, body)?);
    events.extend(added);
    Ok(())
}

/// An allocation without an owner belongs to the tenure of the order that deploys for it.
fn renewed_allocation(state: &State, node: &Node, order: &Order) -> Option<Event> {
    let AllocationCondition::Is(id) = order.conditions.allocation? else { return None };
    let current = Tenure::of(&node.spec);
    let is_older = !state.label(node, &Item::Allocation).belongs_to(&current);
    (is_older && state.allocation(id)?.spec.owner.is_empty())
        .then(|| Event::NodeLabelled { items: vec![Item::Allocation], tenure: Some(current) })
}

/// The project that acts on a node or writes its fields. A port or a volume that an owner writes
/// is prepared for the next lessee, as an operator's is.
fn writing_project(command: &Command) -> Option<&str> {
    use CommandBody::{CreateNode, HandOverNodes, UpdateNode};
    let is_for_node = matches!(
        command.body,
        CommandBody::Order(_) | CreateNode { .. } | UpdateNode { .. } | HandOverNodes { .. }
    );
    if is_for_node { command.project.as_deref() } else { None }
}
