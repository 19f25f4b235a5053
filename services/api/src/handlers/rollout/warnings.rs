//! The warnings of a rollout's plan.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_domain::State;
use bessemer_domain::firmware::baseline::Baseline;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::queries::of_selector;
use bessemer_domain::node::{Node, Verb};
use bessemer_domain::plan::Step;
use bessemer_domain::rollout::rules::stages;
use bessemer_domain::rollout::{KeyLimit, RolloutOptions, RolloutSpec, RolloutWork, Stage};
use bessemer_domain::selector::{Requirement, Selector};

use super::newest_first;
use crate::handlers::deployment::kept;
use crate::handlers::node::mistakes;

/// The most mistakes that a plan names.
const MISTAKES_MAX: usize = 20;

/// The parts that the nodes of a rollout keep from their deployments, with a count for each.
pub(super) fn kept_by_rebuilds(state: &State, spec: &RolloutSpec, nodes: &[NodeId]) -> Vec<String> {
    const WARNINGS_MAX: usize = 10;
    let mut groups = BTreeMap::<String, Vec<&Node>>::new();
    let RolloutWork::Rebuild(order) = &spec.work else { return Vec::new() };
    for node in nodes.iter().filter_map(|id| state.node(*id)) {
        let mut merged = order.clone();
        // A node whose config drive cannot be merged fails in its turn.
        if state.complete_rebuild(node, None, &mut merged).is_err() {
            continue;
        }
        for warning in kept::warnings(Some(&order.spec), &merged.spec) {
            groups.entry(warning).or_default().push(node);
        }
    }
    let describe = |(warning, nodes): (&String, &Vec<&Node>)| match nodes.len() {
        1 => format!("{}: {warning}", nodes[0].label()),
        count => format!("{} and {} more: {warning}", nodes[0].label(), count - 1),
    };
    let mut warnings: Vec<_> = groups.iter().take(WARNINGS_MAX).map(describe).collect();
    if groups.len() > WARNINGS_MAX {
        warnings.push("more nodes keep other parts; --dry-run shows them for each node".to_owned());
    }
    warnings
}

/// Warns of the nodes that the rollout deploys although they have an allocation.
pub(super) fn allocated(state: &State, spec: &RolloutSpec, nodes: &[NodeId]) -> Option<String> {
    let deployed = nodes.iter().filter(|_| spec.verb() == Verb::Deploy);
    let mut allocated =
        deployed.filter_map(|id| state.node(*id)).filter_map(|it| Some((it, it.allocation?)));
    let (node, allocation) = allocated.next()?;
    let more = match allocated.count() {
        0 => String::new(),
        count => format!(", and {count} more nodes have allocations"),
    };
    Some(format!(
        "{} is allocated to {}{more}; the rollout deploys it all the same",
        node.label(),
        state.allocation_label(allocation)
    ))
}

/// Each mistake in the nodes' settings once, with the first node that has it.
pub(super) fn mistaken(project: Option<&str>, state: &State, nodes: &[NodeId]) -> Vec<String> {
    let mut found = BTreeMap::<String, (&Node, usize)>::new();
    for node in nodes.iter().filter_map(|id| state.node(*id)) {
        for mistake in mistakes::of_node(project, state, node, &[]) {
            found.entry(mistake).and_modify(|it| it.1 += 1).or_insert((node, 0));
        }
    }
    let warning = |(mistake, (node, more)): (String, (&Node, usize))| match more {
        0 => format!("{}: {mistake}", node.label()),
        _ => format!("{} and {more} more: {mistake}", node.label()),
    };
    found.into_iter().take(MISTAKES_MAX).map(warning).collect()
}

/// The first node, and the number of the others.
fn some_of<'a>(mut nodes: impl Iterator<Item = &'a Node>) -> Option<String> {
    let first = nodes.next()?.label();
    Some(match nodes.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    })
}

/// The nodes outside of a plan that may be down during it: those whose last turn in a rollout has
/// failed, and those that another rollout has yet to finish.
fn maybe_down(state: &State, planned: &[NodeId]) -> BTreeSet<NodeId> {
    let mut nodes = BTreeSet::new();
    for rollout in newest_first(state).into_iter().rev() {
        let dismissed = rollout.turns.as_ref().map(|it| &it.dismissed);
        for (node, stage, _) in stages(state, rollout) {
            match stage {
                Stage::Skipped => false,
                Stage::Pending if rollout.standing.is_final() => false,
                Stage::Succeeded => nodes.remove(&node),
                _ if dismissed.is_some_and(|it| it.contains(&node)) => nodes.remove(&node),
                _ => nodes.insert(node),
            };
        }
    }
    &nodes - &planned.iter().copied().collect()
}

/// Warns of the nodes that a limit does not cover as expected, and of steps that drift does not.
pub(super) fn of_options(state: &State, options: &RolloutOptions, ids: &[NodeId]) -> Vec<String> {
    let nodes = || ids.iter().filter_map(|id| state.node(*id));
    let mut warnings = Vec::new();
    for KeyLimit { key, max, .. } in &options.key_limits {
        if let Some(names) = some_of(nodes().filter(|it| state.values_of(key, it).is_empty())) {
            warnings.push(format!("{names}: no {key}; all such nodes share one limit of {max}"));
            let mut selector = Selector::default();
            selector.requirements.push(Requirement::any_of(key.clone(), Vec::new()));
            let specs: Vec<_> = state.nodes().map(|it| &*it.spec).collect();
            warnings.extend(of_selector(&selector, &specs));
        }
        let values: BTreeSet<_> = nodes().flat_map(|it| state.values_of(key, it)).collect();
        let others = maybe_down(state, ids).into_iter().filter_map(|id| state.node(id));
        let near =
            others.filter(|it| state.values_of(key, it).iter().any(|it| values.contains(it)));
        warnings.extend(some_of(near).map(|names| {
            format!(
                "{names}: failed in another rollout, or still part of one; the limit for {key} \
                 counts only this rollout's nodes, so more can be down at once"
            )
        }));
    }
    for runbook in &options.runbooks {
        let name = &runbook.name;
        let baseline = Baseline::of(&runbook.steps);
        if !baseline.has_all_versions() {
            warnings.push(format!(
                "runbook {name} has an image without `version`, so every node is updated, and \
                 one that has that version already fails"
            ));
        }
        let plugin = runbook.steps.iter().find(|it| Step::asked_for((*it).clone()).needs_agent());
        if let Some(step) = plugin.filter(|_| !baseline.is_empty()) {
            warnings.push(format!(
                "a node without drift does not run step `{}` of runbook {name}",
                step.step
            ));
        }
    }
    warnings
}
