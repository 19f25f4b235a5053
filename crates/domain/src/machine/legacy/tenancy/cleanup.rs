//! Completes a change of tenant that happened while the node had a deployment. The earlier tenant's
//! request, allocation and VIFs stay as long as that deployment, however it ends.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::rules::recorded_user;
use crate::machine::decide::allocation::released;
use crate::machine::decide::request::{IMAGE_KEYS, MACHINE_KEYS, without_request};
use crate::machine::{Event, State, Subject};
use crate::model::FeatureLevel;
use crate::model::ids::NodeId;
use crate::model::node::{FieldChange, Node, NodeSpec};

/// Nodes that have changed hands since their deployment, each with that deployment's user (empty
/// for the owner or an operator) and the node's spec.
pub(crate) struct EarlierUsers(BTreeMap<NodeId, (String, Arc<NodeSpec>)>);

impl EarlierUsers {
    /// Reads the nodes of `events`, which are not folded into `state` yet.
    pub(crate) fn before(state: &State, events: &[(Subject, Event)]) -> Self {
        let isolates = state.feature_level == FeatureLevel::ISOLATES_TENANTS;
        let users = events.iter().filter(|_| isolates).filter_map(|(subject, _)| {
            let Subject::Node(id) = subject else { return None };
            let node = state.node(*id)?;
            let user = recorded_user(state, node)?;
            Some((*id, (user.to_owned(), node.spec.clone())))
        });
        Self(users.collect())
    }

    /// The events for those nodes whose deployment has ended, or has been handed over.
    pub(crate) fn cleanup(self, state: &State) -> Vec<(Subject, Event)> {
        let mut events = Vec::new();
        for (id, (user, spec)) in self.0 {
            let Some(node) = state.node(id) else { continue };
            let present = recorded_user(state, node);
            let has_ended = present.is_none() && user != spec.tenant();
            // The new system has a recorded user too if the node changed hands during its rebuild.
            let is_replaced = present.is_some_and(|it| it != user)
                && !user.is_empty()
                && (&spec.owner, &spec.lessee) == (&node.spec.owner, &node.spec.lessee);
            if is_replaced || (has_ended && is_outsider(&node.spec, &user)) {
                events.extend(without_request(node).map(|event| (Subject::Node(id), event)));
                let allocation = node.allocation.and_then(|it| state.allocation(it));
                if allocation.is_some_and(|it| is_outsider(&node.spec, &it.spec.owner)) {
                    events.extend(released(node));
                }
            } else if has_ended && node.deployment.is_some() && !node.spec.lessee.is_empty() {
                events.extend(without_config_drive(node).map(|event| (Subject::Node(id), event)));
            }
            if has_ended && node.deployment.is_none() {
                let vifs = state.attachment(id).vifs.iter();
                let detached = vifs.map(|vif| Event::VifDetached { id: vif.id.clone() });
                events.extend(detached.map(|event| (Subject::Node(id), event)));
            }
        }
        events
    }
}

/// Removes from `spec` what was set for a tenant that loses the node to `projects` before the
/// earlier tenant's system is handed over. That system's user must not read it, nor rebuild by it.
fn withdraw_request(state: &State, node: &Node, projects: &NodeSpec, spec: &mut NodeSpec) {
    let Some(user) = state.former_user(node) else { return };
    let tenant = node.spec.tenant();
    let is_returned = !tenant.is_empty() && projects.tenant() == user;
    let has_left = is_outsider(projects, tenant);
    if is_returned || has_left {
        let tenancy = &state.parts(node.id).tenancy;
        let keys = &tenancy.handover_keys;
        // An owner may have chosen a new image for the returning lessee.
        let stays = |key: &str| key == "capabilities" || (!has_left && IMAGE_KEYS.contains(&key));
        spec.instance_info.retain(|key, _| !keys.contains(key) || stays(key));
        if tenancy.has_handover_name {
            spec.instance_name.clear();
        }
    }
}

/// Whether this is a project that neither owns nor leases the node.
fn is_outsider(spec: &NodeSpec, project: &str) -> bool {
    !["", &spec.owner, &spec.lessee].contains(&project)
}

/// The owner's request stays for its lessee, but the user data of its own system does not.
fn without_config_drive(node: &Node) -> Option<Event> {
    let mut spec = NodeSpec::clone(&node.spec);
    spec.instance_info.remove("configdrive")?;
    Some(Event::NodeUpdated { name: node.name.clone(), spec: spec.into() })
}

/// Removes from `spec` what ends with a change of projects. Returns whether the allocation ends.
pub(crate) fn end_tenancy(
    state: &State,
    node: &Node,
    changes: &[FieldChange],
    spec: &mut NodeSpec,
) -> bool {
    let ends_lease =
        state.feature_level >= FeatureLevel::BINDS_ORDERS && ends_unused_lease(node, changes);
    let projects = projects_after(node, changes);
    let departed = departed(state, node, &projects);
    let is_unused = node.deployment.is_none();
    if ends_lease || (is_unused && !departed.is_empty()) {
        spec.instance_info.retain(|key, _| !ends_lease && MACHINE_KEYS.contains(&key.as_str()));
        spec.instance_name.clear();
    }
    withdraw_request(state, node, &projects, spec);
    let has_new_owner = state.feature_level >= FeatureLevel::ISOLATES_TENANTS
        && !["", &node.spec.owner].contains(&projects.owner.as_str());
    let holder = node.allocation.and_then(|id| state.allocation(id)).map(|it| &it.spec.owner);
    holder.is_some_and(|it| {
        let has_lost_node = departed.contains(it) || (has_new_owner && is_outsider(&projects, it));
        (ends_lease && *it == node.spec.lessee) || (is_unused && has_lost_node)
    })
}

/// Whether the changes end the lease of an undeployed node. The next lessee must not inherit its
/// `instance_info` and allocation. On a deployed node, undeploying clears them.
fn ends_unused_lease(node: &Node, changes: &[FieldChange]) -> bool {
    let lessee = &node.spec.lessee;
    let is_changed =
        changes.iter().any(|it| matches!(it, FieldChange::Lessee(new) if new != lessee));
    is_changed && !lessee.is_empty() && node.deployment.is_none()
}

/// A spec that has only the owner and the lessee after the changes.
fn projects_after(node: &Node, changes: &[FieldChange]) -> NodeSpec {
    let mut projects = NodeSpec {
        owner: node.spec.owner.clone(),
        lessee: node.spec.lessee.clone(),
        ..NodeSpec::default()
    };
    let is_project =
        |it: &&FieldChange| matches!(it, FieldChange::Owner(_) | FieldChange::Lessee(_));
    changes.iter().filter(is_project).for_each(|change| change.apply(&mut None, &mut projects));
    projects
}

/// From feature level 7, the projects that lose the node.
fn departed(state: &State, node: &Node, projects: &NodeSpec) -> Vec<String> {
    let isolates = state.feature_level >= FeatureLevel::ISOLATES_TENANTS;
    node.spec.departed(projects).filter(|_| isolates).map(str::to_owned).collect()
}
