//! The evidence that each step checks before it succeeds. `docs/reference/steps.md` is generated
//! from the table `read_back.tsv`.

use std::time::Duration;

use super::Step;
use crate::boot::BootRequest;
use crate::model::Invalid;
use crate::model::json::text_of;
use crate::node::NodeSpec;

/// Enough for firmware that restarts twice to apply a setting.
const APPLY_TIMEOUT: Duration = Duration::from_secs(900);

const APPLY_SECONDS_MAX: u64 = 7200;

const BOOT_SECONDS_MAX: u64 = 86_400;
const SHUTDOWN_SECONDS_MAX: u64 = 7200;

impl Step {
    /// The check that follows the step's change. `None` for a site's own plug-in.
    #[must_use]
    pub fn reads_back(&self) -> Option<&'static str> {
        let name = self.to_string();
        let mut rows = include_str!("read_back.tsv").lines().filter_map(|it| it.split_once('\t'));
        rows.find(|(steps, _)| steps.split(' ').any(|it| it == name)).map(|(_, check)| check)
    }

    /// Time added to [`Self::limit`] for firmware to apply the node's boot settings.
    pub(crate) fn time_for_boot_settings(&self, node: &NodeSpec) -> Duration {
        let has_settings =
            || BootRequest::of(node).is_ok_and(|it| it.secure_boot.is_some() || it.mode.is_some());
        if matches!(self, Self::BootInstance | Self::BootRamdisk) && has_settings() {
            node.apply_timeout().unwrap_or(APPLY_TIMEOUT)
        } else {
            Duration::ZERO
        }
    }
}

impl NodeSpec {
    /// The timeout for the BMC to show a change, from `driver_info.bmc_apply_timeout`.
    ///
    /// # Errors
    /// [`Invalid`] if the value is not a number within the limit.
    pub fn apply_timeout(&self) -> Result<Duration, Invalid> {
        Ok(self.own_apply_timeout()?.unwrap_or(APPLY_TIMEOUT))
    }

    /// [`Self::apply_timeout`], if the node sets it.
    ///
    /// # Errors
    /// As [`Self::apply_timeout`].
    pub fn own_apply_timeout(&self) -> Result<Option<Duration>, Invalid> {
        self.seconds("bmc_apply_timeout", APPLY_SECONDS_MAX)
    }

    /// The time that a boot may take without progress, from `driver_info.boot_seconds`.
    ///
    /// # Errors
    /// [`Invalid`] if the value is not a number within the limit.
    pub fn boot_time(&self) -> Result<Option<Duration>, Invalid> {
        self.seconds("boot_seconds", BOOT_SECONDS_MAX)
    }

    /// The time that its system gets to shut down, from `driver_info.shutdown_seconds`.
    ///
    /// # Errors
    /// [`Invalid`] if the value is not a number within the limit.
    pub fn shutdown_time(&self) -> Result<Option<Duration>, Invalid> {
        self.seconds("shutdown_seconds", SHUTDOWN_SECONDS_MAX)
    }

    pub(crate) fn seconds(&self, key: &str, max: u64) -> Result<Option<Duration>, Invalid> {
        let Some(text) = self.driver_info.get(key).and_then(text_of) else { return Ok(None) };
        let seconds = text.parse().ok().filter(|it| (1..=max).contains(it));
        let reason = format!("must be a number of seconds from 1 to {max}");
        let invalid = || Invalid::new(&format!("driver_info.{key}"), &text, reason);
        Ok(Some(Duration::from_secs(seconds.ok_or_else(invalid)?)))
    }
}
