//! What is derived from the state so that nobody has to look at every node: kept true event by event, and never stored.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use uuid::Uuid;

use crate::ids::{AllocationId, NodeId, NodeName, RolloutId};
use crate::node::{BmcTarget, Node, NodeSpec, ProvisionState};
use crate::ring::Rings;
use crate::{State, Timestamp};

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
    nodes_by_bmc: OrdSet<(BmcTarget, NodeId)>,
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

impl State {
    /// The nodes that reach the same system of the same BMC as `spec`. Incomplete in a share.
    #[must_use]
    pub fn nodes_on_bmc_of(&self, spec: &NodeSpec) -> Vec<&Node> {
        let Some(target) = BmcTarget::of(spec) else { return Vec::new() };
        let from = |first: &BmcTarget| {
            self.indexes.nodes_by_bmc.range((first.clone(), NodeId::new(Uuid::nil()))..)
        };
        // A node that names no system can mean any of them.
        let unnamed = BmcTarget { system: None, ..target.clone() };
        let found: Vec<_> = if target == unnamed {
            from(&target).take_while(|(it, _)| it.controller == target.controller).collect()
        } else {
            [&unnamed, &target]
                .into_iter()
                .flat_map(|key| from(key).take_while(move |(it, _)| it == key))
                .collect()
        };
        found.into_iter().filter_map(|(_, id)| self.node(*id)).collect()
    }

    pub(crate) fn rebuild_indexes(&mut self) {
        let (nodes, indexes) = (&self.nodes, &mut self.indexes);
        let named = nodes.values().filter_map(|node| Some((node.name.clone()?, node.id)));
        indexes.node_by_name = named.collect();
        nodes.values().for_each(|node| indexes.recount(None, Some(node.provision.state)));
        let parts = nodes.values().filter_map(|node| Some((node.spec.parent_node?, node.id)));
        indexes.nodes_by_parent = parts.collect();
        let known = nodes.values().filter_map(|node| Some((node.system_uuid()?, node.id)));
        indexes.nodes_by_system_uuid = known.collect();
        nodes.values().for_each(|node| indexes.update_bmc(node.id, None, Some(&node.spec)));
        let allocations = self.allocations.values();
        let named = allocations.filter_map(|it| Some((it.spec.name.clone()?, it.id)));
        indexes.allocation_by_name = named.collect();
        let places = nodes.values().filter_map(|node| Some((node.id, node.place_in_line()?)));
        indexes.places = places.collect();
        indexes.offered = indexes.places.values().cloned().collect();
        let rolling = self.rollouts.values();
        let rolling = rolling.flat_map(|it| it.in_flight.iter().map(|node| (*node, it.id)));
        indexes.rolling = rolling.collect();
        self.rebuild_rings();
    }
}
