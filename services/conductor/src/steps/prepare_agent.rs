//! The steps that start the agent for a plan.

use bessemer_domain::plan::{Step, StepResult};

use super::agent::boot_agent::{RETURN_LIMIT, booted, connected};
use super::agent::{standby, vacancy};
use super::boot::{boot_check, boot_mode, boot_settings};
use super::common::context::{Context, bmc, node_of, read};
use super::common::job::{AttemptError, Failure, Job};
use super::common::{checkpoint, machine};
use super::deployment::before_erase;
use super::disk::disks;
use super::plugin;
use crate::bmc::identity::BmcError;

/// Boots the agent, unless one is on standby or reconnects after a takeover. Fails before anything
/// is written if the agent lacks a step of the plan.
pub(super) async fn run(context: &Context, job: &Job, resume: bool) -> Result<StepResult, Failure> {
    // Somebody may have changed the BMC's mode since an idle agent was booted.
    let was_idle = read(context, job, |_, node| node.has_idle_agent())?;
    let session = if read(context, job, |_, node| node.has_standby_agent())? {
        match standby::reuse(context, job).await? {
            Some(session) => session,
            None => booted(context, job).await?,
        }
    } else if resume && !checkpoint::is_tracked(context, job) {
        connected(context, job, RETURN_LIMIT).await?
    } else {
        // A running agent was booted for other work, and the machine may have had other users
        // since.
        booted(context, job).await?
    };
    let node = node_of(context, job)?;
    // A boot takes minutes, and the agent writes without another BMC request.
    let bmc = bmc(context, job)?;
    job.retry(async || match bmc.confirm().await {
        // Some BMCs learn the identity late in the boot.
        Err(BmcError::Unidentified(message)) => Err(AttemptError::Transient(message)),
        confirmed => confirmed.map_err(AttemptError::from),
    })
    .await?;
    let is_new = !was_idle && !machine::is_simulated(&node);
    if let Some(mode) = session.boot_mode.filter(|_| is_new || node.machine.boot_mode.is_none()) {
        Box::pin(boot_mode::record_boot(context, job, mode)).await?;
    }
    boot_settings::confirm_for_agent(context, job).await?;
    plugin::check_offered_by(context, &session, &node)?;
    if job.step == Step::Deploy {
        boot_check::before_write(context, job, &session).await?;
        plugin::add_agent_steps(context, job, &session, &node).await?;
    }
    let inventory = disks::inventory(context, job, session.clone()).await?;
    Box::pin(super::fitness::before_write(context, job, &session, &inventory)).await?;
    Box::pin(vacancy::check_disks(context, job, &session)).await?;
    Box::pin(before_erase::check(context, job, &session, &inventory)).await?;
    super::playbook::clean::add_steps(context, job, &node).await?;
    Ok(StepResult::Agent(inventory))
}
