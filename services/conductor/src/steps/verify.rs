//! The step that verifies a BMC's login, and records what the BMC reports.

use std::time::Duration;

use bessemer_domain::bmc::PowerState;
use bessemer_domain::bmc::login::DoubtCause;
use bessemer_domain::disk::queries::last_survey;
use bessemer_domain::disk::survey::{Source, Survey};
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::{PlanKind, StepResult};
use tokio::time::{Instant, timeout_at};

use super::agent::standby;
use super::common::context::{Context, bmc, node_of, observe, read, try_bmc};
use super::common::job::{Failure, Job};
use super::common::{bmc_media, deadline, machine, read_back};
use super::{firmware, password};

/// The time that is kept free to report the end of a step.
const REPORT_MARGIN: Duration = Duration::from_secs(10);

/// The time for a change of the password that the BMC demands.
const PASSWORD_TIME: Duration = Duration::from_mins(5);

/// The description takes up to this many times the requests of the verification.
const SLOW_FACTOR: u32 = 5;

pub(super) async fn run(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    Box::pin(standby::end_idle_agent(context, job)).await?;
    let on = Box::pin(read_power(context, job)).await?;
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

/// Whether the machine is on. The password is changed only if the BMC demands that, because other
/// tools may share the account.
async fn read_power(context: &Context, job: &Job) -> Result<bool, Failure> {
    let is_changing = context.gate.doubt(job.node).is_some_and(|it| it.cause == DoubtCause::Change);
    if !is_changing {
        let read = job.retry(async || {
            context.gate.connect(job.node, job.epoch).await?;
            match try_bmc(context, job)?.is_on().await {
                Err(error) if error.demands_new_password() => Ok(None),
                read => read.map(Some),
            }
        });
        if let Some(is_on) = read.await? {
            return Ok(is_on);
        }
    }
    deadline::allow(context, job, PASSWORD_TIME).await;
    password::rotate(context, job).await?;
    let note = "the BMC has demanded a new password; `bessemer node password` shows it";
    read_back::note(context, job, note.to_owned()).await?;
    let bmc = bmc(context, job)?;
    job.retry(|| bmc.is_on()).await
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
