//! The requirements for erasing a node's disks, and the record of an erasure (NIST SP 800-88).

use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use strum::IntoStaticStr;

use crate::identity::SystemIdentity;
use crate::model::ids::PlanId;
use crate::model::json::{parse_bool, text_of};
use crate::model::{EventHash, Invalid, Revision, Timestamp};
use crate::node::NodeSpec;

/// The strength of an erasure.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, IntoStaticStr,
)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "EraseLevel"))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Level {
    /// The data cannot be read through the drive's interface.
    Clear,
    /// The drive has also erased its spare and remapped blocks.
    Purge,
}

impl FromStr for Level {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let level = [Self::Clear, Self::Purge]
            .into_iter()
            .find(|it| it.into_str().eq_ignore_ascii_case(text));
        level.ok_or_else(|| Invalid::new("erase_minimum_level", text, "is neither clear nor purge"))
    }
}

/// The result for a medium.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, IntoStaticStr)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "EraseOutcome"))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Outcome {
    /// The technique was applied.
    Erased,
    /// The medium was skipped and keeps its data.
    Skipped,
    /// The medium should have been erased, and may keep its data.
    #[default]
    Failed,
    /// The result could not be observed.
    Unknown,
}

/// A medium, and its erasure. Unknown values are empty.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Medium {
    /// The device name on the machine.
    pub device: String,
    /// The manufacturer.
    pub manufacturer: String,
    /// The model.
    pub model: String,
    /// The serial number.
    pub serial: String,
    /// The World Wide Name.
    pub wwn: String,
    /// The firmware version.
    pub firmware_version: String,
    /// `magnetic`, `flash` or `software array`.
    pub media_type: String,
    /// The capacity.
    pub size_bytes: u64,
    /// The result.
    pub outcome: Outcome,
    /// The level that was reached.
    pub level: Option<Level>,
    /// The method, such as `overwrite`.
    pub technique: String,
    /// `full`, `sampled`, `erased sectors` or `not verified`.
    pub verification: String,
    /// The amount that was read back.
    pub verified_bytes: u64,
    /// The reason for a fallback, a skip or a failure.
    pub note: String,
}

impl Medium {
    /// A medium with the identity of this disk. It counts as failed until it has a result.
    #[must_use]
    pub fn of(disk: &crate::inspection::Disk) -> Self {
        Self {
            device: disk.name.clone(),
            manufacturer: disk.vendor.clone(),
            model: disk.model.clone(),
            serial: disk.serial.clone(),
            wwn: disk.wwn.clone(),
            media_type: if disk.rotational { "magnetic" } else { "flash" }.to_owned(),
            size_bytes: disk.size_bytes,
            ..Self::default()
        }
    }

    /// The same medium with this result.
    #[must_use]
    pub fn with(self, outcome: Outcome, note: impl Into<String>) -> Self {
        Self { outcome, note: note.into(), ..self }
    }
}

/// A message that names each failed medium, if there is one.
#[must_use]
pub fn describe_failures(media: &[Medium]) -> Option<String> {
    let failed = media.iter().filter(|it| it.outcome == Outcome::Failed).map(|it| {
        match it.serial.as_str() {
            "" => format!("{}: {}", it.device, it.note),
            serial => format!("{} (serial {serial}): {}", it.device, it.note),
        }
    });
    let failed: Vec<_> = failed.collect();
    (!failed.is_empty()).then(|| format!("not erased: {}", failed.join(". ")))
}

/// The result of an erase step, as its conductor reports it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Erasure {
    /// The program and its version.
    pub tool: String,
    /// The level that was required.
    pub minimum_level: Option<Level>,
    /// Every medium of the machine.
    pub media: Vec<Medium>,
}

impl Erasure {
    /// Whether it has a result for each disk. ironic-python-agent reports none, and the agents of
    /// early releases name no tool.
    #[must_use]
    pub fn is_detailed(&self) -> bool {
        self.tool.starts_with("bessemer-agent")
    }
}

/// An erasure with its context, so that the event is self-contained.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EraseReport {
    /// The plan of the step.
    pub plan: PlanId,
    /// The step, such as `deploy.erase_devices`.
    pub step: String,
    /// The node's name, or else its id.
    pub node_name: String,
    /// The manufacturer and model of the machine.
    pub machine: String,
    /// The identity of the machine.
    pub identity: SystemIdentity,
    /// The caller who ordered the cleaning.
    pub ordered_by: String,
    /// The conductor that ran the step.
    pub conductor: String,
    /// The start of the step.
    pub started_at: Timestamp,
    /// The revision of the node's previous report.
    pub previous: Option<Revision>,
    /// The result.
    pub erasure: Erasure,
}

/// A report and the position of its event in the hash chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainedReport {
    /// The report.
    pub report: Arc<EraseReport>,
    /// The time of the event.
    pub at: Timestamp,
    /// The revision of the event.
    pub revision: Revision,
    /// The hash of the event.
    pub hash: EventHash,
    /// Whether the disks may have been written since, or the machine replaced.
    pub is_outdated: bool,
}

/// The settings of the step `erase_devices`.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ErasePolicy {
    /// The weakest level that is accepted.
    pub minimum_level: Option<Level>,
    /// Whether write-protected disks are skipped.
    pub skip_read_only: bool,
    /// Storage controllers that may lack a driver.
    pub ignored_controllers: Vec<String>,
}

impl ErasePolicy {
    /// The node's own settings.
    pub(crate) fn of(spec: &NodeSpec) -> Result<Self, Invalid> {
        let text = |key| spec.properties.get(key).and_then(text_of);
        let level = text("erase_minimum_level").map(|it| it.parse::<Level>()).transpose();
        let skips = text("erase_skip_read_only").map(|text| {
            parse_bool(&text).ok_or_else(|| {
                Invalid::new("properties.erase_skip_read_only", &text, "is neither true nor false")
            })
        });
        let ignored: Vec<_> = match spec.properties.get("ignore_storage_controllers") {
            Some(Value::Array(entries)) => entries.iter().filter_map(text_of).collect(),
            other => other.and_then(text_of).into_iter().collect(),
        };
        let is_id = |it: &str| {
            it.contains(':') && it.chars().all(|it| it.is_ascii_hexdigit() || ":.".contains(it))
        };
        if let Some(wrong) = ignored.iter().find(|it| !is_id(it)) {
            let reason = r#"is not a list of PCI ids or addresses, such as ["8086:2922"]"#;
            return Err(Invalid::new("properties.ignore_storage_controllers", wrong, reason));
        }
        Ok(Self {
            minimum_level: level.map_err(|it| it.under("properties"))?,
            skip_read_only: skips.transpose()?.unwrap_or_default(),
            ignored_controllers: ignored,
        })
    }
}
