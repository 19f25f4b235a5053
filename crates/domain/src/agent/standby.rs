//! An agent that is booted before the step that needs it: kept from the last plan (fast track), or
//! started while the image is prepared (early boot).

use serde::{Deserialize, Serialize};

use crate::identity::BmcTarget;
use crate::model::{Invalid, Timestamp};
use crate::node::{Node, NodeSpec};
use crate::plan::{Plan, PlanKind, Step};

/// A machine that a plan has left on, with its agent running.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdleAgent {
    /// The time at which the machine is powered off, unless a plan has started.
    pub until: Timestamp,
    /// SHA-256 of the agent's token. `None` once the agent must not be reused.
    pub token_digest: Option<String>,
}

impl IdleAgent {
    /// The last second of the year 9999.
    pub(crate) const NO_TIMEOUT: Timestamp = Timestamp::from_micros(253_402_300_799_000_000);
}

/// The progress of booting the agent while the image is prepared. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum EarlyBoot {
    /// The plan started from `available`, so the machine runs no instance.
    Allowed,
    /// Commands may have been sent to the BMC.
    Started,
    /// The machine is booting the agent.
    PoweredOn,
}

impl NodeSpec {
    /// The node's own fast track setting, which overrides the conductor's.
    ///
    /// # Errors
    /// [`Invalid`] if `driver_info.fast_track` is not a boolean.
    pub fn fast_track(&self) -> Result<Option<bool>, Invalid> {
        let parse = |text: String| {
            crate::model::json::parse_bool(&text).ok_or_else(|| {
                Invalid::new("driver_info.fast_track", &text, "must be true or false")
            })
        };
        self.driver_info
            .get("fast_track")
            .and_then(crate::model::json::text_of)
            .map(parse)
            .transpose()
    }

    /// Whether both specs reach the same machine.
    pub(crate) fn has_same_machine(&self, other: &Self) -> bool {
        self.driver == other.driver
            && BmcTarget::of(self) == BmcTarget::of(other)
            && self.driver_info.get("directory") == other.driver_info.get("directory")
    }

    /// Whether both specs reach the same machine and boot the same ramdisk on it.
    pub(crate) fn boots_same_agent(&self, other: &Self) -> bool {
        self.driver == other.driver
            && self.driver_info == other.driver_info
            && self.boot_interface() == other.boot_interface()
            && self.network_data == other.network_data
    }
}

impl Plan {
    /// Whether the agent can serve another plan after this one. Changes of firmware and of RAID
    /// controllers need a new boot.
    #[must_use]
    pub fn can_keep_agent(&self) -> bool {
        let needs_boot = |step: &Step| {
            matches!(step, Step::Firmware(_) | Step::CreateVolumes | Step::DeleteVolumes)
        };
        !self.steps.iter().any(|planned| needs_boot(&planned.step))
    }
}

impl Node {
    /// Whether the bound agent is the one that the last plan kept, and may be reused.
    #[must_use]
    pub fn has_idle_agent(&self) -> bool {
        let kept = self.machine.idle.as_ref().and_then(|idle| idle.token_digest.as_ref());
        kept.is_some() && kept == self.agent.as_ref().map(|agent| &agent.token_digest)
    }

    /// Whether the step that boots the agent may use one that runs or is booting already.
    #[must_use]
    pub fn has_standby_agent(&self) -> bool {
        self.has_idle_agent() || self.machine.early_boot == Some(EarlyBoot::PoweredOn)
    }

    /// Whether the machine must be powered off if its plan ends now.
    pub(crate) fn is_held_by(&self, plan: &Plan) -> bool {
        plan.holds_machine() || self.machine.early_boot >= Some(EarlyBoot::Started)
    }

    /// The time at which its idle machine is powered off, if it will be.
    #[must_use]
    pub fn idle_timeout(&self) -> Option<Timestamp> {
        self.machine
            .idle
            .as_ref()
            .map(|idle| idle.until)
            .filter(|until| *until != IdleAgent::NO_TIMEOUT)
    }

    pub(crate) fn is_staging(&self) -> bool {
        self.current_step().is_some_and(|(plan, ..)| plan.kind == PlanKind::Stage)
    }
}
