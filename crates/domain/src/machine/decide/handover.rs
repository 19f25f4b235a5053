//! Completes a change of tenant that happened while the node had a deployment. The earlier tenant's
//! request, allocation and VIFs stay as long as that deployment, however it ends.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::allocation::released;
use super::node::MACHINE_KEYS;
use crate::machine::{Event, State, Subject};
use crate::model::FeatureLevel;
use crate::model::ids::NodeId;
use crate::model::node::{Node, NodeSpec};

/// The keys of `instance_info` that describe an image and its partitions, and hold no secret.
const IMAGE_KEYS: [&str; 14] = [
    "ephemeral_format",
    "ephemeral_gb",
    "image_checksum",
    "image_disk_format",
    "image_download_source",
    "image_os_hash_algo",
    "image_os_hash_value",
    "image_source",
    "image_type",
    "kernel",
    "preserve_ephemeral",
    "ramdisk",
    "root_gb",
    "swap_mb",
];

/// Nodes that have changed hands since their deployment, each with that deployment's user (empty
/// for the owner or an operator) and the node's spec.
pub(crate) struct EarlierUsers(BTreeMap<NodeId, (String, Arc<NodeSpec>)>);

impl EarlierUsers {
    /// Reads the nodes of `events`, which are not folded into `state` yet.
    pub(crate) fn before(state: &State, events: &[(Subject, Event)]) -> Self {
        let isolates = state.feature_level >= FeatureLevel::ISOLATES_TENANTS;
        let users = events.iter().filter(|_| isolates).filter_map(|(subject, _)| {
            let Subject::Node(id) = subject else { return None };
            let node = state.node(*id)?;
            let user = state.recorded_user(node)?;
            Some((*id, (user.to_owned(), node.spec.clone())))
        });
        Self(users.collect())
    }

    /// The events for those nodes whose deployment has ended, or has been handed over.
    pub(crate) fn cleanup(self, state: &State) -> Vec<(Subject, Event)> {
        let mut events = Vec::new();
        for (id, (user, spec)) in self.0 {
            let Some(node) = state.node(id) else { continue };
            let present = state.recorded_user(node);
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
pub(super) fn withdraw_request(
    state: &State,
    node: &Node,
    projects: &NodeSpec,
    spec: &mut NodeSpec,
) {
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
pub(super) fn is_outsider(spec: &NodeSpec, project: &str) -> bool {
    !["", &spec.owner, &spec.lessee].contains(&project)
}

/// Keeps the keys that describe the machine, or the image of its new deployment.
pub(super) fn without_request(node: &Node) -> Option<Event> {
    let mut spec = NodeSpec::clone(&node.spec);
    let named = spec.instance_info.get("image_source").and_then(|it| it.as_str());
    let has_image = named.is_some() && named == node.deployment.as_ref().and_then(|it| it.source());
    spec.instance_info.retain(|key, _| {
        MACHINE_KEYS.contains(&key.as_str()) || (has_image && IMAGE_KEYS.contains(&key.as_str()))
    });
    spec.instance_name.clear();
    (spec != *node.spec).then(|| Event::NodeUpdated { name: node.name.clone(), spec: spec.into() })
}

/// The owner's request stays for its lessee, but the user data of its own system does not.
fn without_config_drive(node: &Node) -> Option<Event> {
    let mut spec = NodeSpec::clone(&node.spec);
    spec.instance_info.remove("configdrive")?;
    Some(Event::NodeUpdated { name: node.name.clone(), spec: spec.into() })
}
