//! The records and folds of feature levels 0 to 7, which versions up to 0.3.0 wrote.
//!
//! These levels recorded a machine's disks, its system and its tenants in other forms than today's.
//! Their folds run here, on their own records, beside today's folds of the other subjects. The
//! results must stay those of the releases, so nothing here may change its meaning.
#![expect(clippy::wildcard_enum_match_arm, reason = "a fold ignores the events of other subjects")]

mod conversion;
mod disks;
mod folds;
mod interruption;
mod root_disk;
mod storage;
mod stored;
mod system;
mod tenancy;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use self::storage::Storage;
use self::tenancy::Tenancy;
use crate::machine::record::{AgentBoot, NodeChange};
use crate::machine::{Event, EventRecord, Restored, State, Subject};
use crate::model::ids::NodeId;
use crate::model::{EventHash, FeatureLevel};
use crate::node::Node;

const LEVEL_5: FeatureLevel = FeatureLevel(5);
/// The first level at which a node has private parts.
const LEVEL_6: FeatureLevel = FeatureLevel(6);
/// The first level with surveys, operations and the isolation of tenants.
const LEVEL_7: FeatureLevel = FeatureLevel(7);
pub(super) const LAST: FeatureLevel = LEVEL_7;

/// The parts of a node's record that today have another form.
#[derive(Debug, Clone, Default)]
struct Record {
    storage: Storage,
    tenancy: Tenancy,
}

/// The old parts of the nodes. While they exist, today's `storage` and `tenures` mean nothing.
#[derive(Debug, Clone, Default)]
pub(super) struct Records(BTreeMap<NodeId, Record>);

/// An event of a node, with the level that wrote it.
struct Change<'a> {
    change: &'a NodeChange<'a>,
    level: FeatureLevel,
}

impl<'a> Deref for Change<'a> {
    type Target = NodeChange<'a>;

    fn deref(&self) -> &NodeChange<'a> {
        self.change
    }
}

/// A node with its old record, as the conversions read it.
#[derive(Clone, Copy)]
struct Old<'a> {
    state: &'a State,
    level: FeatureLevel,
    node: &'a Node,
    storage: &'a Storage,
    tenancy: &'a Tenancy,
}

impl Records {
    pub(super) fn fold(
        &mut self,
        state: &mut State,
        level: FeatureLevel,
        record: &EventRecord,
        hash: EventHash,
    ) {
        state.now = state.now.max(record.at);
        match (&record.subject, &record.event) {
            (Subject::Node(id), event) => {
                state.fold_operations(record);
                // The errors of a deployment that continues an inherited one may describe that.
                if matches!(event, Event::OperationStarted { order } if order.deployment.is_some())
                    && let Some((node, Record { storage, tenancy })) =
                        state.node(*id).zip(self.0.get(id))
                    && (Old { state, level, node, storage, tenancy }).inherited().is_some()
                {
                    state.operations.hide_from_lessee(record.revision);
                }
                state.fold_node(*id, record, hash, |known, change| {
                    let is_observe_only = change.is_observe_only && level >= LEVEL_7;
                    let change =
                        Change { change: &NodeChange { is_observe_only, ..*change }, level };
                    let old = self.0.entry(*id).or_default();
                    known.fold_with(&change, |parts, node| folds::fold(old, parts, node, &change));
                });
                if level < LEVEL_6 || matches!(event, Event::NodeDeleted {}) {
                    self.0.remove(id);
                }
            }
            (_, Event::ClusterRestored { restoration, from_revision }) if level < LEVEL_6 => {
                state.restored = Some(Restored { id: *restoration, from_revision: *from_revision });
                state.cluster_version = record.sequence;
            }
            (_, Event::ClusterRestored { .. }) => {
                for node in state.nodes() {
                    self.0.entry(node.id).or_default().storage.mark_restored(node);
                }
                state.evolve_subject(record, hash);
                if level < LEVEL_7 {
                    Arc::make_mut(&mut state.site).earlier_authority_rotation = None;
                }
            }
            _ => state.evolve_subject(record, hash),
        }
    }

    /// Converts the nodes from `level` to a higher one.
    pub(super) fn raise(&mut self, state: &mut State, level: FeatureLevel, to: FeatureLevel) {
        for id in state.records.keys().copied().collect::<Vec<_>>() {
            let node = Arc::clone(&state.records[&id].node);
            // Levels below 7 have not recorded the agent's last boot.
            let is_unused = node.spec.separates_tenants() && node.deployment.is_none();
            if level < LEVEL_7 && to >= LEVEL_7 && is_unused {
                state.records[&id].parts_mut().agent.boot = Some(AgentBoot::MayBeSelected);
            }
            if to > LAST {
                convert(state, level, &node, &self.0.remove(&id).unwrap_or_default());
            }
        }
    }
}

/// Replaces a node's old record by today's.
fn convert(
    state: &mut State,
    level: FeatureLevel,
    node: &Node,
    Record { storage, tenancy }: &Record,
) {
    // The labels are for the deployments that the converted storage has.
    let converted = conversion::convert(Old { state, level, node, storage, tenancy });
    state.records[&node.id].parts_mut().storage = converted;
    let (tenures, network) = tenancy::convert(Old { state, level, node, storage, tenancy });
    let record = &mut state.records[&node.id];
    let parts = record.parts_mut();
    parts.tenures = tenures;
    parts.network = network.into();
    record.shrink();
}
