//! The running operations, and the ended ones that are still kept.

use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::time::Duration;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::machine::{Event, EventRecord, State, Subject};
use crate::model::ids::NodeId;
use crate::model::{Revision, Timestamp};
use crate::node::ProvisionState;
use crate::order::operation::{Ending, Operation, OperationEnd, OperationId, OperationResult};
use crate::tenant::{Item, Transfer};

/// The time for which an ended operation is kept.
const RETENTION: Duration = Duration::from_hours(7 * 24);
/// The bound on ended operations, which keeps them below about 30 MB in a snapshot.
const ENDED_MAX: usize = 100_000;
/// The bound for one node, so that a busy one does not displace the results of all others.
const PER_NODE_MAX: usize = 100;

/// Operations by the revision of their start.
#[derive(Debug, Clone, Default)]
pub struct Operations {
    all: OrdMap<Revision, Arc<Operation>>,
    /// The newest one of each id. Older releases could use an id twice.
    by_id: OrdMap<OperationId, Revision>,
    by_node: OrdSet<(NodeId, Revision)>,
    running: OrdSet<(NodeId, Revision)>,
    /// The revisions of the end and of the start.
    ended: OrdSet<(Revision, Revision)>,
}

fn keys_of(
    index: &OrdSet<(NodeId, Revision)>,
    node: NodeId,
) -> impl DoubleEndedIterator<Item = Revision> {
    index.range((node, Revision(0))..=(node, Revision(u64::MAX))).map(|key| key.1)
}

impl Operations {
    /// An operation by id.
    #[must_use]
    pub fn get(&self, id: OperationId) -> Option<&Operation> {
        self.by_id.get(&id).map(|key| &*self.all[key])
    }

    /// The operations that started before a revision, newest first.
    pub fn before(&self, revision: Revision) -> impl Iterator<Item = &Operation> {
        self.all.range(..revision).rev().map(|(_, operation)| &**operation)
    }

    /// A node's operations, oldest first.
    pub fn of(&self, node: NodeId) -> impl DoubleEndedIterator<Item = &Operation> {
        keys_of(&self.by_node, node).map(|key| &*self.all[&key])
    }

    /// A node's running operations, oldest first.
    pub fn running_on(&self, node: NodeId) -> impl Iterator<Item = &Operation> {
        keys_of(&self.running, node).map(|key| &*self.all[&key])
    }

    /// The operations that have started or ended after a revision, by their last change.
    #[must_use]
    pub fn changed_after(&self, revision: Revision) -> Vec<&Operation> {
        let started = self.all.range((Excluded(revision), Unbounded)).map(|it| &**it.1);
        let ended = self.ended.range((revision.next(), Revision(0))..).map(|it| &*self.all[&it.1]);
        let mut changed: Vec<_> = started.filter(|it| it.end.is_none()).chain(ended).collect();
        changed.sort_by_key(|operation| operation.last_revision());
        changed
    }

    /// Takes the operation that started at this revision from its lessee.
    pub(crate) fn hide_from_lessee(&mut self, revision: Revision) {
        if let Some(operation) = self.all.get_mut(&revision) {
            Arc::make_mut(operation).lessee.clear();
        }
    }

    fn insert(&mut self, operation: Operation) {
        let key = operation.revision;
        let newest = self.by_id.entry(operation.order.id).or_insert(key);
        *newest = key.max(*newest);
        self.by_node.insert((operation.node, key));
        match &operation.end {
            Some(end) => drop(self.ended.insert((end.revision, key))),
            None => drop(self.running.insert((operation.node, key))),
        }
        self.all.insert(key, Arc::new(operation));
    }

    fn end(&mut self, key: Revision, end: OperationEnd) {
        let operation = Arc::make_mut(&mut self.all[&key]);
        self.running.remove(&(operation.node, key));
        self.ended.insert((end.revision, key));
        operation.end = Some(end);
    }

    fn remove(&mut self, key: Revision) {
        let Some(operation) = self.all.remove(&key) else { return };
        if self.by_id.get(&operation.order.id) == Some(&key) {
            self.by_id.remove(&operation.order.id);
        }
        self.by_node.remove(&(operation.node, key));
        self.ended.remove(&(operation.last_revision(), key));
    }

    /// An operation goes with its deployment's request, and with its lessee's history.
    fn transfer(&mut self, node: NodeId, transfers: &[Transfer]) {
        for key in keys_of(&self.by_node, node) {
            let operation = Arc::make_mut(&mut self.all[&key]);
            let request = operation.order.deployment.map(Item::Deployment);
            if let Some((labels, item)) = operation.order.labels.as_mut().zip(request.as_ref()) {
                labels.request = labels.request.after(item, transfers);
            }
            let heir = transfers.iter().find(|it| {
                request.as_ref().is_some_and(|item| it.items.contains(item))
                    || (it.items.contains(&Item::History) && it.from.tenant.is(&operation.lessee))
            });
            if let Some(heir) = heir.map(|it| &it.to).filter(|it| it.is_lease()) {
                heir.tenant.name().clone_into(&mut operation.lessee);
            }
        }
    }

    /// Makes room for a new operation of the node.
    fn expire(&mut self, node: NodeId, now: Timestamp) {
        while let Some(&(_, key)) = self.ended.get_min()
            && let Some(end) = &self.all[&key].end
            && (self.ended.len() >= ENDED_MAX || now.since(end.at) > RETENTION)
        {
            self.remove(key);
        }
        if keys_of(&self.by_node, node).count() >= PER_NODE_MAX {
            let oldest = self.of(node).find(|it| it.end.is_some()).map(|it| it.revision);
            oldest.into_iter().for_each(|key| self.remove(key));
        }
    }
}

impl State {
    /// The running operations and the recent ones. A conductor's share has none.
    #[must_use]
    pub const fn operations(&self) -> &Operations {
        &self.operations
    }

    /// Runs before the fold of the event into its node.
    pub(crate) fn fold_operations(&mut self, record: &EventRecord) {
        let Subject::Node(id) = record.subject else { return };
        if let Event::OperationStarted { order } = &record.event
            && let Some(node) = self.node(id)
        {
            let operation = Operation {
                order: (**order).clone(),
                node: id,
                actor: record.actor.clone(),
                lessee: node.spec.lessee.clone(),
                started_at: record.at,
                revision: record.revision,
                end: None,
            };
            self.operations.expire(id, record.at);
            self.operations.insert(operation);
        } else if let Event::OperationEnded { operation, result } = &record.event {
            let ended = self.operations.running_on(id).find(|it| it.order.id == *operation);
            let key = ended.map(|it| it.revision);
            self.end_each(id, key, record, result);
        } else if let Event::NodeHandedOver { transfers } = &record.event {
            self.operations.transfer(id, transfers);
        } else if matches!(record.event, Event::NodeDeleted {}) {
            let keys: Vec<_> = keys_of(&self.operations.running, id).collect();
            let result = OperationResult::new(Ending::Aborted, "the node was deleted");
            self.end_each(id, keys, record, &result);
        }
    }

    fn end_each(
        &mut self,
        node: NodeId,
        keys: impl IntoIterator<Item = Revision>,
        record: &EventRecord,
        result: &OperationResult,
    ) {
        let provision_state =
            self.node(node).map_or(ProvisionState::Enroll, |it| it.provision.state);
        for key in keys {
            let result = result.clone();
            let end =
                OperationEnd { at: record.at, revision: record.revision, provision_state, result };
            self.operations.end(key, end);
        }
    }
}

impl Serialize for Operations {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.all.values())
    }
}

impl<'de> Deserialize<'de> for Operations {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut operations = Self::default();
        Vec::deserialize(deserializer)?.into_iter().for_each(|it| operations.insert(it));
        Ok(operations)
    }
}
