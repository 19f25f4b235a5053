//! The restart by which a machine applies new firmware or RAID settings.

use bessemer_hardware::StagedTask;

use super::context::{Context, bmc, node_of};
use super::job::{Failure, Job};
use super::{boot_agent, universal};

/// Restarts the machine, and waits for the staged tasks and for the agent if one is to run. The power is not cut again while the
/// firmware may be writing itself.
pub(super) async fn and_wait(
    context: &Context,
    job: &Job,
    staged: &[StagedTask],
) -> Result<(), Failure> {
    let expects_agent = node_of(context, job)?.expects_agent();
    if expects_agent {
        boot_agent::boot(context, job).await?;
    } else {
        universal::reboot(context, job).await?;
    }
    let bmc = bmc(context, job)?;
    for task in staged {
        job.persist(async || bmc.wait_for(task).await).await?;
    }
    match (expects_agent, staged.is_empty()) {
        (false, _) => {}
        (true, true) => drop(context.agents.connected(job.node).await),
        // The tasks have ended, and their own restarts may have used up the one-time boot.
        (true, false) => {
            drop(boot_agent::connected(context, job, context.settings.limits.boot()).await?)
        }
    }
    Ok(())
}
