//! The deadline of the request that a task serves. All of the request's upstream calls share it.
//!
//! Each service ends its calls a little before its caller gives up. The error that arrives is
//! therefore that of the service next to the silent peer, which can name it.

use std::time::Duration;

use tokio::time::Instant;
use tonic::Request;
use tonic::metadata::MetadataMap;

/// The time for a preview, a probe, or the checks of an order.
pub const BRIEF: Duration = Duration::from_secs(9);

/// The most that is set aside for a response to travel back.
const MARGIN_MAX: Duration = Duration::from_millis(500);

/// A healthy peer must not be blamed because an earlier call has used up the time.
const CALL_MIN: Duration = Duration::from_millis(200);

tokio::task_local! {
    static DEADLINE: Instant;
}

/// Runs `work` with a deadline, unless the request has an earlier one. Nothing is cancelled: each
/// call asks for its [`limit`].
pub fn scope<F: Future>(time: Duration, work: F) -> impl Future<Output = F::Output> {
    let time = remaining().map_or(time, |it| it.min(time));
    DEADLINE.scope(Instant::now() + time, Box::pin(work))
}

/// The time that is left; `None` outside a request.
#[must_use]
pub fn remaining() -> Option<Duration> {
    DEADLINE.try_with(|it| it.saturating_duration_since(Instant::now())).ok()
}

/// The timeout for a call that would otherwise get `own`.
#[must_use]
pub fn limit(own: Duration) -> Duration {
    remaining().map_or(own, |it| it.max(CALL_MIN).min(own))
}

/// Whether there is time for another attempt after this pause.
#[must_use]
pub fn allows(pause: Duration) -> bool {
    remaining().is_none_or(|it| pause + CALL_MIN <= it)
}

/// The time in which to respond to a caller that waits for `timeout`.
#[must_use]
pub fn before(timeout: Duration) -> Duration {
    timeout.saturating_sub((timeout / 8).min(MARGIN_MAX))
}

/// The time in which to respond to a gRPC call, if it has a timeout.
#[must_use]
pub fn of_call(metadata: &MetadataMap) -> Option<Duration> {
    let text = metadata.get("grpc-timeout")?.to_str().ok()?;
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let unit = match unit {
        "H" => Duration::from_hours(1),
        "M" => Duration::from_mins(1),
        "S" => Duration::from_secs(1),
        "m" => Duration::from_millis(1),
        "u" => Duration::from_micros(1),
        "n" => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(number.parse().ok()?).map(before)
}

/// A gRPC request that tells its peer the call's [`limit`].
pub fn request<T>(message: T, own: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(limit(own));
    request
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn calls_share_the_earliest_deadline() {
        assert_eq!(limit(BRIEF), BRIEF);
        scope(5 * SECOND, async {
            assert_eq!(limit(SECOND), SECOND);
            tokio::time::sleep(SECOND).await;
            assert_eq!(scope(BRIEF, async { limit(BRIEF) }).await, 4 * SECOND);
            assert_eq!(of_call(request((), BRIEF).metadata()), Some(Duration::from_millis(3500)));
            assert!(allows(3 * SECOND) && !allows(4 * SECOND));
            tokio::time::sleep(BRIEF).await;
            assert_eq!(limit(BRIEF), CALL_MIN);
        })
        .await;
    }
}
