//! Waits until a BMC shows a change, and records what a step could not verify.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::model::observation::Observation;
use bessemer_image::permit::masked;
use tokio::time::Instant;

use super::context::{Context, begun_here, node_of, observe};
use super::job::{Failure, Job, Trouble};

/// Kept free before the step's deadline, so that the error names the difference.
const REPORT_MARGIN: Duration = Duration::from_secs(30);

/// Polls `difference` until it finds none, and fails if one is left after the apply timeout.
pub(super) async fn until_applied<F>(
    context: &Context,
    job: &Job,
    difference: impl Fn() -> F,
) -> Result<(), Failure>
where
    F: Future<Output = Result<Option<String>, Trouble>>,
{
    let left = begun_here(context, job).map_or(Duration::MAX, |it| it.left);
    let timeout =
        node_of(context, job)?.spec.apply_timeout()?.min(left.saturating_sub(REPORT_MARGIN));
    let deadline = Instant::now() + timeout;
    job.persist(|| async {
        match difference().await? {
            None => Ok(()),
            Some(found) if Instant::now() < deadline => Err(Trouble::Passing(found)),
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
pub(super) async fn note(context: &Context, job: &Job, note: String) -> Result<(), Failure> {
    observe(
        context,
        job,
        Observation::StepNote { plan: job.plan, index: job.index, note: masked(&note) },
    )
    .await
}

pub(super) async fn not_verified(context: &Context, job: &Job, cause: &str) -> Result<(), Failure> {
    note(context, job, format!("not verified: {cause}")).await
}
