//! Gives up on a task whose agent retries a download and gets no byte.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::site::settings;
use bessemer_proto::v1::Progress;
use tokio::time::Instant;

use crate::steps::common::context::Context;
use crate::steps::common::job::{Failure, Job};

#[derive(Debug)]
pub(crate) struct Stall {
    bytes: (u64, u64),
    reported_at: Instant,
    duration: Duration,
}

impl Stall {
    pub(crate) fn new() -> Self {
        Self { bytes: (0, 0), reported_at: Instant::now(), duration: Duration::ZERO }
    }

    /// Takes in the agent's next report.
    pub(crate) fn check(
        &mut self,
        context: &Context,
        job: &Job,
        progress: &Progress,
    ) -> Result<(), Failure> {
        let passed = std::mem::replace(&mut self.reported_at, Instant::now()).elapsed();
        let bytes = (progress.done_bytes, progress.wire_bytes);
        let error = &progress.retried_error;
        if std::mem::replace(&mut self.bytes, bytes) != bytes || error.is_empty() {
            self.duration = Duration::ZERO;
            return Ok(());
        }
        job.explain_timeout(error.clone());
        // A cache that prepares the image again may need hours, and then has it.
        if !job.is_preparing_again.load(Ordering::Relaxed) {
            self.duration += passed;
        }
        let key = settings::TRANSFER_TIMEOUT;
        let seconds = context.cluster.replica.look(|state| state.site().setting(key));
        match seconds.filter(|seconds| self.duration.as_secs() >= *seconds) {
            Some(seconds) => {
                let message =
                    format!("{error}; no byte has arrived for {seconds} s (site setting {key})");
                Err(Failure::new(Reason::SourceUnavailable, message))
            }
            None => Ok(()),
        }
    }
}
