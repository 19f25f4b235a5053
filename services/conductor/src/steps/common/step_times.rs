//! The times that a step has used and has left.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct Times {
    pub(crate) started_at: Option<Instant>,
    pub(crate) until: Option<Instant>,
    pub(crate) extension: Duration,
    /// The time that the BMC took for successful requests.
    pub(crate) bmc_time: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Deadline(Mutex<Times>);

impl Deadline {
    pub(crate) fn note_bmc_time(&self, elapsed: Duration) {
        self.lock().bmc_time += elapsed;
    }

    /// The time that this conductor has spent on the step.
    pub(crate) fn elapsed(&self) -> Duration {
        self.lock().started_at.map(|at| at.elapsed()).unwrap_or_default()
    }

    pub(crate) fn left(&self) -> Duration {
        self.lock()
            .until
            .map_or(Duration::MAX, |until| until.saturating_duration_since(Instant::now()))
    }

    pub(crate) fn bmc_time(&self) -> Duration {
        self.lock().bmc_time
    }

    /// The time that was added to the step's limit.
    pub(crate) fn extension(&self) -> Duration {
        self.lock().extension
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Times> {
        self.0.lock()
    }
}
