//! The times that a step has used and has left.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Times {
    pub(super) started_at: Option<Instant>,
    pub(super) until: Option<Instant>,
    pub(super) extension: Duration,
    /// The time that the BMC took for successful requests.
    pub(super) bmc_time: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Deadline(Mutex<Times>);

impl Deadline {
    pub(super) fn note_bmc_time(&self, elapsed: Duration) {
        self.lock().bmc_time += elapsed;
    }

    /// The time that this conductor has spent on the step.
    pub(super) fn elapsed(&self) -> Duration {
        self.lock().started_at.map(|at| at.elapsed()).unwrap_or_default()
    }

    pub(super) fn left(&self) -> Duration {
        self.lock()
            .until
            .map_or(Duration::MAX, |until| until.saturating_duration_since(Instant::now()))
    }

    pub(super) fn bmc_time(&self) -> Duration {
        self.lock().bmc_time
    }

    /// The time that was added to the step's limit.
    pub(super) fn extension(&self) -> Duration {
        self.lock().extension
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Times> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
