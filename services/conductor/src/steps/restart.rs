//! The restart by which a machine applies new firmware or RAID settings.

use bessemer_hardware::StagedTask;

use super::agent::boot_agent;
use super::boot::boot_wait;
use super::common::context::{Context, bmc, node_of};
use super::common::job::{AttemptError, Failure, Job};
use super::universal;
use crate::bmc::gate::Bmc;

/// Restarts the machine, and waits for the staged tasks and for the agent if one is to run.
pub(super) async fn and_wait(
    context: &Context,
    job: &Job,
    staged: &[StagedTask],
) -> Result<(), Failure> {
    start(context, job).await?;
    wait(context, job, staged).await.map(drop)
}

/// Restarts the machine, into the agent if one is to run.
pub(super) async fn start(context: &Context, job: &Job) -> Result<(), Failure> {
    boot_wait::allow_boot(context, job, job.step.limit()).await?;
    if node_of(context, job)?.expects_agent() {
        boot_agent::boot(context, job).await.map(drop)
    } else {
        universal::reboot(context, job).await.map(drop)
    }
}

/// Waits for the staged tasks after [`start`], and for the agent if one is to run. The power is not
/// cut again while the firmware may be writing itself. Returns for each task whether the BMC
/// reports its success.
pub(super) async fn wait(
    context: &Context,
    job: &Job,
    staged: &[StagedTask],
) -> Result<Vec<bool>, Failure> {
    let expects_agent = node_of(context, job)?.expects_agent();
    let bmc = bmc(context, job)?;
    let mut successes = Vec::new();
    for task in staged {
        successes.push(job.retry(async || bmc.wait_for(task).await).await?);
    }
    // The next statement may restart the machine again.
    if expects_agent && !staged.is_empty() {
        wait_until_idle(job, &bmc).await?;
    }
    match (expects_agent, staged.is_empty()) {
        (false, _) => {}
        (true, true) => {
            if boot_agent::booting(context, job).await?.is_none() {
                context.agents.connected(job.node).await;
            }
        }
        // The tasks have ended, and their own restarts may have used up the one-time boot.
        (true, false) => {
            if boot_agent::booting(context, job).await?.is_none() {
                boot_agent::booted(context, job).await?;
            }
        }
    }
    Ok(successes)
}

/// Waits while the BMC writes any firmware, also that of a predecessor or of another tool.
pub(super) async fn wait_until_idle(job: &Job, bmc: &Bmc<'_>) -> Result<(), Failure> {
    job.retry(|| check_idle(bmc)).await
}

pub(super) async fn check_idle(bmc: &Bmc<'_>) -> Result<(), AttemptError> {
    match bmc.running_update().await? {
        Some(update) => {
            Err(AttemptError::Transient(format!("the BMC is writing firmware: {update}")))
        }
        None => Ok(()),
    }
}
