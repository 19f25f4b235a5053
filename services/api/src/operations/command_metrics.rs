//! Counts the commands that this member submits.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

/// What became of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    /// It happened.
    Accepted,
    /// It was refused.
    Rejected,
    /// It is not known: it could not be committed in time.
    Failed,
}

impl Fate {
    const fn name(self) -> &'static str {
        match self {
            Self::Accepted => "accepted",
            Self::Rejected => "rejected",
            Self::Failed => "failed",
        }
    }
}

/// What is counted as commands pass.
#[derive(Debug, Clone)]
pub(crate) struct CommandMetrics {
    pub(crate) commands: Family<[(&'static str, &'static str); 2], Counter>,
    pub(crate) commit_seconds: Histogram,
}

impl Default for CommandMetrics {
    fn default() -> Self {
        // From a flush of a fast disk to an election.
        let commit_seconds = Histogram::new(exponential_buckets(0.000_5, 2.0, 15));
        Self { commands: Family::default(), commit_seconds }
    }
}

impl CommandMetrics {
    pub(crate) fn note(&self, kind: &'static str, fate: Fate) {
        self.commands.get_or_create(&[("kind", kind), ("outcome", fate.name())]).inc();
    }
}
