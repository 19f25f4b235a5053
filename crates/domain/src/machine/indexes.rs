//! Indexes that avoid scanning all nodes. They are updated with each event and never stored.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::allocation::{Allocation, Membership};
use crate::conductor::ring::Rings;
use crate::firmware::baseline::Baseline;
use crate::identity::BmcTarget;
use crate::model::Timestamp;
use crate::model::ids::{AllocationId, NodeId, NodeName, RolloutId, TemplateId};
use crate::network::rules::index::NetworkIndex;
use crate::node::{Node, NodeSpec, ProvisionState};

/// Derived from the rest of the state, and rebuilt when a state is loaded.
#[derive(Debug, Clone, Default)]
pub(crate) struct Indexes {
    pub(crate) node_by_name: OrdMap<NodeName, NodeId>,
    /// Omits states with no nodes.
    pub(crate) count_by_provision_state: OrdMap<ProvisionState, u64>,
    /// Parent and child.
    pub(crate) nodes_by_parent: OrdSet<(NodeId, NodeId)>,
    /// UUIDs are in lower case.
    pub(crate) nodes_by_system_uuid: OrdSet<(String, NodeId)>,
    pub(crate) nodes_by_bmc: OrdSet<(BmcTarget, NodeId)>,
    /// The holder of a machine, and its duplicate.
    pub(crate) duplicates: OrdSet<(NodeId, NodeId)>,
    pub(crate) allocation_by_name: OrdMap<NodeName, AllocationId>,
    /// The members of each group, with their numbers.
    pub(crate) allocations_by_group: OrdMap<String, OrdSet<(usize, AllocationId)>>,
    pub(crate) expiring_allocations: OrdSet<AllocationId>,
    /// Whether any conductor, online or not, has announced that it publishes.
    pub(crate) has_publishers: bool,
    /// Allocatable nodes by resource class, longest available first.
    pub(crate) offered: OrdSet<(String, Timestamp, NodeId)>,
    /// Each node's key in `offered`.
    pub(crate) places: OrdMap<NodeId, (String, Timestamp, NodeId)>,
    /// In-flight nodes and their rollouts.
    pub(crate) rolling: OrdSet<(NodeId, RolloutId)>,
    /// The nodes that a rollout has yet to start. A node is in one such rollout at most.
    pub(crate) pending: OrdMap<NodeId, RolloutId>,
    /// The runbooks that name versions or settings, parsed.
    pub(crate) baselines: OrdMap<TemplateId, Arc<Baseline>>,
    pub(crate) rings: Arc<Rings>,
    pub(crate) networks: NetworkIndex,
    /// The owner and the lessee of each node.
    pub(crate) nodes_by_project: OrdMap<String, OrdSet<NodeId>>,
}

impl Indexes {
    pub(crate) fn add_allocation(&mut self, allocation: &Allocation) {
        let id = allocation.id;
        self.allocation_by_name.extend(allocation.spec.name.clone().map(|name| (name, id)));
        self.expiring_allocations.extend(allocation.expiry.map(|_| id));
        if let Some(Membership { group, number, .. }) = &allocation.membership {
            self.allocations_by_group.entry(group.clone()).or_default().insert((*number, id));
        }
    }

    pub(crate) fn remove_allocation(&mut self, allocation: &Allocation) {
        if let Some(name) = &allocation.spec.name {
            self.allocation_by_name.remove(name);
        }
        self.expiring_allocations.remove(&allocation.id);
        if let Some(Membership { group, number, .. }) = &allocation.membership
            && let Some(members) = self.allocations_by_group.get_mut(group)
        {
            members.remove(&(*number, allocation.id));
            if members.is_empty() {
                self.allocations_by_group.remove(group);
            }
        }
    }

    pub(crate) fn add_node(&mut self, node: &Node) {
        self.rename(node.id, None, node.name.as_ref());
        self.adopt(node.id, None, node.spec.parent_node);
        self.update_bmc(node.id, None, Some(&node.spec));
        self.update_projects(node.id, None, Some(&node.spec));
        self.identify(node.id, None, node.system_uuid());
        self.recount(None, Some(node.provision.state));
        self.offer(node.id, node.offer_key());
    }

    pub(crate) fn remove_node(&mut self, node: &Node) {
        self.rename(node.id, node.name.as_ref(), None);
        self.adopt(node.id, node.spec.parent_node, None);
        self.update_bmc(node.id, Some(&node.spec), None);
        self.update_projects(node.id, Some(&node.spec), None);
        self.identify(node.id, node.system_uuid(), None);
        self.recount(Some(node.provision.state), None);
        self.offer(node.id, None);
    }

    /// Updates the name index.
    pub(crate) fn rename(&mut self, id: NodeId, old: Option<&NodeName>, new: Option<&NodeName>) {
        if old == new {
            return;
        }
        if let Some(old) = old {
            self.node_by_name.remove(old);
        }
        if let Some(new) = new {
            self.node_by_name.insert(new.clone(), id);
        }
    }

    /// Updates the parent index.
    pub(crate) fn adopt(&mut self, id: NodeId, old: Option<NodeId>, new: Option<NodeId>) {
        if old == new {
            return;
        }
        if let Some(old) = old {
            self.nodes_by_parent.remove(&(old, id));
        }
        if let Some(new) = new {
            self.nodes_by_parent.insert((new, id));
        }
    }

    /// Updates the system UUID index.
    pub(crate) fn identify(&mut self, id: NodeId, old: Option<String>, new: Option<String>) {
        if old == new {
            return;
        }
        if let Some(old) = old {
            self.nodes_by_system_uuid.remove(&(old, id));
        }
        if let Some(new) = new {
            self.nodes_by_system_uuid.insert((new, id));
        }
    }

    pub(crate) fn update_bmc(
        &mut self,
        id: NodeId,
        old: Option<&NodeSpec>,
        new: Option<&NodeSpec>,
    ) {
        let [old, new] = [old, new].map(|spec| spec.and_then(BmcTarget::of));
        if old == new {
            return;
        }
        if let Some(old) = old {
            self.nodes_by_bmc.remove(&(old, id));
        }
        if let Some(new) = new {
            self.nodes_by_bmc.insert((new, id));
        }
    }

    pub(crate) fn update_projects(
        &mut self,
        id: NodeId,
        old: Option<&NodeSpec>,
        new: Option<&NodeSpec>,
    ) {
        let [old, new] = [old, new].map(|spec| spec.map(|spec| [&spec.owner, &spec.lessee]));
        if old == new {
            return;
        }
        for project in old.into_iter().flatten() {
            if let Some(nodes) = self.nodes_by_project.get_mut(project) {
                nodes.remove(&id);
                if nodes.is_empty() {
                    self.nodes_by_project.remove(project);
                }
            }
        }
        for project in new.into_iter().flatten().filter(|project| !project.is_empty()) {
            self.nodes_by_project.entry(project.clone()).or_default().insert(id);
        }
    }

    /// Updates the index of duplicates. `old` and `new` are holders.
    pub(crate) fn mark_duplicate(&mut self, id: NodeId, old: Option<NodeId>, new: Option<NodeId>) {
        if let Some(old) = old {
            self.duplicates.remove(&(old, id));
        }
        self.duplicates.extend(new.map(|new| (new, id)));
    }

    /// Updates the counts by provision state.
    pub(crate) fn recount(&mut self, old: Option<ProvisionState>, new: Option<ProvisionState>) {
        let counts = &mut self.count_by_provision_state;
        if let Some(old) = old
            && let Some(count @ 2..) = counts.remove(&old)
        {
            counts.insert(old, count - 1);
        }
        if let Some(new) = new {
            *counts.entry(new).or_default() += 1;
        }
    }

    /// Updates the index of allocatable nodes.
    pub(crate) fn offer(&mut self, id: NodeId, place: Option<(String, Timestamp, NodeId)>) {
        if self.places.get(&id) == place.as_ref() {
            return;
        }
        if let Some(old) = self.places.remove(&id) {
            self.offered.remove(&old);
        }
        if let Some(place) = place {
            self.offered.insert(place.clone());
            self.places.insert(id, place);
        }
    }
}
