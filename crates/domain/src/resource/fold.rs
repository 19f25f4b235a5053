//! The resources of one kind in the state: versions, ids that are never reused, and unique keys.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use uuid::Uuid;

use crate::machine::EventRecord;
use crate::model::ids::NodeId;
use crate::model::{Cause, ErrorKind, Invalid, RequestError};
use crate::resource::{Edit, Resource, Spec, Tag};

/// All resources of one kind.
#[derive(Debug, Clone)]
pub struct Resources<S: Spec> {
    /// The map's leaves are often half empty, and each change copies one. They hold only pointers.
    known: OrdMap<S::Id, Arc<Resource<S>>>,
    /// The last sequence of each deleted resource. Ids are never reused, so each has one history.
    pub(crate) deleted: OrdMap<S::Id, u64>,
    by_key: OrdMap<S::Key, S::Id>,
    by_node: OrdSet<(NodeId, S::Id)>,
    by_tag: OrdSet<(Tag, S::Id)>,
}

/// The stored form, without the indexes.
#[derive(Serialize, Deserialize)]
struct Stored<K, D> {
    known: K,
    deleted: D,
}

impl<S: Spec<Id: Serialize>> Serialize for Resources<S>
where
    Resource<S>: Serialize,
{
    fn serialize<W: Serializer>(&self, serializer: W) -> Result<W::Ok, W::Error> {
        Stored { known: &self.known, deleted: &self.deleted }.serialize(serializer)
    }
}

impl<'de, S: Spec<Id: Deserialize<'de>>> Deserialize<'de> for Resources<S>
where
    Resource<S>: Deserialize<'de>,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Stored { known, deleted } = Stored::deserialize(deserializer)?;
        Ok(Self::new(known, deleted))
    }
}

impl<S: Spec> Default for Resources<S> {
    fn default() -> Self {
        Self::new(OrdMap::new(), OrdMap::new())
    }
}

impl<S: Spec> Resources<S> {
    fn new(known: OrdMap<S::Id, Arc<Resource<S>>>, deleted: OrdMap<S::Id, u64>) -> Self {
        let keys = known.values().flat_map(|it| it.spec.keys().map(move |key| (key, it.id)));
        let by_key = keys.collect();
        let by_node = known.values().filter_map(|it| Some((it.spec.node()?, it.id))).collect();
        let by_tag = known.values().flat_map(|it| it.spec.tags().map(|tag| (tag, it.id))).collect();
        Self { known, deleted, by_key, by_node, by_tag }
    }

    /// A resource by id.
    #[must_use]
    pub fn get(&self, id: S::Id) -> Option<&Resource<S>> {
        self.known.get(&id).map(Arc::as_ref)
    }

    /// A resource by a unique key.
    #[must_use]
    pub fn find(&self, key: &S::Key) -> Option<&Resource<S>> {
        self.by_key.get(key).and_then(|id| self.get(*id))
    }

    /// All resources, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &Resource<S>> {
        self.known.values().map(Arc::as_ref)
    }

    /// The resources with an id after `after`, ordered by id.
    pub fn after(&self, after: Option<S::Id>) -> impl Iterator<Item = &Resource<S>> {
        use std::ops::Bound::{Excluded, Unbounded};
        let start = after.map_or(Unbounded, Excluded);
        self.known.range((start, Unbounded)).map(|(_, resource)| &**resource)
    }

    /// A node's resources, ordered by id.
    pub fn of(&self, node: NodeId) -> impl Iterator<Item = &Resource<S>> {
        let first = (node, S::Id::from(Uuid::nil()));
        let last = (node, S::Id::from(Uuid::max()));
        self.by_node.range(first..=last).filter_map(|(_, id)| self.get(*id))
    }

    /// [`Self::after`], of one node or of all.
    pub fn listed(
        &self,
        node: Option<NodeId>,
        after: Option<S::Id>,
    ) -> impl Iterator<Item = &Resource<S>> {
        let of_node =
            node.into_iter().flat_map(|node| self.of(node)).filter(move |it| Some(it.id) > after);
        of_node.chain(node.is_none().then(|| self.after(after)).into_iter().flatten())
    }

    pub(crate) fn tagged(&self, tag: Tag) -> impl Iterator<Item = &Resource<S>> {
        let all = (tag, S::Id::from(Uuid::nil()))..=(tag, S::Id::from(Uuid::max()));
        self.by_tag.range(all).filter_map(|(_, id)| self.get(*id))
    }

    /// A resource's event count, even if it was deleted; 0 if it never existed.
    pub(crate) fn version_of(&self, id: S::Id) -> u64 {
        let deleted = || self.deleted.get(&id).copied();
        self.get(id).map(|it| it.version).or_else(deleted).unwrap_or_default()
    }

    /// The ids of all resources, including deleted ones.
    pub(crate) fn ids(&self) -> impl Iterator<Item = S::Id> {
        self.known.keys().chain(self.deleted.keys()).copied()
    }

    /// Folds an event that sets a resource's spec, or deletes the resource if `spec` is `None`.
    pub(crate) fn fold(&mut self, id: S::Id, spec: Option<&S>, record: &EventRecord) {
        let before = self.remove(id);
        let Some(spec) = spec else {
            self.deleted.insert(id, record.sequence);
            return;
        };
        self.insert(Arc::new(Resource {
            id,
            version: record.sequence,
            spec: spec.clone(),
            created_at: before.map_or(record.at, |before| before.created_at),
            updated_at: record.at,
        }));
    }

    /// Copies a resource from `source`, or removes it if `source` lacks it.
    pub(crate) fn copy(&mut self, source: &Self, id: S::Id) {
        self.remove(id);
        copy_entry(&mut self.deleted, &source.deleted, id);
        if let Some(resource) = source.known.get(&id) {
            self.insert(Arc::clone(resource));
        }
    }

    fn remove(&mut self, id: S::Id) -> Option<Arc<Resource<S>>> {
        let removed = self.known.remove(&id)?;
        for key in removed.spec.keys() {
            self.by_key.remove(&key);
        }
        if let Some(node) = removed.spec.node() {
            self.by_node.remove(&(node, id));
        }
        for tag in removed.spec.tags() {
            self.by_tag.remove(&(tag, id));
        }
        Some(removed)
    }

    fn insert(&mut self, resource: Arc<Resource<S>>) {
        for key in resource.spec.keys() {
            self.by_key.insert(key, resource.id);
        }
        if let Some(node) = resource.spec.node() {
            self.by_node.insert((node, resource.id));
        }
        self.by_tag.extend(resource.spec.tags().map(|tag| (tag, resource.id)));
        self.known.insert(resource.id, resource);
    }

    /// Validates an edit by the rules common to all kinds, and returns whether it changes anything.
    pub(crate) fn check(&self, edit: &Edit<S>) -> Result<bool, RequestError> {
        match edit {
            Edit::Create { id, spec } => self.check_new(*id, spec).map(|()| true),
            Edit::Update { id, expected_version, spec } => {
                Ok(self.check_change(*id, *expected_version, spec)?)
            }
            Edit::Delete { id } => Ok(self.existing(*id).map(|_| true)?),
        }
    }

    /// The resource with this id, or `NotFound`.
    pub(crate) fn existing(&self, id: S::Id) -> Result<&Resource<S>, RequestError> {
        let missing = || RequestError::not_found(S::KIND, &id.to_string());
        self.get(id).ok_or_else(missing)
    }

    /// Checks that a new resource's id and keys are unused.
    pub(crate) fn check_new(&self, id: S::Id, spec: &S) -> Result<(), RequestError> {
        if self.version_of(id) > 0 {
            let holder = format!("another {}; ids are not reused", S::KIND);
            return Err(RequestError::new(taken("id", id.to_string(), holder), Cause::IdUsed));
        }
        self.check_keys(id, spec)
    }

    /// Returns whether an update changes anything. Rejects a version conflict, a move to another
    /// node, and a key that another resource has.
    pub(crate) fn check_change(
        &self,
        id: S::Id,
        expected: Option<u64>,
        spec: &S,
    ) -> Result<bool, RequestError> {
        let before = self.existing(id)?;
        if let Some(expected) = expected.filter(|expected| *expected != before.version) {
            let node = format!("{} {id}", S::KIND);
            return Err(
                ErrorKind::VersionConflict { node, expected, current: before.version }.into()
            );
        }
        if let Some(node) = spec.node().filter(|node| before.spec.node() != Some(*node)) {
            let reason = format!("is another node; make another {} for that", S::KIND);
            return Err(Invalid::new("spec.node_id", &node.to_string(), reason).into());
        }
        self.check_keys(id, spec)?;
        Ok(before.spec != *spec)
    }

    fn check_keys(&self, id: S::Id, spec: &S) -> Result<(), RequestError> {
        for key in spec.keys() {
            let Some(other) = self.find(&key).filter(|other| other.id != id) else { continue };
            let (field, value) = S::told(&key);
            let of_node = other.spec.node().map(|node| format!(" of node {node}"));
            let holder = format!("{} {}{}", S::KIND, other.id, of_node.unwrap_or_default());
            return Err(taken(field, value, holder));
        }
        Ok(())
    }
}

fn taken(field: &str, value: String, holder: String) -> RequestError {
    ErrorKind::AlreadyExists { field: field.to_owned(), value, holder }.into()
}

pub(crate) fn copy_entry<K: Ord + Clone, V: Clone>(
    map: &mut imbl::OrdMap<K, V>,
    source: &imbl::OrdMap<K, V>,
    key: K,
) {
    match source.get(&key) {
        Some(value) => drop(map.insert(key, value.clone())),
        None => drop(map.remove(&key)),
    }
}
