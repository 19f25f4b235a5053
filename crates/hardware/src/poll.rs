//! Polling with exponential backoff.

use std::ops::RangeInclusive;
use std::time::Duration;

use bessemer_runtime::Backoff;
use tokio::time::Instant;

use crate::HardwareError;

/// The time that an accepted power-off gets if the BMC cannot show its effect.
pub(crate) const FORCE_OFF_DELAY: Duration = Duration::from_secs(5);

/// How long a power state may take to change: Ironic's `power_state_change_timeout`.
pub(crate) const POWER_LIMIT: Duration = Duration::from_secs(60);

/// The initial backoff, doubled up to [`PAUSE_MAX`]. Simulators finish within it; servers take
/// seconds.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

/// The maximum backoff. BMCs are slow, and have other clients.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Polls `look` until it returns a value. Returns `None` after `limit`.
///
/// # Errors
/// The first error of `look`.
pub(crate) async fn until<T, F>(
    limit: Duration,
    look: impl Fn() -> F,
) -> Result<Option<T>, HardwareError>
where
    F: Future<Output = Result<Option<T>, HardwareError>>,
{
    paced(limit, PAUSE..=PAUSE_MAX, look).await
}

/// Like [`until`], with a backoff that doubles from the start of `pauses` to its end.
pub(crate) async fn paced<T, F>(
    limit: Duration,
    pauses: RangeInclusive<Duration>,
    look: impl Fn() -> F,
) -> Result<Option<T>, HardwareError>
where
    F: Future<Output = Result<Option<T>, HardwareError>>,
{
    let deadline = Instant::now() + limit;
    let mut backoff = Backoff::new(*pauses.start(), *pauses.end());
    loop {
        if let Some(found) = look().await? {
            return Ok(Some(found));
        }
        if Instant::now() >= deadline {
            return Ok(None);
        }
        backoff.wait().await;
    }
}
