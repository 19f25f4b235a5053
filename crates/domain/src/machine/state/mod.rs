//! The replicated state, and the one way to change it.

mod nodes;
mod part;
mod requests;
mod stored;

pub use self::part::{Change, Gap};
use std::io::{BufReader, Read};
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::allocation::Allocation;
use crate::conductor::ring::Rings;
use crate::conductor::{Conductor, PublishTarget};
use crate::firmware::values::FirmwareStore;
use crate::inspection::InspectionRuleSpec;
use crate::machine::indexes::Indexes;
use crate::machine::outcome::Outcomes;
use crate::machine::record::NodeRecord;
use crate::machine::{Operations, Outcome, Resources, Subject};
use crate::model::ids::{
    AllocationId, ClusterId, CommandId, ConductorId, NodeId, NodeName, RestorationId, RolloutId,
};
use crate::model::{EventHash, Revision, Timestamp};
use crate::network::port::PortSpec;
use crate::network::portgroup::PortgroupSpec;
use crate::node::Node;
use crate::plan::cleaning::CleaningPolicy;
use crate::plan::template::TemplateSpec;
use crate::resource::chassis::ChassisSpec;
use crate::resource::volume::{VolumeConnectorSpec, VolumeTargetSpec};
use crate::rollout::Rollout;
use crate::site::Site;

/// The newest event's revision and hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Tip {
    /// Its revision; 0 before the first.
    pub revision: Revision,
    pub hash: EventHash,
}

/// The newest restoration of the cluster from a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// The restore's id.
    pub id: RestorationId,
    /// The newest event of the backup; later events are lost.
    pub from_revision: Revision,
}

/// The cluster's replicated state. Cloning is cheap: maps are persistent and shared.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
pub struct State {
    pub(crate) feature_level: stored::CurrentLevel,
    pub(crate) cluster_id: Option<ClusterId>,
    pub(crate) cluster_version: u64,
    pub(crate) converted_at: Option<Revision>,
    pub(crate) cleaning: CleaningPolicy,
    pub(crate) restored: Option<Restored>,
    pub(crate) tip: Tip,
    pub(crate) now: Timestamp,
    pub(crate) records: OrdMap<NodeId, NodeRecord>,
    /// The last sequence of each deleted node. Ids are never reused, so each has one history.
    pub(crate) deleted_nodes: OrdMap<NodeId, u64>,
    /// The site's default for nodes that do not set `automated_clean`.
    pub(crate) automated_clean: Option<bool>,
    pub(crate) ports: Resources<PortSpec>,
    pub(crate) portgroups: Resources<PortgroupSpec>,
    pub(crate) volume_targets: Resources<VolumeTargetSpec>,
    pub(crate) volume_connectors: Resources<VolumeConnectorSpec>,
    pub(crate) chassis: Resources<ChassisSpec>,
    pub(crate) conductors: OrdMap<ConductorId, Conductor>,
    /// The last sequence of each forgotten conductor, from which its history would continue.
    pub(crate) forgotten_conductors: OrdMap<ConductorId, u64>,
    pub(crate) site: Arc<Site>,
    pub(crate) allocations: OrdMap<AllocationId, Allocation>,
    pub(crate) deleted_allocations: OrdMap<AllocationId, u64>,
    /// The last sequence of forgotten allocations whose ids a client may use again. In no share.
    pub(crate) forgotten_allocations: OrdMap<AllocationId, u64>,
    pub(crate) templates: Resources<TemplateSpec>,
    pub(crate) inspection_rules: Resources<InspectionRuleSpec>,
    pub(crate) rollouts: OrdMap<RolloutId, Rollout>,
    pub(crate) forgotten_rollouts: OrdMap<RolloutId, u64>,
    pub(crate) operations: Operations,
    /// In no share.
    pub(crate) firmware: FirmwareStore,
    pub(crate) outcomes: Outcomes,
    /// The time of the newest evicted outcome.
    pub(crate) outcomes_forgotten_upto: Option<Timestamp>,
    #[serde(skip)]
    pub(crate) indexes: Indexes,
}

impl State {
    /// Decodes a state from JSON. Unlike a direct serde call, this is compiled only once, not in
    /// each calling crate.
    ///
    /// # Errors
    /// If the bytes are not a state of this feature level.
    pub fn decode(json: &[u8]) -> Result<Self, serde_json::Error> {
        let json = str::from_utf8(json).map_err(serde::de::Error::custom)?;
        Self::parse(serde_json::Deserializer::from_str(json))
    }

    /// Like [`Self::decode`], which is faster, but without the whole text in memory.
    pub(crate) fn read(json: &mut dyn Read) -> Result<Self, serde_json::Error> {
        Self::parse(serde_json::Deserializer::from_reader(BufReader::new(json)))
    }

    fn parse<'de, R: serde_json::de::Read<'de>>(
        mut parser: serde_json::Deserializer<R>,
    ) -> Result<Self, serde_json::Error> {
        // Version 0.1.0 has stored nodes whose values are nested up to the parser's limit.
        parser.disable_recursion_limit();
        let state = Deserialize::deserialize(&mut parser)?;
        parser.end().map(|()| state)
    }

    /// Everything that is recorded about a node, so that a copy of the state can be compared with
    /// its original.
    #[must_use]
    pub fn record(&self, node: NodeId) -> Option<&NodeRecord> {
        self.records.get(&node)
    }

    /// A subject's event count, even if it was deleted; 0 if it never existed.
    #[must_use]
    pub fn version_of(&self, subject: &Subject) -> u64 {
        match subject {
            Subject::Cluster => self.cluster_version,
            Subject::Node(id) => self
                .node(*id)
                .map(|node| node.version)
                .or_else(|| self.deleted_nodes.get(id).copied())
                .unwrap_or_default(),
            Subject::Port(id) => self.ports.version_of(*id),
            Subject::Portgroup(id) => self.portgroups.version_of(*id),
            Subject::VolumeTarget(id) => self.volume_targets.version_of(*id),
            Subject::VolumeConnector(id) => self.volume_connectors.version_of(*id),
            Subject::Chassis(id) => self.chassis.version_of(*id),
            Subject::Template(id) => self.templates.version_of(*id),
            Subject::InspectionRule(id) => self.inspection_rules.version_of(*id),
            Subject::Rollout(id) => self
                .rollouts
                .get(id)
                .map(|rollout| rollout.version)
                .or_else(|| self.forgotten_rollouts.get(id).copied())
                .unwrap_or_default(),
            Subject::Allocation(id) => self
                .allocations
                .get(id)
                .map(|allocation| allocation.version)
                .or_else(|| self.deleted_allocations.get(id).copied())
                .or_else(|| self.forgotten_allocations.get(id).copied())
                .unwrap_or_default(),
            Subject::Conductor(id) => self
                .conductors
                .get(id)
                .map(|conductor| conductor.version)
                .or_else(|| self.forgotten_conductors.get(id).copied())
                .unwrap_or_default(),
        }
    }

    pub(crate) fn rebuild_rings(&mut self) {
        self.indexes.rings = Arc::new(Rings::new(self.conductors.values()));
        let has_publishers = self.publishers().next().is_some();
        self.indexes.has_publishers = has_publishers;
    }

    /// The cluster's identity, once it has one.
    #[must_use]
    pub const fn cluster_id(&self) -> Option<ClusterId> {
        self.cluster_id
    }

    /// The event with which an upgrade last converted the state.
    #[must_use]
    pub const fn converted_at(&self) -> Option<Revision> {
        self.converted_at
    }

    /// The site's erase priorities.
    #[must_use]
    pub const fn cleaning_policy(&self) -> CleaningPolicy {
        self.cleaning
    }

    /// The latest restore from a backup, if any.
    #[must_use]
    pub const fn restored(&self) -> Option<Restored> {
        self.restored
    }

    /// The newest event.
    #[must_use]
    pub const fn tip(&self) -> Tip {
        self.tip
    }

    /// The newest time that any command carried.
    #[must_use]
    pub const fn now(&self) -> Timestamp {
        self.now
    }

    /// The outcome that a retry of an already applied command would get.
    #[must_use]
    pub fn first_outcome(&self, command_id: CommandId, fingerprint: u64) -> Option<Outcome> {
        self.outcomes.first(command_id, fingerprint)
    }

    /// A rollout by id.
    #[must_use]
    pub fn rollout(&self, id: RolloutId) -> Option<&Rollout> {
        self.rollouts.get(&id)
    }

    /// All rollouts, by id. They are few.
    pub fn rollouts(&self) -> impl DoubleEndedIterator<Item = &Rollout> {
        self.rollouts.values()
    }

    /// An allocation by id.
    #[must_use]
    pub fn allocation(&self, id: AllocationId) -> Option<&Allocation> {
        self.allocations.get(&id)
    }

    /// An allocation by name.
    #[must_use]
    pub fn allocation_by_name(&self, name: &NodeName) -> Option<&Allocation> {
        self.indexes.allocation_by_name.get(name).and_then(|id| self.allocation(*id))
    }

    /// Allocations with an id after `after`, by id.
    pub fn allocations_after(
        &self,
        after: Option<AllocationId>,
    ) -> impl Iterator<Item = &Allocation> {
        use std::ops::Bound::{Excluded, Unbounded};
        let start = after.map_or(Unbounded, Excluded);
        self.allocations.range((start, Unbounded)).map(|(_, allocation)| allocation)
    }

    /// [`Self::allocations_after`], only of a node or of a group if those are given.
    pub fn listed_allocations(
        &self,
        after: Option<AllocationId>,
        node: Option<NodeId>,
        group: Option<&str>,
    ) -> Box<dyn Iterator<Item = &Allocation> + '_> {
        let mut few = match (node, group) {
            (None, None) => return Box::new(self.allocations_after(after)),
            (_, Some(group)) => self.allocation_group(group),
            (Some(node), None) => {
                Vec::from_iter(self.node(node).and_then(|it| self.allocation(it.allocation?)))
            }
        };
        few.retain(|it| Some(it.id) > after && (node.is_none() || it.outcome.node() == node));
        few.sort_unstable_by_key(|it| it.id);
        Box::new(few.into_iter())
    }

    /// Network interfaces.
    #[must_use]
    pub const fn ports(&self) -> &Resources<PortSpec> {
        &self.ports
    }

    /// Port groups.
    #[must_use]
    pub const fn portgroups(&self) -> &Resources<PortgroupSpec> {
        &self.portgroups
    }

    /// Volume targets of nodes.
    #[must_use]
    pub const fn volume_targets(&self) -> &Resources<VolumeTargetSpec> {
        &self.volume_targets
    }

    /// Volume connectors of nodes.
    #[must_use]
    pub const fn volume_connectors(&self) -> &Resources<VolumeConnectorSpec> {
        &self.volume_connectors
    }

    /// Chassis.
    #[must_use]
    pub const fn chassis(&self) -> &Resources<ChassisSpec> {
        &self.chassis
    }

    /// Deploy templates and runbooks.
    #[must_use]
    pub const fn templates(&self) -> &Resources<TemplateSpec> {
        &self.templates
    }

    /// Inspection rules. They are few.
    #[must_use]
    pub const fn inspection_rules(&self) -> &Resources<InspectionRuleSpec> {
        &self.inspection_rules
    }

    /// All registered conductors, online or not, by id.
    pub fn conductors(&self) -> impl Iterator<Item = &Conductor> {
        self.conductors.values()
    }

    /// A conductor by id.
    #[must_use]
    pub fn conductor(&self, id: &ConductorId) -> Option<&Conductor> {
        self.conductors.get(id)
    }

    /// The conductor that the ring assigns a node to; `None` if no online one can drive it.
    #[must_use]
    pub fn owner(&self, node: &Node) -> Option<&ConductorId> {
        self.indexes.rings.owner(&node.spec.conductor_group, &node.spec.driver, node.id)
    }

    /// The conductor that holds a node's claim and may be acting on the machine. It must be online,
    /// in the incarnation that made the claim.
    #[must_use]
    pub fn claimant(&self, node: &Node) -> Option<&ConductorId> {
        let claim = node.claim.as_ref()?;
        let conductor = self.conductor(&claim.conductor).filter(|conductor| conductor.online)?;
        claim.is_held_by(&conductor.id, conductor.registration.incarnation).then_some(&conductor.id)
    }

    /// Every subject that has had an event, including deleted ones, except forgotten allocations.
    pub fn subjects(&self) -> impl Iterator<Item = Subject> {
        let nodes = self.records.keys().chain(self.deleted_nodes.keys());
        let allocations = self.allocations.keys().chain(self.deleted_allocations.keys());
        let rollouts = self.rollouts.keys().chain(self.forgotten_rollouts.keys());
        std::iter::once(Subject::Cluster)
            .chain(nodes.copied().map(Subject::Node))
            .chain(self.ports.ids().map(Subject::Port))
            .chain(self.portgroups.ids().map(Subject::Portgroup))
            .chain(allocations.copied().map(Subject::Allocation))
            .chain(self.volume_targets.ids().map(Subject::VolumeTarget))
            .chain(self.volume_connectors.ids().map(Subject::VolumeConnector))
            .chain(self.chassis.ids().map(Subject::Chassis))
            .chain(self.templates.ids().map(Subject::Template))
            .chain(self.inspection_rules.ids().map(Subject::InspectionRule))
            .chain(rollouts.copied().map(Subject::Rollout))
            .chain(self.conductors.keys().cloned().map(Subject::Conductor))
            .chain(self.forgotten_conductors.keys().cloned().map(Subject::Conductor))
    }

    /// The conductor that publishes a subject's events; none when no conductor is online.
    #[must_use]
    pub fn publisher(&self, subject: &Subject) -> Option<&ConductorId> {
        self.indexes.rings.publisher(subject)
    }

    /// The servers that a conductor has announced it publishes to.
    #[must_use]
    pub fn publish_target(&self, conductor: &ConductorId) -> Option<PublishTarget> {
        self.conductor(conductor)?.publishes_to
    }

    /// The conductors that have announced that they publish, online or not.
    pub fn publishers(&self) -> impl Iterator<Item = (&Conductor, PublishTarget)> {
        self.conductors().filter_map(|it| Some((it, it.publishes_to?)))
    }

    /// The base URL of a conductor's `[http]`, if it has announced one.
    #[must_use]
    pub fn http_url(&self, conductor: &ConductorId) -> Option<&str> {
        self.conductor(conductor)?.http_url.as_deref()
    }

    /// The site. The pointer changes whenever its content does, while a clone is held.
    #[must_use]
    pub const fn site(&self) -> &Arc<Site> {
        &self.site
    }

    pub(crate) fn rebuild_indexes(&mut self) {
        let indexes = &mut self.indexes;
        for record in self.records.values() {
            indexes.add_node(&record.node);
            indexes.mark_duplicate(record.node.id, None, record.holder());
        }
        self.allocations.values().for_each(|allocation| indexes.add_allocation(allocation));
        let rolling = self.rollouts.values();
        let rolling = rolling.flat_map(|it| it.in_flight.iter().map(|node| (*node, it.id)));
        indexes.rolling = rolling.collect();
        for rollout in self.rollouts.values().filter(|rollout| !rollout.standing.is_final()) {
            let pending = rollout.plan.nodes.iter().skip(rollout.begun);
            indexes.pending.extend(pending.map(|node| (*node, rollout.id)));
        }
        self.templates.ids().collect::<Vec<_>>().into_iter().for_each(|id| self.index_baseline(id));
        self.rebuild_rings();
        crate::network::rules::index::renew_all(self);
    }
}
