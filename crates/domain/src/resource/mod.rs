//! Spec-only resources, such as ports, port groups, templates and inspection rules. This module has
//! what all kinds share: versions, ids that are never reused, and unique keys.

pub mod chassis;
pub(crate) mod decide;
pub(crate) mod fold;
pub mod volume;

use std::fmt::Display;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::model::Timestamp;
use crate::model::ids::NodeId;

/// The client-defined fields of one kind of resource.
pub trait Spec: Clone + PartialEq {
    /// The type of the resource's id.
    type Id: Copy + Ord + Display + From<Uuid> + Into<Uuid>;
    /// A lookup key, unique among resources of this kind.
    type Key: Clone + Ord;
    /// The name of this kind in messages.
    const KIND: &'static str;

    /// The unique keys of this resource.
    fn keys(&self) -> impl Iterator<Item = Self::Key>;

    /// The field that holds a key, and the key as text.
    fn told(key: &Self::Key) -> (&'static str, String);

    /// Parses a reference other than an id into a key. Always `None` for kinds that are referenced
    /// only by id.
    fn named(_reference: &str) -> Option<Self::Key> {
        None
    }

    /// The node that the resource belongs to and is deleted with.
    fn node(&self) -> Option<NodeId> {
        None
    }

    /// The values by which it is found, and which other resources may have too.
    fn tags(&self) -> impl Iterator<Item = Tag> {
        std::iter::empty()
    }
}

/// The hash of a value in an index. It is never stored, and a match must be compared with the value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tag(u64);

impl Tag {
    pub(crate) fn of(value: &(impl Hash + ?Sized)) -> Self {
        Self(BuildHasherDefault::<DefaultHasher>::new().hash_one(value))
    }
}

/// A resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resource<S: Spec> {
    /// The resource's id.
    pub id: S::Id,
    /// The number of events of this resource.
    pub version: u64,
    /// The client-defined fields.
    pub spec: S,
    /// The time of creation.
    pub created_at: Timestamp,
    /// The time of the last change.
    pub updated_at: Timestamp,
}

/// An operation on a resource. The names are stored: never rename or reuse one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Edit<S: Spec> {
    /// Creates the resource.
    Create {
        /// The id of the new resource.
        id: S::Id,
        /// The initial spec.
        spec: Box<S>,
    },
    /// Replaces the resource's spec.
    Update {
        /// The resource to update.
        id: S::Id,
        /// If set, the update is rejected unless the resource has this version.
        expected_version: Option<u64>,
        /// The new spec.
        spec: Box<S>,
    },
    /// Deletes the resource.
    Delete {
        /// The resource to delete.
        id: S::Id,
    },
}

impl<S: Spec> Edit<S> {
    /// The id of the affected resource.
    pub const fn id(&self) -> S::Id {
        match self {
            Self::Create { id, .. } | Self::Update { id, .. } | Self::Delete { id } => *id,
        }
    }
}
