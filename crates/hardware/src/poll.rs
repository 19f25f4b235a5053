//! Waiting until a machine is as asked.

use std::ops::RangeInclusive;
use std::time::Duration;

use bessemer_runtime::Backoff;
use tokio::time::Instant;

use crate::HardwareError;

/// The time that an accepted power-off gets if the BMC cannot show its effect.
pub(crate) const FORCE_OFF_DELAY: Duration = Duration::from_secs(5);

/// How long a power state may take to change: Ironic's `power_state_change_timeout`.
pub(crate) const POWER_LIMIT: Duration = Duration::from_secs(60);

/// First pause between two looks; doubled up to [`PAUSE_MAX`]. Simulators are done within it, servers take seconds.
pub(crate) const PAUSE: Duration = Duration::from_millis(100);

/// Longest pause: a BMC is a slow computer that has others to answer.
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Looks until `look` finds what it looks for; `None` when it has not within `limit`.
///
/// # Errors
/// The look's own.
pub(crate) async fn until<T, F>(
    limit: Duration,
    look: impl Fn() -> F,
) -> Result<Option<T>, HardwareError>
where
    F: Future<Output = Result<Option<T>, HardwareError>>,
{
    paced(limit, PAUSE..=PAUSE_MAX, look).await
}

/// The same, with pauses that double from the start of `pauses` to its end.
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
