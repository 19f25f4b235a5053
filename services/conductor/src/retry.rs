//! The backoff for requests to BMCs and image caches.

use std::time::Duration;

use bessemer_runtime::Backoff;

pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Short compared to the minutes that a step may take.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

pub(crate) fn backoff() -> Backoff {
    Backoff::new(RETRY_PAUSE, RETRY_PAUSE_MAX)
}
