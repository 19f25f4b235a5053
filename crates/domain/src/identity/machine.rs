//! The recorded facts about a node's physical machine: its identity and how its firmware boots.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

use super::SystemIdentity;
use crate::agent::{EarlyBoot, IdleAgent};
use crate::boot::BootMode;
use crate::disk::RaidVolume;
use crate::fitness::Alert;
use crate::model::ids::NodeId;
use crate::node::Node;

/// The recorded facts about a node's machine.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Machine {
    /// The identity that the BMC reported.
    pub identity: SystemIdentity,
    /// SHA-256 of the token in the virtual media of the last agent boot, in hexadecimal.
    pub boot_token_digest: Option<String>,
    /// Whether that token is in the ISO that the machine boots, so that a lookup needs it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub requires_boot_token: bool,
    /// The reason that an agent's lookup could not be resolved to this node. Cleared when an agent
    /// binds, a plan starts or the node is updated.
    pub lookup_conflict: Option<String>,
    /// The boot mode, if it is known.
    pub boot_mode: Option<BootMode>,
    /// Whether Secure Boot is enabled, if it is known.
    pub secure_boot: Option<bool>,
    /// Whether a deployment enabled Secure Boot, so that tear-down must disable it.
    pub secure_boot_by_deployment: bool,
    /// The kind of machine, as its BMC reported it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub model: Option<MachineModel>,
    /// The overall health that its BMC last reported.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<MachineHealth>,
    /// Its faults, by their source.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub alerts: BTreeMap<String, Alert>,
    /// The time from the power-on to the agent's call in a recent boot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub boot_seconds: Option<u32>,
    /// The volumes of its RAID controllers after the last step that changed them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<RaidVolume>,
    /// The agent that fast track has kept, until a plan takes it over.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle: Option<Box<IdleAgent>>,
    /// Set from the start of a plan on an `available` machine until its agent has called back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub early_boot: Option<EarlyBoot>,
    /// The image that was written ahead of a deployment, until a plan writes to the disks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub staged: Option<Box<StagedImage>>,
}

/// The mark of a node whose machine another node holds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Duplicate {
    /// The node that holds the machine.
    pub of: NodeId,
    /// The evidence and the remedy.
    pub message: String,
    /// Whether single requests to the BMC still pass, as in earlier versions: the nodes only share
    /// an address, and the holder has neither a system nor work.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allows_requests: bool,
}

/// An image on a machine's disk, without its partition tables. Only a record: a deployment verifies
/// the disk itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StagedImage {
    /// The URL of the image.
    pub source: String,
    /// The id of the prepared image.
    pub image_id: String,
    /// The disk.
    pub device: String,
}

/// A kind of machine. An unknown value is empty.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MachineModel {
    /// The manufacturer.
    pub vendor: String,
    /// The model.
    pub product: String,
    /// `x86_64` or `aarch64`.
    pub architecture: String,
}

/// A machine's overall health. The names are Redfish's, and are stored.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[strum(const_into_str)]
pub enum MachineHealth {
    /// Normal.
    #[serde(rename = "OK")]
    #[strum(serialize = "OK")]
    Ok,
    /// Needs attention.
    Warning,
    /// Needs immediate attention.
    Critical,
}

/// A processor architecture for which there are deploy ramdisks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Architecture {
    /// x86-64.
    Amd64,
    /// AArch64.
    Arm64,
}

impl Architecture {
    /// The architecture with this name in Linux, Debian or iPXE.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        match name.trim().to_ascii_lowercase().as_str() {
            "x86_64" | "amd64" => Some(Self::Amd64),
            "aarch64" | "arm64" => Some(Self::Arm64),
            _ => None,
        }
    }
}

impl Node {
    /// The machine's vendor and product: from its BMC, else from its inventory. Empty if unknown.
    #[must_use]
    pub fn model(&self) -> String {
        let of_bmc = self.machine.model.iter().map(|it| (&it.vendor, &it.product));
        let of_agent = self.inventory.iter().map(|it| (&it.system_vendor, &it.system_product));
        let found = of_bmc.chain(of_agent).find(|it| !it.1.is_empty());
        found.map(|it| format!("{} {}", it.0, it.1).trim().to_owned()).unwrap_or_default()
    }

    /// The machine's architecture: from `properties.cpu_arch`, else from its inventory, else from
    /// its BMC.
    #[must_use]
    pub fn architecture(&self) -> Option<Architecture> {
        self.architecture_names().find_map(Architecture::named)
    }

    /// The architecture for which an image is chosen in a registry. It may be one for which there
    /// is no ramdisk, and is empty if unknown.
    #[must_use]
    pub fn image_architecture(&self) -> &str {
        self.architecture_names().find(|name| !name.is_empty()).unwrap_or_default()
    }

    fn architecture_names(&self) -> impl Iterator<Item = &str> {
        let names = [
            self.spec.properties.get("cpu_arch").and_then(serde_json::Value::as_str),
            self.inventory.as_ref().map(|inventory| inventory.cpu_architecture.as_str()),
            self.machine.model.as_ref().map(|model| model.architecture.as_str()),
        ];
        names.into_iter().flatten()
    }
}

impl Machine {
    pub(crate) fn is_unknown(&self) -> bool {
        *self == Self::default()
    }
}

/// The cause of a change of boot mode or Secure Boot. Operators' requests have events of their own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum BootChangeCause {
    /// The BMC or the agent reported a value other than the recorded one.
    Observed,
    /// A conductor changed it for a deployment, or for another boot.
    Deployment,
}

/// A fact that a conductor reports about a machine. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", content = "data", rename_all = "snake_case")]
pub enum MachineFact {
    /// The identity that the BMC reports.
    Identity(SystemIdentity),
    /// SHA-256 of the token that the machine's virtual media is about to carry.
    BootToken(String),
    /// Whether the agent of the next boot finds that token in its ISO.
    BootTokenRequired(bool),
    /// The boot mode.
    BootMode(BootMode, BootChangeCause),
    /// Whether Secure Boot is enabled.
    SecureBoot(bool, BootChangeCause),
    /// The kind of machine.
    Model(MachineModel),
    /// The health of the system alone. A full reading may have found a worse one, which stays.
    Health(MachineHealth),
    /// The progress of booting the agent while the image is prepared.
    EarlyBoot(EarlyBoot),
    /// The seconds from a power-on to the agent's call.
    BootTime(u32),
}

/// A boot that differs less from the recorded one is not worth an event.
const BOOT_TOLERANCE_SECONDS: u32 = 60;

impl MachineFact {
    /// Whether recording the fact would change `machine`.
    #[must_use]
    pub fn is_new_to(&self, machine: &Machine) -> bool {
        match self {
            Self::Identity(identity) => machine.identity != *identity,
            Self::BootToken(digest) => machine.boot_token_digest.as_ref() != Some(digest),
            Self::BootTokenRequired(is_required) => machine.requires_boot_token != *is_required,
            Self::BootMode(mode, _) => machine.boot_mode != Some(*mode),
            Self::SecureBoot(enabled, _) => machine.secure_boot != Some(*enabled),
            Self::Model(model) => machine.model.as_ref() != Some(model),
            Self::Health(health) => machine.health < Some(*health),
            Self::EarlyBoot(phase) => machine.early_boot.is_some_and(|recorded| recorded < *phase),
            Self::BootTime(seconds) => {
                machine.boot_seconds.is_none_or(|it| it.abs_diff(*seconds) > BOOT_TOLERANCE_SECONDS)
            }
        }
    }
}
