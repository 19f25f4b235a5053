//! The time for a boot, from the node, the site or the conductor.

use std::time::Duration;

use bessemer_domain::site::settings;

use super::context::{Context, read};
use super::job::{Failure, Job};

/// A conductor's file can have any number, and a deadline cannot.
const BOOT_TIME_MAX: Duration = Duration::from_hours(365 * 24);

/// The time that a boot may take without progress.
#[derive(Debug, Clone, Copy)]
pub(crate) struct BootTime {
    pub(crate) first: Duration,
    /// The setting that it comes from.
    pub(crate) setting: &'static str,
    pub(crate) is_of_conductor: bool,
    pub(crate) is_default: bool,
}

impl BootTime {
    pub(crate) fn of(context: &Context, job: &Job) -> Result<Self, Failure> {
        let (of_node, of_site, is_stated) = read(context, job, |state, node| {
            let (site, key) = (state.site(), settings::BOOT_SECONDS);
            let seconds = site.setting(key).unwrap_or_default();
            (node.spec.boot_time(), Duration::from_secs(seconds), site.stated(key.name).is_some())
        })?;
        let (of_node, of_file) = (of_node?, context.settings.limits.boot_seconds);
        let is_default = of_node.is_none() && of_file.is_none() && !is_stated;
        let (first, setting, is_of_conductor) = match (of_node, of_file) {
            (Some(time), _) => (time, "driver_info.boot_seconds", false),
            (None, Some(seconds)) if !is_stated => {
                let time = Duration::from_secs(seconds).min(BOOT_TIME_MAX);
                (time, "the conductor's agent.boot_seconds", true)
            }
            (None, _) => (of_site, "the site setting boot_seconds", false),
        };
        Ok(Self { first, setting, is_of_conductor, is_default })
    }

    /// Each retry waits half as long again as the try before.
    pub(crate) fn after(self, failures: u32) -> Duration {
        (0..failures).fold(self.first, |time, _| (time * 3 / 2).max(Duration::from_secs(1)))
    }
}
