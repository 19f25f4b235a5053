//! What must still hold when an order is decided.

use serde::{Deserialize, Serialize};

use super::Expectation;
use crate::model::RequestError;
use crate::model::ids::{AllocationId, CommandId};

/// The conditions of an order. It is refused unless all of them hold.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Conditions {
    /// The node's version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The node's allocation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub allocation: Option<AllocationCondition>,
    /// The node's deployment, from which a rebuild was completed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replaces: Option<CommandId>,
    /// The facts of a preview that the caller has seen.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preview: Option<PreviewCondition>,
}

/// A condition on the allocation of an order's node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum AllocationCondition {
    /// The node has no allocation.
    Unallocated,
    /// The node has this allocation.
    Is(AllocationId),
}

/// The result of a member's comparison of the caller's facts with a new preview.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PreviewCondition {
    /// They are equal, as long as these values stay.
    Confirmed(Box<Expectation>),
    /// They differ. The order still goes to the log, so that a retry gets the first outcome.
    Refused(RequestError),
}
