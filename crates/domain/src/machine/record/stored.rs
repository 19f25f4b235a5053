//! The stored form of a node's private parts.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::agent::AgentBoot;
use super::inheritance::Inheritance;
use super::source_rights::RightsById;
use super::system::System;
use super::tenures::Tenures;
use crate::machine::Hold;
use crate::model::disks::Hints;
use crate::model::erasure::ChainedReport;
use crate::model::ids::NodeId;
use crate::model::kexec::KexecPhase;
use crate::model::network::Attachment;
use crate::model::node::{Disk, Duplicate, ImageChecksum, SeenBoot, SystemIdentity};
use crate::model::survey::{PreviewedDisks, RootVolume, Survey};
use crate::model::url_secrets::UrlSecrets;
use crate::model::{Timestamp, Topic};

/// The private parts of a node's record, as a snapshot stores them. The names and their order are
/// stored; add a new field at the end, and omit it while it is empty.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredParts {
    /// The identity in the machine's firmware, which can differ from the one that its BMC reports.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub agent_identity: Option<SystemIdentity>,
    /// SHA-256 of the most recently revoked agent tokens.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) revoked_tokens: Vec<String>,
    /// Warnings for the operator, by topic.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub warnings: BTreeMap<Topic, String>,
    /// Set by a restore, until an operator releases the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hold: Option<Hold>,
    /// Whether the node's boot settings have changed since its idle agent was booted.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_idle_agent_outdated: bool,
    /// The disk that the deployment writes to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) root_disk: Option<Disk>,
    /// The disk of the system before, if the deployment goes to another.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) left_disk: Option<Box<Disk>>,
    /// The protection entries that name a position, such as `/dev/sdb`, and the disk first seen
    /// there.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) protected_disks: Vec<(Hints, Disk)>,
    /// The digest that the checksum file listed, for an image that the agent downloads itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source_checksum: Option<ImageChecksum>,
    /// Whether the running order came with a preview's facts, and no agent has confirmed the disks.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub expects_disks: bool,
    /// The report of the last erasure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_erasure: Option<ChainedReport>,
    /// The caller whose order has led to the cleaning in progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) cleaning_ordered_by: Option<String>,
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
    /// The secrets of the machine's URLs.
    #[serde(skip_serializing_if = "UrlSecrets::is_empty")]
    pub url_secrets: UrlSecrets,
    /// The last survey of the disks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) survey: Option<Arc<Survey>>,
    /// The disks of earlier surveys that it lacks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) missing_disks: Vec<Disk>,
    /// The fates to which the running order is held.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) previewed_disks: Option<Box<PreviewedDisks>>,
    /// The deployment from which a rebuild inherits once the node no longer has it.
    #[serde(skip_serializing_if = "Inheritance::is_empty")]
    pub(super) inheritance: Inheritance,
    /// Set while another node holds the machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) duplicate: Option<Duplicate>,
    /// The node to which an operator has moved this node's board.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) moved_to: Option<NodeId>,
    /// Whether the recorded power state may still be that of a backup.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_power_from_backup: bool,
    /// The remains of the agent's last boot, if the node's ports are managed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) agent_boot: Option<AgentBoot>,
    /// The projects that have named the sources of the deployments and the plan.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) source_rights: RightsById,
    /// The system on the machine.
    #[serde(skip_serializing_if = "System::is_default")]
    pub(super) system: System,
    /// Whether no system has had the machine since its disks were last erased.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_erased: bool,
    /// The controller volume with `is_root_volume`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) root_volume: Option<Box<RootVolume>>,
    /// The labels of the node's items.
    #[serde(skip_serializing_if = "Tenures::is_empty")]
    pub(super) tenures: Tenures,
    /// The path of the BMC's system, if the node names none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) bmc_system: Option<String>,
    /// The last boot that an agent has reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) seen_boot: Option<SeenBoot>,
    /// The digest of the recorded firmware values.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) firmware_digest: Option<String>,
    /// Whether the last plan is a service or a manual cleaning that has started the machine.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_restarted: bool,
    /// Whether the last plan has sent a firmware image.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_flashed: bool,
    /// The phase of the running deployment's kexec.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) kexec: Option<KexecPhase>,
}
