//! Reads the values of an [`Expectation`] from the state, and compares them.

use super::previewed_work::signature;
use crate::machine::{Event, State, Subject};
use crate::model::{Cause, Invalid, RequestError, Topic};
use crate::network::rules::add_network_steps;
use crate::node::Node;
use crate::order::{Expectation, ExpectedDisks, ExpectedMachine, ExpectedOccupant};
use crate::plan::rules::is_cleaned;
use crate::plan::{Plan, PlanKind};

/// The running plan, and the one that follows it without another order.
pub(crate) fn plans_of(state: &State, node: &Node) -> Vec<Plan> {
    let Some((plan, ..)) = node.current_step() else { return Vec::new() };
    let cleans = plan.kind == PlanKind::Undeploy && is_cleaned(state, node);
    let cleaning = cleans.then(|| state.cleaning_plan(plan.id, node));
    let pending = node.pending_deployment().map(|it| state.deploy_plan(it.id, node, &it.spec));
    let mut plans: Vec<_> = [plan.clone()].into_iter().chain(cleaning).chain(pending).collect();
    plans.iter_mut().for_each(|plan| add_network_steps(state, node, plan));
    plans
}

/// The values for an order that has these events.
pub(crate) fn read(
    state: &State,
    events: &[(Subject, Event)],
    facts: &str,
) -> Result<Expectation, Invalid> {
    let (before, after) = state.dry_run(events)?;
    let node = after.node(before.id).unwrap_or(before);
    let policy = after.disk_policy(node).unwrap_or_default();
    let names =
        |plan: &Plan| plan.steps.iter().map(|it| signature(&after, node, &it.step)).collect();
    Ok(Expectation {
        facts: facts.to_owned(),
        node: node.id,
        machine: ExpectedMachine {
            identity: before.identity(),
            is_disputed: state.warnings(node.id).contains_key(&Topic::Machine),
        },
        occupant: ExpectedOccupant {
            deployment: before.deployment.as_ref().map(|it| it.id),
            allocation: before.allocation,
            owner: before.spec.owner.clone(),
            lessee: before.spec.lessee.clone(),
            since: before.provision.since,
        },
        disks: ExpectedDisks {
            inventory: node.inventory.as_ref().map(|it| it.disks.clone()).unwrap_or_default(),
            root: after.root_disk(node),
            root_hints: node.deployment.as_ref().map(|it| it.spec.root_device.clone()),
            protected: policy.skip,
            protected_volumes: policy.skip_volumes.into_iter().collect(),
        },
        plans: plans_of(&after, node).iter().map(|plan| (plan.kind, names(plan))).collect(),
        previewed: None,
    })
}

/// The events for an order whose expectation holds.
pub(crate) fn confirm(
    state: &State,
    events: &[(Subject, Event)],
    expected: &Expectation,
) -> Result<Vec<(Subject, Event)>, RequestError> {
    let Expectation { facts, node, machine, occupant, disks, plans, previewed: _ } =
        read(state, events, &expected.facts)?;
    let label = state.node(node).map(Node::label).unwrap_or_default();
    check_unchanged(
        &label,
        [
            node == expected.node,
            machine == expected.machine,
            occupant == expected.occupant,
            disks == expected.disks,
            plans == expected.plans,
        ],
    )
    .map_err(|it| RequestError::of_node(&label, Cause::PreviewOutdated, it.reason))?;
    let previewed = expected.previewed.clone().map(|previewed| Event::DisksPreviewed { previewed });
    let events = std::iter::once(Event::PreviewConfirmed { facts }).chain(previewed);
    Ok(events.map(|event| (Subject::Node(node), event)).collect())
}

/// Refuses an order unless each part of its preview is unchanged.
pub(crate) fn check_unchanged(
    node: &str,
    parts: impl IntoIterator<Item = bool>,
) -> Result<(), Invalid> {
    let names = ["id", "machine", "occupant or state", "disks", "image or steps"];
    let changed: Vec<_> = parts
        .into_iter()
        .zip(names)
        .filter_map(|(is_same, name)| (!is_same).then_some(name))
        .collect();
    if changed.is_empty() {
        return Ok(());
    }
    let reason = format!(
        "differs from the preview in: {}. Nothing was done; preview it again",
        changed.join(", ")
    );
    Err(Invalid::new("node", node, reason))
}
