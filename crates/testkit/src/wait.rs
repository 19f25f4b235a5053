//! Waiting for conditions.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// The pause between two polls grows, because polling an unoptimized member takes processor time
/// from the other tests.
const PAUSE_MIN: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Polls `look` until it succeeds.
///
/// # Errors
/// After `limit`, with `what` and the last error of `look`.
pub async fn wait_for<T>(
    what: &str,
    limit: Duration,
    mut look: impl AsyncFnMut() -> Result<T, String>,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + limit;
    let mut pause = PAUSE_MIN;
    loop {
        let last = match look().await {
            Ok(found) => return Ok(found),
            Err(last) => last,
        };
        if Instant::now() >= deadline {
            anyhow::bail!("no {what} within {limit:?}; last seen: {last}");
        }
        sleep(pause).await;
        pause = (pause * 5 / 4).min(PAUSE_MAX);
    }
}
