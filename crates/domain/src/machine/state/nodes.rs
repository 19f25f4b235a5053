//! Reads the nodes of a state, and the parts of their records that other crates need.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use crate::boot::url_secrets::UrlSecrets;
use crate::deployment::ImageChecksum;
use crate::disk::erasure::ChainedReport;
use crate::identity::{BmcTarget, SystemIdentity};
use crate::machine::record::{AgentBoot, NodeRecord, Parts, StepProgress};
use crate::machine::{Hold, State};
use crate::model::ids::{NodeId, NodeName};
use crate::model::{Timestamp, Topic};
use crate::network::Attachment;
use crate::node::{Node, NodeSpec, ProvisionState};
use crate::plan::progress::Checkpoint;

impl State {
    /// A node by id.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.records.get(&id).map(|record| &*record.node)
    }

    /// Like [`Self::node`], for callers that keep the node longer than the state.
    #[must_use]
    pub fn shared_node(&self, id: NodeId) -> Option<&Arc<Node>> {
        self.records.get(&id).map(|record| &record.node)
    }

    /// The node that an enrollment would create now.
    pub(crate) fn enrolled(
        &self,
        id: NodeId,
        name: Option<NodeName>,
        spec: Arc<NodeSpec>,
    ) -> Arc<Node> {
        NodeRecord::new(id, name, spec, self.now()).node
    }

    /// A node by name.
    #[must_use]
    pub fn node_by_name(&self, name: &NodeName) -> Option<&Node> {
        self.indexes.node_by_name.get(name).and_then(|id| self.node(*id))
    }

    /// All nodes, by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.records.values().map(|record| &*record.node)
    }

    /// The nodes that a project owns or leases, or else all, by id and after `after`. They are shared,
    /// for callers that keep them longer than the state.
    pub fn nodes_of<'a>(
        &'a self,
        project: Option<&str>,
        after: Option<NodeId>,
    ) -> impl Iterator<Item = &'a Arc<Node>> + use<'a> {
        use std::ops::Bound::{Excluded, Unbounded};
        let later = (after.map_or(Unbounded, Excluded), Unbounded);
        let own = project.and_then(|project| self.indexes.nodes_by_project.get(project));
        let own = own
            .into_iter()
            .flat_map(move |ids| ids.range(later))
            .filter_map(|id| self.records.get(id));
        let all = project.is_none().then(|| self.records.range(later)).into_iter().flatten();
        own.chain(all.map(|(_, record)| record)).map(|record| &record.node)
    }

    /// A node's children, by id.
    pub fn children_of(&self, parent: NodeId) -> impl Iterator<Item = &Node> {
        let first = (parent, NodeId::new(Uuid::nil()));
        let last = (parent, NodeId::new(Uuid::max()));
        self.indexes.nodes_by_parent.range(first..=last).filter_map(|(_, child)| self.node(*child))
    }

    /// The nodes with this system UUID, by id. The match is case-insensitive.
    pub fn nodes_by_system_uuid(&self, uuid: &str) -> impl Iterator<Item = &Node> {
        let uuid = uuid.to_ascii_lowercase();
        let first = (uuid.clone(), NodeId::new(Uuid::nil()));
        let last = (uuid, NodeId::new(Uuid::max()));
        let found = self.indexes.nodes_by_system_uuid.range(first..=last);
        found.filter_map(|(_, id)| self.node(*id))
    }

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

    /// The nodes that reach any system of the same BMC as `spec`. Incomplete in a share.
    pub fn nodes_on_controller_of<'a>(
        &'a self,
        spec: &NodeSpec,
    ) -> impl Iterator<Item = &'a Node> + use<'a> {
        BmcTarget::of(spec).into_iter().flat_map(|BmcTarget { controller, .. }| {
            let first = BmcTarget { controller: controller.clone(), system: None };
            let later = self.indexes.nodes_by_bmc.range((first, NodeId::new(Uuid::nil()))..);
            let same = later.take_while(move |(target, _)| target.controller == controller);
            same.filter_map(|(_, id)| self.node(*id))
        })
    }

    /// The number of nodes.
    #[must_use]
    pub fn node_count(&self) -> usize {
        self.records.len()
    }

    /// The number of nodes in each provision state that has any. Does not scan the nodes.
    pub fn provision_states(&self) -> impl Iterator<Item = (ProvisionState, u64)> {
        self.indexes.count_by_provision_state.iter().map(|(state, count)| (*state, *count))
    }

    /// The allocatable nodes of a resource class, longest available first.
    pub fn offered<'a>(&'a self, resource_class: &'a str) -> impl Iterator<Item = &'a Node> {
        let first = (resource_class.to_owned(), Timestamp::default(), NodeId::new(Uuid::nil()));
        let places = self.indexes.offered.range(first..);
        places
            .take_while(move |(class, ..)| class == resource_class)
            .filter_map(|(.., id)| self.node(*id))
    }

    /// The private parts of a node's record. They are empty for an unknown node.
    pub(crate) fn parts(&self, node: NodeId) -> &Parts {
        self.records.get(&node).map_or_else(|| Parts::empty(), NodeRecord::parts)
    }

    /// The settings of the node's switch ports, and its VIFs.
    #[must_use]
    pub fn attachment(&self, node: NodeId) -> &Attachment {
        &self.parts(node).network
    }

    /// The node's warnings.
    #[must_use]
    pub fn warnings(&self, node: NodeId) -> &BTreeMap<Topic, String> {
        &self.parts(node).warnings
    }

    /// The node's hold, from a restore until an operator releases it.
    #[must_use]
    pub fn hold(&self, node: NodeId) -> Option<&Hold> {
        self.parts(node).hold.as_ref()
    }

    /// The identity that the node's first agent read from the firmware.
    #[must_use]
    pub fn agent_identity(&self, node: NodeId) -> Option<&SystemIdentity> {
        self.parts(node).identity.of_agent.as_ref()
    }

    /// Whether the node's boot settings have changed since its idle agent was booted.
    #[must_use]
    pub fn is_idle_agent_outdated(&self, node: NodeId) -> bool {
        self.parts(node).agent.is_outdated
    }

    /// Whether the machine may still run an agent that a plan has booted.
    pub(crate) fn may_run_agent(&self, node: &Node) -> bool {
        node.machine.idle.is_some() || self.parts(node.id).agent.boot == Some(AgentBoot::MayRun)
    }

    /// Whether the running order came with a preview, whose disks no agent has confirmed yet.
    #[must_use]
    pub fn expects_disks(&self, node: NodeId) -> bool {
        self.storage(node).disks.await_confirmation
    }

    /// The digest that the checksum file listed, for an image that the agent downloads itself.
    #[must_use]
    pub fn source_checksum(&self, node: NodeId) -> Option<&ImageChecksum> {
        self.storage(node).own_source_checksum()
    }

    /// The secrets of the machine's URLs.
    #[must_use]
    pub fn url_secrets(&self, node: NodeId) -> &UrlSecrets {
        self.storage(node).url_secrets()
    }

    /// The report of the node's last erasure.
    #[must_use]
    pub fn last_erasure(&self, node: NodeId) -> Option<&ChainedReport> {
        self.parts(node).erasure.last.as_ref()
    }

    /// Whether a plan with a firmware update has started, and no plan has succeeded since.
    #[must_use]
    pub fn may_be_flashing(&self, node: NodeId) -> bool {
        self.parts(node).firmware.may_be_running
    }

    /// Whether the last plan is a service or a manual cleaning that has started the machine.
    #[must_use]
    pub fn has_restarted(&self, node: NodeId) -> bool {
        self.parts(node).firmware.has_restarted
    }

    /// The version that a firmware update has last installed, and when, by component.
    #[must_use]
    pub fn flashed(&self, node: NodeId) -> &BTreeMap<String, (String, Timestamp)> {
        &self.parts(node).firmware.installed
    }

    /// The notes of the last plan's steps, each with the step's index.
    #[must_use]
    pub fn step_notes(&self, node: NodeId) -> &[(usize, String)] {
        &self.parts(node).work.step_notes
    }

    /// The end of the last inspection, if it succeeded and another plan has replaced it.
    #[must_use]
    pub fn inspected_at(&self, node: NodeId) -> Option<Timestamp> {
        self.parts(node).work.inspected_at
    }

    /// The checkpoints of the node's running step, the latest last. `None` if the step started
    /// under version 0.1.0, so that its progress is unknown.
    #[must_use]
    pub fn checkpoints(&self, node: NodeId) -> Option<&[Checkpoint]> {
        match self.parts(node).work.progress.as_ref()? {
            StepProgress::Running(checkpoints) => Some(checkpoints),
            StepProgress::Failed(_) => None,
        }
    }

    /// The name of the reason for which the node's last plan failed. `None` if it did not, or
    /// failed under version 0.1.0.
    #[must_use]
    pub fn failure_reason(&self, node: NodeId) -> Option<&str> {
        match self.parts(node).work.progress.as_ref()? {
            StepProgress::Failed(reason) => Some(reason),
            StepProgress::Running(_) => None,
        }
    }
}
