//! The facts that an order is bound to: its machine, occupant, disks and content.
//!
//! Each is resolved once, recorded here, and compared again before a step acts.

pub mod content;
pub mod disks;
mod fold;
pub mod hold;
pub mod machine;
pub mod preview;
mod previous;
pub mod terms;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use crate::State;
use crate::ids::NodeId;
use crate::node::{Disk, ImageChecksum, SystemIdentity};

/// What is recorded about a node from feature level 6 on.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Facts {
    /// The identity in the machine's firmware, which can differ from the one that its BMC reports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent_identity: Option<SystemIdentity>,
    /// SHA-256 of the tokens of the last agents that were given up.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) revoked_tokens: Vec<String>,
    /// What an operator should know.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub warnings: BTreeMap<Topic, String>,
    /// Set by a restore, until an operator releases the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<hold::Hold>,
    /// The disk that the deployment writes to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) root_disk: Option<Disk>,
    /// Whether a system was written to that disk, so that a rebuild must stay on it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keeps_root_disk: bool,
    /// The protection entries that name a position, such as `/dev/sdb`, and the disk first seen
    /// there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) protected_disks: Vec<(disks::Hints, Disk)>,
    /// The digest that the checksum file listed, for an image that the agent downloads itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_checksum: Option<ImageChecksum>,
    /// The deployment that is being replaced or removed, until a step may have destroyed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    previous: Option<Box<previous::Previous>>,
    /// Whether the running order came with a preview's facts, and no agent has confirmed the disks.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub expects_disks: bool,
}

/// What a warning is about. A node has at most one warning for each. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Topic {
    /// The BMC reports another machine.
    Machine,
    /// The idle timeout will not power the machine off.
    IdleTimeout,
    /// Another disk than the root disk has a config drive.
    ConfigDrive,
}

/// What a conductor or a lookup has seen of a machine. The names are stored.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Observation {
    /// The identity that the BMC reports.
    BmcIdentity(SystemIdentity),
    /// The identity that the bound agent reports.
    AgentIdentity(SystemIdentity),
    /// The idle agent does not answer at its timeout, so the machine may run something else.
    IdleAgentLost,
    /// A machine that a backup has as unused was off, and its disks are empty.
    Vacant,
    /// The disk that the agent has chosen for the deployment.
    RootDisk(Disk),
    /// The other disks that have a config drive.
    OtherConfigDrives(Vec<Disk>),
    /// The digest that the deployment's checksum file lists.
    SourceChecksum(ImageChecksum),
}

impl State {
    /// The recorded facts of a node.
    #[must_use]
    pub fn facts(&self, node: NodeId) -> &Facts {
        static NONE: LazyLock<Facts> = LazyLock::new(Facts::default);
        self.facts.get(&node).map_or(&NONE, |facts| facts)
    }
}
