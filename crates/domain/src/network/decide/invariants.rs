//! Refuses a change whose resulting state newly breaks the isolation of tenants. A state that
//! breaks it already can still be changed, and so repaired.

use crate::machine::{CommandBody, Event, State, Subject};
use crate::model::Invalid;
use crate::network::rules::isolation::{conflicts, has_other_claims, network_for_former_user};
use crate::node::Node;
use crate::site::SiteChange;

const FORMER_SYSTEM: &str = "an earlier tenant's system would be moved to a new network; give the \
                             node back to that project for the change, or undeploy it first";

pub(crate) fn check(
    state: &State,
    body: &CommandBody,
    events: &[(Subject, Event)],
) -> Result<(), Invalid> {
    if moves_by_plan(body) {
        return Ok(());
    }
    let touched = state.nodes_to_place(events);
    let setting = events.iter().find_map(|(_, event)| vlan_setting(event));
    if touched.is_empty() && setting.is_none() {
        return Ok(());
    }
    let mut after = state.clone();
    for (subject, event) in events {
        after.suppose(subject.clone(), event.clone());
    }
    let refusal = |node: &Node, finding: &str| {
        Invalid::new("node", &node.label(), format!("cannot be changed in this way: {finding}"))
    };
    let mut nodes: Vec<_> = touched.into_iter().filter_map(|id| after.node(id)).collect();
    let misplaced =
        nodes.iter().find_map(|node| Some((*node, network_for_former_user(state, &after, node)?)));
    if setting.is_some() {
        nodes = after.nodes().collect();
    } else {
        nodes.retain(|node| {
            has_other_claims(state, &after, node) || has_other_driver_info(state, node)
        });
    }
    let found = conflicts(&after, nodes.iter().copied());
    let known = conflicts(state, found.iter().filter_map(|it| state.node(it.node)));
    let new = found.difference(&known).find_map(|it| Some((after.node(it.node)?, it)));
    match (new, setting) {
        (None, _) => misplaced.map_or(Ok(()), |(node, segment)| {
            Err(refusal(node, &format!("with {segment}, {FORMER_SYSTEM}")))
        }),
        (Some((node, conflict)), None) if hands_over(events) => {
            let remedy = "name all nodes on that network in one `bessemer node set --keep-system`";
            Err(refusal(node, &format!("{conflict}; or {remedy}")))
        }
        (Some((node, conflict)), None) => Err(refusal(node, &conflict.to_string())),
        (Some((node, conflict)), Some(key)) => {
            let reason = format!("is refused because of node {}: {conflict}", node.label());
            Err(Invalid::new(key, after.site().value(key), reason))
        }
    }
}

/// An order or a report must not be refused for the state of the network: an abort has to work, and
/// a report is a fact. Each of their moves is checked against the invariant when it starts.
fn moves_by_plan(body: &CommandBody) -> bool {
    match body.action() {
        Some(action) => action.verb().is_some(),
        None => matches!(body, CommandBody::ReportStep { .. } | CommandBody::Observe { .. }),
    }
}

fn hands_over(events: &[(Subject, Event)]) -> bool {
    events.iter().any(|(_, event)| matches!(event, Event::NodeHandedOver { .. }))
}

/// `driver_info` can name the node's own service networks.
fn has_other_driver_info(before: &State, node: &Node) -> bool {
    before.node(node.id).is_some_and(|old| old.spec.driver_info != node.spec.driver_info)
}

fn vlan_setting(event: &Event) -> Option<&str> {
    let Event::SiteChanged { change } = event else { return None };
    let SiteChange::Setting { key, .. } = &**change else { return None };
    key.starts_with("ironic_networking.").then_some(key)
}
