//! The time for a boot, from the node, the site or the conductor.

use std::time::Duration;

use bessemer_domain::model::site::settings;

use super::context::{Context, read};
use super::job::{Failure, Job};
use crate::config::AgentLimits;

/// A conductor's file can have any number, and a deadline cannot.
const BOOT_TIME_MAX: Duration = Duration::from_hours(365 * 24);

/// The time that a boot may take without progress.
#[derive(Debug, Clone, Copy)]
pub(super) struct BootTime {
    pub(super) first: Duration,
    /// The setting that it comes from.
    pub(super) setting: &'static str,
    pub(super) is_of_conductor: bool,
}

impl BootTime {
    pub(super) fn of(context: &Context, job: &Job) -> Result<Self, Failure> {
        let (of_node, of_site) = read(context, job, |state, node| {
            let is_set = state.site().settings.contains_key(settings::BOOT_SECONDS.name);
            (node.spec.boot_time(), state.site().setting(settings::BOOT_SECONDS).filter(|_| is_set))
        })?;
        let own = &context.settings.limits;
        let (first, setting, is_of_conductor) = match (of_node?, of_site) {
            (Some(time), _) => (time, "driver_info.boot_seconds", false),
            (None, Some(seconds)) => (Duration::from_secs(seconds), SITE_SETTING, false),
            (None, None) if is_default(own) => (own.boot(), SITE_SETTING, false),
            (None, None) => {
                (own.boot().min(BOOT_TIME_MAX), "the conductor's agent.boot_seconds", true)
            }
        };
        Ok(Self { first, setting, is_of_conductor })
    }

    /// Each retry waits half as long again as the try before.
    pub(super) fn after(self, failures: u32) -> Duration {
        (0..failures).fold(self.first, |time, _| (time * 3 / 2).max(Duration::from_secs(1)))
    }
}

const SITE_SETTING: &str = "the site setting boot_seconds";

fn is_default(limits: &AgentLimits) -> bool {
    limits.boot_seconds == AgentLimits::default().boot_seconds
}
