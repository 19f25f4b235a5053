//! A step's deadline. It moves when the step boots the machine, and while a slow BMC responds.

use std::pin::pin;
use std::time::Duration;

use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::Step;
use tokio::time::{Instant, timeout_at};

use super::context::{Context, observe, try_bmc};
use super::job::Job;
use super::step_times::Times;

/// A step waits for at most this many request timeouts of successful requests beyond its limit.
const SLOW_REQUESTS_MAX: u32 = 30;

/// A shorter extension is not worth an event.
const EXTENSION_MIN: Duration = Duration::from_secs(5);

/// Runs `work` for `left`, and for whatever is added to that. `None` if the time is over.
pub(crate) async fn within<T>(
    context: &Context,
    job: &Job,
    left: Duration,
    work: impl Future<Output = T>,
) -> Option<T> {
    let now = Instant::now();
    *job.deadline.lock() =
        Times { started_at: Some(now), until: Some(now + left), ..Times::default() };
    let mut work = pin!(work);
    let mut granted = Duration::ZERO;
    loop {
        let until = job.deadline.lock().until?;
        if let Ok(done) = timeout_at(until, &mut work).await {
            return Some(done);
        }
        if job.deadline.lock().until == Some(until) {
            let more = time_for_bmc(context, job).saturating_sub(granted);
            if more < EXTENSION_MIN {
                return None;
            }
            granted += more;
            Box::pin(allow(context, job, more)).await;
        }
    }
}

/// The time that does not count against the step's limit.
fn time_for_bmc(context: &Context, job: &Job) -> Duration {
    // The operator has chosen the limits of these.
    let is_fixed =
        matches!(job.step, Step::WaitForBoot(_) | Step::Hold(_) | Step::Wait(_) | Step::Plugin(_));
    let Some(timeout) =
        try_bmc(context, job).ok().filter(|_| !is_fixed).map(|it| it.request_timeout())
    else {
        return Duration::ZERO;
    };
    // The first request gets its whole timeout, so that the step has an error to report.
    let first = (timeout + EXTENSION_MIN).saturating_sub(job.step.limit());
    let first = if job.last_error().is_none() { first } else { Duration::ZERO };
    first + job.deadline.lock().bmc_time.min(timeout * SLOW_REQUESTS_MAX)
}

/// Moves the deadline, if the step has less than `needed` left.
pub(crate) async fn allow(context: &Context, job: &Job, needed: Duration) {
    // With a margin, the next signs of progress need no event of their own.
    let time = needed + needed / 10;
    {
        let mut times = job.deadline.lock();
        let now = Instant::now();
        let Some(until) = times.until.filter(|until| *until < now + needed) else { return };
        times.extension += now + time - until;
        times.until = Some(now + time);
    }

    let seconds = u32::try_from(time.as_secs()).unwrap_or(u32::MAX);
    let extension = Observation::StepNeedsTime { plan: job.plan, index: job.index, seconds };
    // A conductor that has lost its claim is about to be stopped.
    observe(context, job, extension).await.ok();
}
