//! The step that verifies a BMC's login, and records what the BMC reports.

use std::time::Duration;

use bessemer_domain::bmc::PowerState;
use bessemer_domain::disk::queries::last_survey;
use bessemer_domain::disk::survey::{Source, Survey};
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::{PlanKind, StepResult};
use tokio::time::{Instant, timeout_at};

use super::agent::standby;
use super::common::context::{Context, bmc, node_of, observe, read};
use super::common::job::{Failure, Job};
use super::common::{bmc_media, deadline, machine};
use super::firmware;

/// The time that is kept free to report the end of a step.
const REPORT_MARGIN: Duration = Duration::from_secs(10);

/// The description takes up to this many times the requests of the verification.
const SLOW_FACTOR: u32 = 5;

pub(super) async fn run(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    Box::pin(standby::end_idle_agent(context, job)).await?;
    let bmc = bmc(context, job)?;
    let on = job.retry(async || bmc.is_on().await).await?;
    let power = if on { PowerState::On } else { PowerState::Off };
    let node = node_of(context, job)?;
    if machine::is_simulated(&node) {
        return Ok(StepResult::Power(power));
    }
    machine::observe(context, job).await?;
    if node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Adopt) {
        Box::pin(record_drives(context, job)).await?;
    }
    let mut firmware = None;
    if node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Verify) {
        // The step succeeds without these, so they get only the time that it can spare.
        // A slow BMC gets more, so that it is described too.
        let slow = job.deadline.bmc_time() * SLOW_FACTOR;
        deadline::allow(context, job, slow + REPORT_MARGIN).await;
        let deadline = Instant::now() + job.deadline.left().saturating_sub(REPORT_MARGIN);
        timeout_at(deadline, machine::describe(context, job)).await.unwrap_or(Ok(()))?;
        firmware = firmware::read_until(context, job, deadline).await;
    }
    Ok(firmware
        .map_or(StepResult::Power(power), |firmware| StepResult::Firmware { firmware, power }))
}

/// Records the BMC's drives at an adoption, unless the disks are known. A later survey then shows
/// whether one has left with the system. The step succeeds without them.
async fn record_drives(context: &Context, job: &Job) -> Result<(), Failure> {
    if !read(context, job, |state, node| last_survey(state, node).disks.is_empty())? {
        return Ok(());
    }
    let deadline = Instant::now() + job.deadline.left().saturating_sub(REPORT_MARGIN);
    let Ok(Ok(listed)) = timeout_at(deadline, bmc_media::try_listing(context, job)).await else {
        return Ok(());
    };
    if listed.is_empty() {
        return Ok(());
    }
    let survey = Survey { source: Source::Bmc, listed, ..Survey::default() };
    observe(context, job, Observation::Surveyed { survey, missing: Vec::new(), fates: Vec::new() })
        .await
}
