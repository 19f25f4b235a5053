//! The values on which a preview depends, for an order that must not act if they have changed.

use serde::{Deserialize, Serialize};

use crate::disk::selection::Hints;
use crate::disk::survey::PreviewedDisks;
use crate::identity::SystemIdentity;
use crate::inspection::Disk;
use crate::model::Timestamp;
use crate::model::ids::{AllocationId, CommandId, NodeId};
use crate::plan::PlanKind;

/// What a member read from its state when it confirmed a preview. This is stored format.
///
/// `decide` compares the inputs of the preview and none of its conclusions, so a later version can
/// correct or reword the preview. The image and the power target are part of the command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expectation {
    /// The facts that the caller saw. They are recorded for audits, and not compared.
    pub(crate) facts: String,
    pub(crate) node: NodeId,
    pub(crate) machine: ExpectedMachine,
    pub(crate) occupant: ExpectedOccupant,
    pub(crate) disks: ExpectedDisks,
    /// The plans that would run, each with the signatures of its steps.
    pub(crate) plans: Vec<(PlanKind, Vec<String>)>,
    /// The fates that the caller saw. `decide` records them, and the conductor compares them with
    /// the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) previewed: Option<Box<PreviewedDisks>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExpectedMachine {
    pub(crate) identity: SystemIdentity,
    /// Whether the BMC or an agent has reported another machine.
    pub(crate) is_disputed: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExpectedOccupant {
    pub(crate) deployment: Option<CommandId>,
    pub(crate) allocation: Option<AllocationId>,
    pub(crate) owner: String,
    pub(crate) lessee: String,
    /// When the node entered its provision state.
    pub(crate) since: Timestamp,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExpectedDisks {
    pub(crate) inventory: Vec<Disk>,
    /// The root disk that the order keeps.
    pub(crate) root: Option<Disk>,
    pub(crate) root_hints: Option<Hints>,
    pub(crate) protected: Vec<Hints>,
    pub(crate) protected_volumes: Vec<String>,
}

/// The work to which a previewed order is held while it runs. This is stored format.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PreviewedWork {
    /// The steps that can write or have arguments: each name, with a digest of what the step reads.
    pub steps: Vec<String>,
    /// A digest of the node's settings that protect disks.
    pub protection: String,
}
