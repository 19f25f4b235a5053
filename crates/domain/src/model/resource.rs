//! Resources that are what their callers say of them, and nothing more: ports, port groups, templates, inspection rules. What is the
//! same for all kinds stands here: versions, ids that are not used twice, and values that only one may have.

use std::fmt::Display;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::model::Timestamp;
use crate::model::ids::NodeId;

/// What callers say of the resources of one kind.
pub trait Spec: Clone + PartialEq {
    /// Names one of them.
    type Id: Copy + Ord + Display + From<Uuid> + Into<Uuid>;
    /// What one of them can be found by: a value that no other one has.
    type Key: Clone + Ord;
    /// What messages call one of them.
    const KIND: &'static str;

    /// What this one can be found by.
    fn keys(&self) -> impl Iterator<Item = Self::Key>;

    /// The field that holds a key, and the key as text.
    fn told(key: &Self::Key) -> (&'static str, String);

    /// What a caller means who names one not by its id; nothing where ids are all there is.
    fn named(_reference: &str) -> Option<Self::Key> {
        None
    }

    /// The machine that it is a part of, and goes with.
    fn node(&self) -> Option<NodeId> {
        None
    }
}

/// A resource.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Resource<S: Spec> {
    /// Its identity.
    pub id: S::Id,
    /// Count of its events.
    pub version: u64,
    /// What its caller says of it.
    pub spec: S,
    /// When it was made.
    pub created_at: Timestamp,
    /// When it last changed.
    pub updated_at: Timestamp,
}

/// What can be asked of a resource. Names are stored: never rename or reuse one.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Edit<S: Spec> {
    /// Makes it.
    Create {
        /// Its identity.
        id: S::Id,
        /// What its caller says of it.
        spec: Box<S>,
    },
    /// Replaces what its caller says of it.
    Update {
        /// Which.
        id: S::Id,
        /// Only if it still has this version.
        expected_version: Option<u64>,
        /// What its caller says of it.
        spec: Box<S>,
    },
    /// Forgets it.
    Delete {
        /// Which.
        id: S::Id,
    },
}

impl<S: Spec> Edit<S> {
    /// Which resource is meant.
    pub const fn id(&self) -> S::Id {
        match self {
            Self::Create { id, .. } | Self::Update { id, .. } | Self::Delete { id } => *id,
        }
    }
}
