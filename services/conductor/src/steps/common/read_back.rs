//! Waits until a BMC shows a change, and records what a step could not verify.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::node::observation::{NOT_VERIFIED, Observation};
use bessemer_image::permit::masked;
use tokio::time::Instant;

use super::boot_time::BootTime;
use super::context::{Context, node_of, observe};
use super::job::{AttemptError, Failure, Job};
use super::{checkpoint, deadline};

/// Kept free before the step's deadline, so that the error names the difference.
const REPORT_MARGIN: Duration = Duration::from_secs(30);

/// Polls `difference` until it finds none, and fails if one is left after the apply timeout.
pub(crate) async fn until_applied<F>(
    context: &Context,
    job: &Job,
    difference: impl Fn() -> F,
) -> Result<(), Failure>
where
    F: Future<Output = Result<Option<String>, AttemptError>>,
{
    let node = node_of(context, job)?;
    let mut timeout = node.spec.apply_timeout()?;
    // Without an agent, nothing shows when the start has ended that applies the change.
    let is_starting =
        node.agent.is_none() && checkpoint::find(context, job, checkpoint::RESTART).is_some();
    if is_starting && node.spec.own_apply_timeout()?.is_none() {
        timeout = timeout.max(BootTime::of(context, job)?.first);
        deadline::allow(context, job, timeout + REPORT_MARGIN).await;
    }
    let timeout = timeout.min(job.deadline.left().saturating_sub(REPORT_MARGIN));
    let deadline = Instant::now() + timeout;
    job.retry(|| async {
        match difference().await? {
            None => Ok(()),
            Some(found) if Instant::now() < deadline => Err(AttemptError::Transient(found)),
            Some(found) => {
                let message = format!(
                    "the BMC accepted the change, but {} s later {found}",
                    timeout.as_secs()
                );
                Err(Failure::new(Reason::NotApplied, message).into())
            }
        }
    })
    .await
}

/// Adds a finding to the step's result.
pub(crate) async fn note(context: &Context, job: &Job, note: String) -> Result<(), Failure> {
    observe(
        context,
        job,
        Observation::StepNote {
            plan: job.plan,
            index: job.index,
            note: bessemer_wire::redact::text(&masked(&note)),
        },
    )
    .await
}

pub(crate) async fn not_verified(context: &Context, job: &Job, cause: &str) -> Result<(), Failure> {
    note(context, job, format!("{NOT_VERIFIED}{cause}")).await
}
