//! The `[logs]` table of a conductor's file.

use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The limit for logs that are kept in memory alone.
const MEMORY_BYTES_MAX: usize = 64 << 20;

/// The logs of operations.
#[derive(Debug, Clone, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub struct LogsConfig {
    /// The directory for the logs, which is created if needed. If unset, at most 64 MiB are kept in
    /// memory until the conductor stops.
    pub dir: Option<PathBuf>,
    /// Above this total, the oldest logs are deleted, those of failures last.
    pub max_mib: NonZeroU32,
    /// A log is deleted this many days after its last line.
    pub keep_days: NonZeroU32,
}

impl Default for LogsConfig {
    fn default() -> Self {
        let max_mib = NonZeroU32::MIN.saturating_add(255);
        Self { dir: None, max_mib, keep_days: NonZeroU32::MIN.saturating_add(6) }
    }
}

impl LogsConfig {
    pub(crate) fn bytes_max(&self) -> usize {
        let bytes = (self.max_mib.get() as usize) << 20;
        if self.dir.is_some() { bytes } else { bytes.min(MEMORY_BYTES_MAX) }
    }

    pub(crate) fn age_max(&self) -> Duration {
        Duration::from_hours(24) * self.keep_days.get()
    }
}
