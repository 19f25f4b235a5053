//! Allocations, as in Ironic: requests for any node that meets given requirements.
//!
//! An allocation is decided within its command: it gets a node, or records the condition that left
//! none. The members of a group are created together or not at all. An allocation ends when it is
//! deleted, when it expires, or when its project loses the node.
//!
//! An allocation with an owner leases a node of the site to that project, until it ends. A group can
//! grow under the conditions that it was created with, and a member can move to a spare node. A
//! [`Member`]'s deployments get its name and its address.

mod addresses;
pub(crate) mod decide;
mod fold;
mod group;
mod rules;
mod shortage;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

pub use self::addresses::AddressRange;
pub use self::group::{Expiry, GROUP_SIZE_MAX, GroupRequest, Member, Membership, Placement};
pub(crate) use self::shortage::NO_NODE_FITS;
pub use self::shortage::Shortage;
use crate::model::ids::{AllocationId, NodeId, NodeName};
use crate::model::json::JsonMap;
use crate::model::{Invalid, Timestamp};
use crate::node::Trait;

/// The maximum number of candidate nodes in one request.
pub const CANDIDATE_NODES_MAX: usize = 1000;

/// The requirements of an allocation.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AllocationSpec {
    /// Unique among allocations. A node with the same name is preferred.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<NodeName>,
    /// The resource class that the node must have.
    pub resource_class: String,
    /// The traits that the node must have.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub traits: BTreeSet<Trait>,
    /// The nodes to choose from, in order of preference. Empty means any node.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub candidate_nodes: Vec<NodeId>,
    /// The project that the allocation is for. It must match the node's lessee or, without one, the
    /// node's owner. A node that has neither is leased to it.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub owner: String,
    /// Arbitrary client metadata.
    #[serde(skip_serializing_if = "JsonMap::is_empty")]
    pub extra: JsonMap,
}

/// An allocation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Allocation {
    /// The allocation's id.
    pub id: AllocationId,
    /// The number of events of this allocation.
    pub version: u64,
    /// The requirements.
    pub spec: AllocationSpec,
    /// The result.
    pub outcome: AllocationOutcome,
    /// The time of the request.
    pub created_at: Timestamp,
    /// The time of the last change.
    pub updated_at: Timestamp,
    /// The condition that left no node, if it has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_condition: Option<String>,
    /// Its group, if it was created with one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<Membership>,
    /// Its expiry, until its node is deployed for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiry: Option<Expiry>,
    /// The node that it had before its last replacement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_from: Option<NodeId>,
}

/// The result of an allocation. It is decided together with the request, so it is never pending.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "state", content = "data", rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum AllocationOutcome {
    /// This node is allocated.
    Active(NodeId),
    /// No node matched, for this reason.
    Error(String),
}

impl AllocationOutcome {
    /// The allocated node, if any.
    #[must_use]
    pub const fn node(&self) -> Option<NodeId> {
        match self {
            Self::Active(node) => Some(*node),
            Self::Error(_) => None,
        }
    }
}

impl AllocationSpec {
    /// Validates the fields that do not depend on the state. `is_backfill` is set when the request
    /// names the node.
    ///
    /// # Errors
    /// [`Invalid`] with the field's path from `spec`.
    pub fn check(&self, is_backfill: bool) -> Result<(), Invalid> {
        if self.resource_class.is_empty() && !is_backfill {
            let reason = "is required: the resource class that the node must have";
            return Err(Invalid::new("spec.resource_class", "", reason));
        }
        self.check_candidates()?;
        let count = self.candidate_nodes.len();
        if is_backfill && count > 0 {
            let reason = "are given, but the node is named";
            return Err(Invalid::new("spec.candidate_nodes", &count.to_string(), reason));
        }
        Ok(())
    }

    fn check_candidates(&self) -> Result<(), Invalid> {
        let count = self.candidate_nodes.len();
        if count > CANDIDATE_NODES_MAX {
            let reason = format!("are more than {CANDIDATE_NODES_MAX}");
            return Err(Invalid::new("spec.candidate_nodes", &count.to_string(), reason));
        }
        Ok(())
    }
}
