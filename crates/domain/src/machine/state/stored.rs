//! The snapshot format of the state, without derived data. Names are stored: never rename or reuse
//! one.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::OrdMap;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::machine::indexes::Indexes;
use crate::machine::outcome::Outcomes;
use crate::machine::record::{NodeRecord, StepProgress};
use crate::machine::{Operations, Resources, Restored, State, StoredParts, Tip};
use crate::model::allocation::{Allocation, Expiry, Membership};
use crate::model::chassis::Chassis;
use crate::model::cleaning::CleaningPolicy;
use crate::model::conductor::{Conductor, PublishTarget};
use crate::model::firmware_values::FirmwareStore;
use crate::model::ids::{
    AllocationId, ChassisId, ClusterId, ConductorId, InspectionRuleId, NodeId, PortId, PortgroupId,
    RolloutId, TemplateId, VolumeConnectorId, VolumeTargetId,
};
use crate::model::inspection::InspectionRule;
use crate::model::node::Node;
use crate::model::order::Terms;
use crate::model::port::Port;
use crate::model::portgroup::Portgroup;
use crate::model::rollout::{Rollout, Turns};
use crate::model::site::Site;
use crate::model::template::Template;
use crate::model::volume::{VolumeConnector, VolumeTarget};
use crate::model::{FeatureLevel, Revision, Timestamp};

/// The stored form. Fields added after the first version are omitted while they are empty.
#[derive(Serialize, Deserialize)]
struct Stored {
    cluster_id: Option<ClusterId>,
    cluster_version: u64,
    #[serde(default)]
    feature_level: FeatureLevel,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    converted_at: Option<Revision>,
    #[serde(default, skip_serializing_if = "CleaningPolicy::is_default")]
    cleaning: CleaningPolicy,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restored: Option<Restored>,
    tip: Tip,
    now: Timestamp,
    nodes: BTreeMap<NodeId, Arc<Node>>,
    deleted_nodes: OrdMap<NodeId, u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    step_progress: BTreeMap<NodeId, StepProgress>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    http_urls: OrdMap<ConductorId, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    automated_clean: Option<bool>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    rollout_terms: OrdMap<RolloutId, Terms>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    facts: BTreeMap<NodeId, Facts>,
    ports: OrdMap<PortId, Port>,
    deleted_ports: OrdMap<PortId, u64>,
    conductors: OrdMap<ConductorId, Conductor>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    forgotten_conductors: OrdMap<ConductorId, u64>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    publishers: OrdMap<ConductorId, PublishTarget>,
    #[serde(default, skip_serializing_if = "Site::is_empty")]
    site: Arc<Site>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    allocations: OrdMap<AllocationId, Allocation>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    allocation_groups: OrdMap<AllocationId, Membership>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    allocation_expiries: OrdMap<AllocationId, Expiry>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    deleted_allocations: OrdMap<AllocationId, u64>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    forgotten_allocations: OrdMap<AllocationId, u64>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    templates: OrdMap<TemplateId, Template>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    deleted_templates: OrdMap<TemplateId, u64>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    inspection_rules: OrdMap<InspectionRuleId, InspectionRule>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    deleted_inspection_rules: OrdMap<InspectionRuleId, u64>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    portgroups: OrdMap<PortgroupId, Portgroup>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    deleted_portgroups: OrdMap<PortgroupId, u64>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    volume_targets: OrdMap<VolumeTargetId, VolumeTarget>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    deleted_volume_targets: OrdMap<VolumeTargetId, u64>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    volume_connectors: OrdMap<VolumeConnectorId, VolumeConnector>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    deleted_volume_connectors: OrdMap<VolumeConnectorId, u64>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    chassis: OrdMap<ChassisId, Chassis>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    deleted_chassis: OrdMap<ChassisId, u64>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    rollouts: OrdMap<RolloutId, Rollout>,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    forgotten_rollouts: OrdMap<RolloutId, u64>,
    outcomes: Outcomes,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    outcomes_forgotten_upto: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Operations::is_empty")]
    operations: Operations,
    #[serde(default, skip_serializing_if = "FirmwareStore::is_empty")]
    firmware: FirmwareStore,
    #[serde(default, skip_serializing_if = "OrdMap::is_empty")]
    rollout_turns: OrdMap<RolloutId, Turns>,
}

impl Serialize for State {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Stored::from(self.clone()).serialize(serializer)
    }
}

/// A node's [`StoredParts`]. Those are large, so they are built for one node at a time.
enum Facts {
    Live(NodeRecord),
    Read(Box<StoredParts>),
}

impl Facts {
    fn into_stored(self) -> StoredParts {
        match self {
            Self::Live(record) => record.stored_parts(),
            Self::Read(parts) => *parts,
        }
    }
}

impl Serialize for Facts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Live(record) => record.stored_parts().serialize(serializer),
            Self::Read(parts) => parts.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Facts {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Box::deserialize(deserializer).map(Self::Read)
    }
}

impl<'de> Deserialize<'de> for State {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let stored = Stored::deserialize(deserializer)?;
        let (level, own) = (stored.feature_level, FeatureLevel::CURRENT);
        if level != own {
            return Err(D::Error::custom(format!("it has feature level {level}, and not {own}")));
        }
        Ok(stored.into())
    }
}

impl State {
    /// Decodes the fields that a snapshot of any level shares with today's, and returns its level.
    pub(crate) fn decode_any(json: &[u8]) -> Result<(FeatureLevel, Self), serde_json::Error> {
        serde_json::from_slice(json).map(|stored: Stored| (stored.feature_level, stored.into()))
    }
}

impl From<State> for Stored {
    fn from(state: State) -> Self {
        let parts = || state.records.iter().map(|(id, record)| (*id, record.parts()));
        let empty = StoredParts::default();
        Self {
            cluster_id: state.cluster_id,
            cluster_version: state.cluster_version,
            feature_level: FeatureLevel::CURRENT,
            converted_at: state.converted_at,
            cleaning: state.cleaning,
            restored: state.restored,
            tip: state.tip,
            now: state.now,
            nodes: state
                .records
                .iter()
                .map(|(id, record)| (*id, Arc::clone(&record.node)))
                .collect(),
            deleted_nodes: state.deleted_nodes,
            step_progress: parts()
                .filter_map(|(id, it)| Some((id, it.work.progress.clone()?)))
                .collect(),
            http_urls: state.http_urls,
            automated_clean: state.automated_clean,
            rollout_terms: state.rollout_terms,
            facts: state
                .records
                .iter()
                .filter(|(_, record)| record.stored_parts() != empty)
                .map(|(id, record)| (*id, Facts::Live(record.clone())))
                .collect(),
            ports: state.ports.known,
            deleted_ports: state.ports.deleted,
            conductors: state.conductors,
            forgotten_conductors: state.forgotten_conductors,
            publishers: state.publishers,
            site: state.site,
            allocations: state.allocations,
            allocation_groups: state.allocation_groups,
            allocation_expiries: state.allocation_expiries,
            deleted_allocations: state.deleted_allocations,
            forgotten_allocations: state.forgotten_allocations,
            templates: state.templates.known,
            deleted_templates: state.templates.deleted,
            inspection_rules: state.inspection_rules.known,
            deleted_inspection_rules: state.inspection_rules.deleted,
            portgroups: state.portgroups.known,
            deleted_portgroups: state.portgroups.deleted,
            volume_targets: state.volume_targets.known,
            deleted_volume_targets: state.volume_targets.deleted,
            volume_connectors: state.volume_connectors.known,
            deleted_volume_connectors: state.volume_connectors.deleted,
            chassis: state.chassis.known,
            deleted_chassis: state.chassis.deleted,
            rollouts: state.rollouts,
            rollout_turns: state.rollout_turns,
            forgotten_rollouts: state.forgotten_rollouts,
            operations: state.operations,
            firmware: state.firmware,
            outcomes: state.outcomes,
            outcomes_forgotten_upto: state.outcomes_forgotten_upto,
        }
    }
}

impl From<Stored> for State {
    fn from(mut stored: Stored) -> Self {
        let record = |(id, node)| {
            let progress = stored.step_progress.remove(&id);
            (
                id,
                NodeRecord::from_stored(
                    node,
                    stored.facts.remove(&id).map(Facts::into_stored),
                    progress,
                ),
            )
        };
        let mut state = Self {
            cluster_id: stored.cluster_id,
            cluster_version: stored.cluster_version,
            converted_at: stored.converted_at,
            cleaning: stored.cleaning,
            restored: stored.restored,
            tip: stored.tip,
            now: stored.now,
            records: stored.nodes.into_iter().map(record).collect(),
            deleted_nodes: stored.deleted_nodes,

            http_urls: stored.http_urls,
            automated_clean: stored.automated_clean,
            rollout_terms: stored.rollout_terms,

            ports: Resources::new(stored.ports, stored.deleted_ports),
            portgroups: Resources::new(stored.portgroups, stored.deleted_portgroups),
            volume_targets: Resources::new(stored.volume_targets, stored.deleted_volume_targets),
            volume_connectors: Resources::new(
                stored.volume_connectors,
                stored.deleted_volume_connectors,
            ),
            chassis: Resources::new(stored.chassis, stored.deleted_chassis),
            conductors: stored.conductors,
            forgotten_conductors: stored.forgotten_conductors,
            publishers: stored.publishers,
            site: stored.site,
            allocations: stored.allocations,
            allocation_groups: stored.allocation_groups,
            allocation_expiries: stored.allocation_expiries,
            deleted_allocations: stored.deleted_allocations,
            forgotten_allocations: stored.forgotten_allocations,
            templates: Resources::new(stored.templates, stored.deleted_templates),
            inspection_rules: Resources::new(
                stored.inspection_rules,
                stored.deleted_inspection_rules,
            ),
            rollouts: stored.rollouts,
            rollout_turns: stored.rollout_turns,
            forgotten_rollouts: stored.forgotten_rollouts,
            operations: stored.operations,
            firmware: stored.firmware,
            outcomes: stored.outcomes,
            outcomes_forgotten_upto: stored.outcomes_forgotten_upto,
            indexes: Indexes::default(),
        };
        state.rebuild_indexes();
        state
    }
}
