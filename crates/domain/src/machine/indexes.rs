//! What is derived from the state so that nobody has to look at every node: kept true event by event, and never stored.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};

use crate::machine::ring::Rings;
use crate::model::Timestamp;
use crate::model::ids::{AllocationId, NodeId, NodeName, RolloutId};
use crate::model::node::{BmcTarget, Node, NodeSpec, ProvisionState};

/// Derived from the rest; rebuilt when a state is read.
#[derive(Debug, Clone, Default)]
pub(crate) struct Indexes {
    pub(crate) node_by_name: OrdMap<NodeName, NodeId>,
    /// Without the states that no node is in.
    pub(crate) count_by_provision_state: OrdMap<ProvisionState, u64>,
    /// Parent and child.
    pub(crate) nodes_by_parent: OrdSet<(NodeId, NodeId)>,
    /// In small letters.
    pub(crate) nodes_by_system_uuid: OrdSet<(String, NodeId)>,
    pub(crate) nodes_by_bmc: OrdSet<(BmcTarget, NodeId)>,
    pub(crate) allocation_by_name: OrdMap<NodeName, AllocationId>,
    /// Nodes that allocations may have: by resource class, who has been offered longest first.
    pub(crate) offered: OrdSet<(String, Timestamp, NodeId)>,
    /// Where each of them stands in that.
    pub(crate) places: OrdMap<NodeId, (String, Timestamp, NodeId)>,
    /// Nodes that are in flight, and for which rollout.
    pub(crate) rolling: OrdSet<(NodeId, RolloutId)>,
    pub(crate) rings: Arc<Rings>,
}

impl Indexes {
    pub(crate) fn add_node(&mut self, node: &Node) {
        self.rename(node.id, None, node.name.as_ref());
        self.adopt(node.id, None, node.spec.parent_node);
        self.update_bmc(node.id, None, Some(&node.spec));
        self.identify(node.id, None, node.system_uuid());
        self.recount(None, Some(node.provision.state));
        self.offer(node.id, node.place_in_line());
    }

    pub(crate) fn remove_node(&mut self, node: &Node) {
        self.rename(node.id, node.name.as_ref(), None);
        self.adopt(node.id, node.spec.parent_node, None);
        self.update_bmc(node.id, Some(&node.spec), None);
        self.identify(node.id, node.system_uuid(), None);
        self.recount(Some(node.provision.state), None);
        self.offer(node.id, None);
    }

    /// Keeps the index of names true.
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

    /// Keeps the index of parents true.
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

    /// Keeps the index of system UUIDs true.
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
        if let Some(old) = old.and_then(BmcTarget::of) {
            self.nodes_by_bmc.remove(&(old, id));
        }
        if let Some(new) = new.and_then(BmcTarget::of) {
            self.nodes_by_bmc.insert((new, id));
        }
    }

    /// Keeps the counts by provision state true.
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

    /// Keeps the index of offered nodes true.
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
