//! The facts that an order is bound to: its machine, occupant, disks and content.
//!
//! Each is resolved once, recorded here, and compared again before a step acts.

mod disks;
mod firmware;
mod fold;
mod network;
mod previous;
pub(crate) mod progress;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use crate::machine::State;
use crate::machine::rules::hold::Hold;
use crate::machine::rules::tenancy::Handover;
use crate::model::disks::Hints;
use crate::model::erasure::ChainedReport;
use crate::model::ids::NodeId;
use crate::model::network::Attachment;
use crate::model::node::{Disk, ImageChecksum, SystemIdentity};
use crate::model::url_secrets::UrlSecrets;
use crate::model::{Timestamp, Topic};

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
    pub hold: Option<Hold>,
    /// Whether the deployment comes from a backup, so that the machine may run another system.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_restored_deployment: bool,
    /// Whether the node's boot settings have changed since its idle agent was booted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_idle_agent_outdated: bool,
    /// The disk that the deployment writes to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) root_disk: Option<Disk>,
    /// Whether a system was written to that disk, so that a rebuild must stay on it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) keeps_root_disk: bool,
    /// The protection entries that name a position, such as `/dev/sdb`, and the disk first seen
    /// there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) protected_disks: Vec<(Hints, Disk)>,
    /// The digest that the checksum file listed, for an image that the agent downloads itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_checksum: Option<ImageChecksum>,
    /// The deployment that is being replaced or removed, until a step may have destroyed it.
    #[serde(skip_serializing_if = "Option::is_none")]
    previous: Option<Box<previous::Previous>>,
    /// Whether the running order came with a preview's facts, and no agent has confirmed the disks.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub expects_disks: bool,
    /// The report of the last erasure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_erasure: Option<ChainedReport>,
    /// The caller whose order has led to the cleaning in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cleaning_ordered_by: Option<String>,
    /// The notes of the last plan's steps, by position.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub step_notes: Vec<(usize, String)>,
    /// Whether a plan with a firmware update has started, and no plan has succeeded since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub may_be_flashing: bool,
    /// The version that an update has last installed, and when, by component.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub flashed: BTreeMap<String, (String, Timestamp)>,
    /// When the last inspection succeeded. The next inspection clears it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inspected_at: Option<Timestamp>,
    /// The settings of the node's switch ports, and its VIFs.
    #[serde(skip_serializing_if = "Attachment::is_empty")]
    pub network: Attachment,
    /// The data from before the last change of lessee.
    #[serde(skip_serializing_if = "Handover::is_empty")]
    pub(crate) handover: Handover,
    /// The secrets of the machine's URLs.
    #[serde(skip_serializing_if = "UrlSecrets::is_empty")]
    pub url_secrets: UrlSecrets,
}

impl State {
    /// The recorded facts of a node.
    #[must_use]
    pub fn facts(&self, node: NodeId) -> &Facts {
        static NONE: LazyLock<Facts> = LazyLock::new(Facts::default);
        self.facts.get(&node).map_or(&NONE, |facts| facts)
    }
}
