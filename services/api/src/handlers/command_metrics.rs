//! Counts the commands that this member submits.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use strum::IntoStaticStr;

/// The outcome of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub(crate) enum CommandOutcome {
    Accepted,
    Rejected,
    /// The commit did not complete in time, so the outcome is unknown.
    Failed,
}

#[derive(Debug, Clone)]
pub(crate) struct CommandMetrics {
    pub(crate) commands: Family<[(&'static str, &'static str); 2], Counter>,
    pub(crate) commit_seconds: Histogram,
}

impl Default for CommandMetrics {
    fn default() -> Self {
        // The buckets range from a fast disk's flush to an election.
        let commit_seconds = Histogram::new(exponential_buckets(0.000_5, 2.0, 15));
        Self { commands: Family::default(), commit_seconds }
    }
}

impl CommandMetrics {
    pub(crate) fn note(&self, kind: &'static str, fate: CommandOutcome) {
        self.commands.get_or_create(&[("kind", kind), ("outcome", fate.into_str())]).inc();
    }
}
