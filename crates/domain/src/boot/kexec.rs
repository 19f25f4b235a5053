//! The start of a deployed system by kexec, which saves the last firmware boot.
//!
//! 1. An order records that kexec is [requested](KexecPhase::Requested).
//! 2. In `tear_down_agent`, the agent loads the system's kernel, and the machine stays on. The end
//!    of that step revokes the agent's token.
//! 3. The agent learns that from its next lookup, and jumps to the kernel.
//! 4. The system calls a conductor before its first-boot work, and waits for the answer.
//! 5. `boot_instance` waits for that call. Without it, the step boots through the firmware.
//!
//! The ledger accepts either the call or the firmware boot, so no first-boot work is interrupted.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::Invalid;
use crate::model::json::{parse_bool, text_of};
use crate::node::NodeSpec;

/// Enough for a large server's kernel to find its disks and bring up its network.
const CALL_TIMEOUT: Duration = Duration::from_secs(300);

const CALL_SECONDS_MAX: u64 = 86_400;

/// The progress of a deployment's kexec. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum KexecPhase {
    /// The order or the node asks for it.
    Requested,
    /// It was asked for, but the node is a rollout's canary, which has to test the boot loader.
    Canary,
    /// The agent has loaded the kernel.
    Loaded,
    /// The system has called a conductor.
    Started,
    /// The system has not called in time, and is booted through the firmware.
    Abandoned,
}

impl KexecPhase {
    /// Whether the agent has given the machine up, so that a lookup may come from the image.
    pub(crate) const fn follows_agent(self) -> bool {
        matches!(self, Self::Loaded | Self::Started | Self::Abandoned)
    }
}

impl NodeSpec {
    /// `driver_info.kexec`: true asks for kexec in every deployment, and false forbids it.
    ///
    /// # Errors
    /// [`Invalid`] if the value is not a boolean.
    pub fn kexec(&self) -> Result<Option<bool>, Invalid> {
        let Some(text) = self.driver_info.get("kexec").and_then(text_of) else { return Ok(None) };
        let invalid = || Invalid::new("driver_info.kexec", &text, "must be true or false");
        parse_bool(&text).map(Some).ok_or_else(invalid)
    }

    /// The time that the system has for its call, from `driver_info.kexec_seconds`.
    ///
    /// # Errors
    /// [`Invalid`] if the value is not a number within the limit.
    pub fn kexec_timeout(&self) -> Result<Duration, Invalid> {
        Ok(self.seconds("kexec_seconds", CALL_SECONDS_MAX)?.unwrap_or(CALL_TIMEOUT))
    }
}
