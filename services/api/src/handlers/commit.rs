//! Proposes commands to the ledger, and records their count, outcome and latency.

use std::time::Duration;

use bessemer_domain::{Command, Timestamp};
use bessemer_ledger::{Ledger, ProposeError, Proposed};
use bessemer_runtime::clock;
use parking_lot::Mutex;
use tokio::sync::SetOnce;
use tokio::time::{Instant, timeout};

use crate::handlers::command_metrics::{CommandMetrics, CommandOutcome};

/// The most latencies buffered between two samples.
const KEPT_MAX: usize = 10_000;

/// A member that reaches the leader but no quorum must still accept commands.
const COMPARISON_TIMEOUT: Duration = Duration::from_secs(2);

/// The ledger takes the latest time of any command, so none may be ahead of the majority's.
fn limit_time(command: &mut Command, now: Timestamp) {
    let ahead = command.at.since(now);
    if ahead > clock::TOLERANCE {
        command.at = now;
        command.first_sent_at = command.first_sent_at.map(|it| it - ahead);
    }
}

/// Proposes commands, and measures their commits.
#[derive(Debug)]
pub(crate) struct Commits {
    ledger: Ledger,
    metrics: CommandMetrics,
    committed: Mutex<Committed>,
    /// Set once this member has compared its clock with those of a quorum.
    pub(crate) has_compared_clocks: SetOnce<()>,
}

/// The commits since the last sample.
#[derive(Debug, Default)]
struct Committed {
    count: usize,
    /// Only the first [`KEPT_MAX`].
    latencies: Vec<Duration>,
}

/// How long commits took, from the proposal until this member had applied it.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Latency {
    pub(crate) count: usize,
    pub(crate) median: Duration,
    pub(crate) p99: Duration,
}

impl Commits {
    pub(crate) fn new(ledger: Ledger, metrics: CommandMetrics) -> Self {
        Self { ledger, metrics, committed: Mutex::default(), has_compared_clocks: SetOnce::new() }
    }

    /// Proposes the commands as one log entry.
    pub(crate) async fn propose(
        &self,
        mut commands: Vec<Command>,
    ) -> Result<Proposed, ProposeError> {
        if !self.has_compared_clocks.initialized() {
            timeout(COMPARISON_TIMEOUT, self.has_compared_clocks.wait()).await.ok();
        }
        let now = clock::now().into();
        commands.iter_mut().for_each(|command| limit_time(command, now));
        let kinds: Vec<_> = commands.iter().map(|command| command.body.name()).collect();
        let begun = Instant::now();
        let proposed = self.ledger.propose(commands).await;
        match &proposed {
            Ok(proposed) => {
                let took = begun.elapsed();
                self.metrics.commit_seconds.observe(took.as_secs_f64());
                for (kind, outcome) in kinds.into_iter().zip(&proposed.outcomes) {
                    let fate = if outcome.is_ok() {
                        CommandOutcome::Accepted
                    } else {
                        CommandOutcome::Rejected
                    };
                    self.metrics.note(kind, fate);
                    self.committed.lock().note(took);
                }
            }
            Err(_) => {
                kinds.into_iter().for_each(|kind| self.metrics.note(kind, CommandOutcome::Failed))
            }
        }
        proposed
    }

    /// The latency of the commits since the previous call.
    pub(crate) fn take_latency(&self) -> Latency {
        let committed = std::mem::take(&mut *self.committed.lock());
        committed.latency()
    }
}

impl Committed {
    fn note(&mut self, took: Duration) {
        self.count += 1;
        if self.latencies.len() < KEPT_MAX {
            self.latencies.push(took);
        }
    }

    fn latency(self) -> Latency {
        let Self { count, mut latencies } = self;
        latencies.sort_unstable();
        let at = |part: usize| latencies.get(latencies.len() * part / 100).copied();
        let newest = || latencies.last().copied().unwrap_or_default();
        Latency { count, median: at(50).unwrap_or_else(newest), p99: at(99).unwrap_or_else(newest) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commits_are_counted_beyond_the_latencies_that_are_kept() {
        let mut committed = Committed::default();
        (0..=KEPT_MAX).for_each(|_| committed.note(Duration::from_millis(1)));
        assert_eq!(committed.latencies.len(), KEPT_MAX);
        assert_eq!(committed.latency().count, KEPT_MAX + 1);
    }
}
