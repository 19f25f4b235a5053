//! Fitness: whether a server has all its parts, and no critical fault.
//!
//! A node has at most one [`Alert`] from each source, so that one monitor cannot clear another's.
//! A critical alert keeps the node from allocations and from deployments of several nodes. It
//! changes nothing else: a running system, its reboot, its return and its cleaning go on, and an
//! operator can deploy to the node by name.
//!
//! | source | is raised | is cleared |
//! |---|---|---|
//! | [`BMC`] | by the BMC's health, at each poll and at the end of each cleaning | when that is `OK` |
//! | [`PARTS`] | when an agent finds fewer [`PartCounts`] than the last inspection | when they are back, or by an inspection |
//! | `test.STEP` | when that plug-in step of a manual cleaning fails | when it passes, or by an operator |
//! | any other | by a caller | by its writer or an operator |

pub(crate) mod decide;
pub(crate) mod fold;
mod parts;
pub mod queries;
mod rules;

use serde::{Deserialize, Serialize};
use strum::{IntoStaticStr, VariantArray};

pub use self::parts::{PartCounts, describe_gpus};
use crate::identity::MachineHealth;
use crate::model::choice;
use crate::model::{Invalid, Timestamp};
use crate::node::Node;
use crate::tenant::Tenure;

/// The source of the alert about the BMC's health.
pub const BMC: &str = "bmc";
/// The source of the alert about lost parts.
pub const PARTS: &str = "parts";
/// The only source that a lessee may use.
pub const TENANT: &str = "tenant";
/// The source of the alert on a node that another has replaced in its allocation.
pub const REPLACED: &str = "replaced";
/// The start of the sources of failed tests.
const TEST: &str = "test.";

const SOURCE_BYTES_MAX: usize = 64;
const MESSAGE_CHARACTERS_MAX: usize = 1000;

/// What an alert means for the node's use.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    IntoStaticStr,
    VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Severity {
    /// It is only shown.
    Warning,
    /// The node is not offered.
    Critical,
}

/// A fault that a source reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Alert {
    pub severity: Severity,
    /// The fault in words.
    pub message: String,
    /// Since when the source has reported this severity.
    pub since: Timestamp,
    /// The projects that may read the message and clear the alert. Unset, all may read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenure: Option<Tenure>,
}

/// Where a server stands for those who sell or count it. The first that applies is its own.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Availability {
    /// It has a critical alert.
    Unfit,
    /// It has a lessee, an allocation or a deployment.
    Leased,
    /// It can be allocated.
    Free,
    /// It is being prepared, has failed, or is set aside.
    Other,
}

impl Severity {
    pub(crate) const fn of(health: MachineHealth) -> Option<Self> {
        match health {
            MachineHealth::Ok => None,
            MachineHealth::Warning => Some(Self::Warning),
            MachineHealth::Critical => Some(Self::Critical),
        }
    }
}

impl std::str::FromStr for Severity {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("severity", &text.to_lowercase())
    }
}

impl Availability {
    /// In the order of tables.
    pub const ALL: [Self; 4] = [Self::Free, Self::Leased, Self::Unfit, Self::Other];
}

impl Node {
    /// The worst of its alerts. `None` if it has none, and its BMC has never reported a health.
    #[must_use]
    pub fn health(&self) -> Option<MachineHealth> {
        match self.machine.alerts.values().map(|alert| alert.severity).max() {
            Some(Severity::Critical) => Some(MachineHealth::Critical),
            Some(Severity::Warning) => Some(MachineHealth::Warning),
            None => self.machine.health,
        }
    }

    /// Whether a reading of the BMC's health, with this cause, says more than the record.
    #[must_use]
    pub fn is_new_health(&self, health: MachineHealth, cause: Option<&str>) -> bool {
        let recorded = self.machine.alerts.get(BMC).map(|alert| &alert.message);
        self.machine.health != Some(health)
            || (cause.is_some() && recorded != Some(&bmc_message(health, cause)))
    }

    /// The source of one of its critical alerts.
    #[must_use]
    pub fn critical_source(&self) -> Option<&str> {
        let mut alerts = self.machine.alerts.iter();
        alerts.find(|(_, alert)| alert.severity == Severity::Critical).map(|(source, _)| &**source)
    }
}

/// The message of the BMC's alert. `cause` is what its log or its sensors say.
pub(crate) fn bmc_message(health: MachineHealth, cause: Option<&str>) -> String {
    let summary = format!("the BMC reports the health {}", health.into_str());
    match cause {
        Some(cause) => format!("{summary}: {cause}"),
        None => summary,
    }
}

fn check_source(source: &str) -> Result<(), Invalid> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if !(1..=SOURCE_BYTES_MAX).contains(&source.len()) || !source.bytes().all(is_allowed) {
        let reason = format!(
            "must name the monitor, such as `dcgm`, in up to {SOURCE_BYTES_MAX} letters, digits \
             and `-_.`"
        );
        return Err(Invalid::new("source", source, reason));
    }
    Ok(())
}

pub(crate) fn check_message(field: &str, message: &str) -> Result<(), Invalid> {
    if message.trim().is_empty() || message.chars().count() > MESSAGE_CHARACTERS_MAX {
        let reason = format!("must describe the fault in 1 to {MESSAGE_CHARACTERS_MAX} characters");
        return Err(Invalid::new(field, "", reason));
    }
    Ok(())
}
