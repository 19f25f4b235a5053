//! Follows the boot of a system that does not call back, by the BMC's boot progress.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::plan::{Step, StepResult};
use bessemer_hardware::BootPhase;
use tokio::time::{Instant, sleep};

use super::boot_wait;
use crate::steps::common::boot_time::BootTime;
use crate::steps::common::context::{Context, bmc, node_of, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{deadline, machine, read_back};

/// The time that is assumed for the boot of a machine that has never booted an agent.
const UNMEASURED_TIME: Duration = Duration::from_mins(10);

/// The time for which a BMC may still show the previous boot, and that a system gets to start after
/// the firmware has finished.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(60);

/// The bounds for the time between two readings.
const POLL_INTERVALS: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));

/// The end of a wait.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Boot {
    /// The BMC shows that the firmware has finished.
    Seen,
    /// The BMC shows no progress.
    Assumed,
    /// The machine is still off or in its firmware after the time for a boot.
    Stuck(String),
}

/// The time that a boot is likely to take: twice that of the agent, because new firmware slows the
/// first one.
pub(crate) fn likely_time(context: &Context, job: &Job) -> Result<Duration, Failure> {
    let node = node_of(context, job)?;
    if machine::is_simulated(&node) {
        return Ok(Duration::ZERO);
    }
    let measured = node.machine.boot_seconds.map(|it| Duration::from_secs(it.into()) * 2);
    Ok(measured.unwrap_or(UNMEASURED_TIME).min(BootTime::of(context, job)?.first))
}

/// Waits until a machine that was started has booted. Without boot progress, it waits for the
/// time that `blind` returns, which may shrink meanwhile.
pub(crate) async fn wait(
    context: &Context,
    job: &Job,
    blind: impl Fn() -> Result<Duration, Failure>,
) -> Result<Boot, Failure> {
    let bmc = bmc(context, job)?;
    let limit = BootTime::of(context, job)?;
    let settle_time = likely_time(context, job)?.min(SETTLE_TIME_MAX);
    let began = Instant::now();
    let (mut was_booting, mut finished_at) = (false, None);
    loop {
        deadline::allow(context, job, boot_wait::MARGIN).await;
        let status = job.retry(|| bmc.boot_status()).await?;
        let stage =
            if status.is_on { status.stage.as_deref().unwrap_or("no stage") } else { "off" };
        let _shown = context.progress.boot_note(job.node, format!("the BMC shows: {stage}"));
        match if status.is_on { status.phase } else { Some(BootPhase::Firmware) } {
            Some(BootPhase::Firmware) if began.elapsed() >= limit.first => {
                let place = if status.is_on { "in its firmware" } else { "off" };
                return Ok(Boot::Stuck(format!(
                    "the machine is still {place} after {} s. If it is only slow, raise {}",
                    limit.first.as_secs(),
                    limit.setting
                )));
            }
            Some(BootPhase::Firmware) => (was_booting, finished_at) = (true, None),
            Some(BootPhase::System) if was_booting => return Ok(Boot::Seen),
            Some(BootPhase::Loader | BootPhase::System) => {
                was_booting |= status.phase == Some(BootPhase::Loader);
                if finished_at.get_or_insert_with(Instant::now).elapsed() >= settle_time {
                    return Ok(Boot::Seen);
                }
            }
            None if began.elapsed() >= blind()? => return Ok(Boot::Assumed),
            // Some BMC may stay at such a stage, so that is no failure.
            Some(BootPhase::Unnamed) if began.elapsed() >= likely_time(context, job)? => {
                return Ok(Boot::Assumed);
            }
            Some(BootPhase::Unnamed) | None => was_booting = true,
        }
        sleep((began.elapsed() / 10).clamp(POLL_INTERVALS.0, POLL_INTERVALS.1)).await;
    }
}

/// Lets a boot that this plan has started finish, before the machine or its BMC is restarted again.
pub(crate) async fn finish_own(context: &Context, job: &Job) -> Result<(), Failure> {
    if read(context, job, |state, node| state.has_restarted(node.id))? {
        let bmc = bmc(context, job)?;
        let status = job.retry(|| bmc.boot_status()).await?;
        if status.is_on && matches!(status.phase, Some(BootPhase::Firmware | BootPhase::Unnamed)) {
            wait(context, job, || Ok(Duration::ZERO)).await?;
        }
    }
    Ok(())
}

/// Lets a boot that this plan has started finish, because firmware ignores a request to shut down.
/// Returns the time that it may still take, if the BMC does not show its end.
pub(crate) async fn time_to_hear(context: &Context, job: &Job) -> Result<Duration, Failure> {
    if !read(context, job, |state, node| state.has_restarted(node.id))? {
        return Ok(Duration::ZERO);
    }
    finish_own(context, job).await?;
    let bmc = bmc(context, job)?;
    match job.retry(|| bmc.boot_status()).await?.phase {
        Some(_) => Ok(Duration::ZERO),
        None => likely_time(context, job),
    }
}

/// The step `wait_for_system`.
pub(crate) async fn run(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let was_started = read(context, job, |state, node| {
        let starts = |step: &Step| step.boots_instance() || matches!(step, Step::PowerOn(_));
        let mut steps = node.plan.iter().flat_map(|it| &it.steps);
        state.has_restarted(node.id) || steps.any(|it| starts(&it.step))
    })?;
    if !was_started {
        return Ok(StepResult::Done);
    }
    let blind = || match holds_others(context, job)? {
        true => likely_time(context, job),
        false => Ok(Duration::ZERO),
    };
    let began = Instant::now();
    match wait(context, job, blind).await? {
        Boot::Seen => {}
        Boot::Assumed => {
            let seconds = began.elapsed().as_secs();
            let cause = format!("the BMC shows no boot progress; the turn has waited {seconds} s");
            read_back::not_verified(context, job, &cause).await?;
        }
        Boot::Stuck(message) => return Err(Failure::new(Reason::TimedOut, message)),
    }
    Ok(StepResult::Done)
}

/// Whether other nodes of the plan's rollout may still need a turn.
fn holds_others(context: &Context, job: &Job) -> Result<bool, Failure> {
    read(context, job, |state, _| {
        let rollout = state.operations().get(job.plan).and_then(|it| it.order.rollout);
        rollout.and_then(|id| state.rollout(id)).is_some_and(|it| it.pending() > 0)
    })
}
