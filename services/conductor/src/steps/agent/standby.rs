//! Saves boots: keeps the agent after a plan (fast track), boots it while the image is prepared,
//! and reuses such an agent.

use std::pin::pin;
use std::time::Duration;

use bessemer_domain::agent::EarlyBoot;
use bessemer_domain::fitness::PARTS;
use bessemer_domain::identity::MachineFact;
use bessemer_domain::node::Node;
use bessemer_domain::plan::{Plan, Step, StepResult};
use bessemer_domain::site::settings::FAST_TRACK;
use tokio::time::timeout;

use super::boot_agent::{self, RETURN_LIMIT};
use super::{agent_task, vacancy};
use crate::agent::sessions::Session;
use crate::steps::boot::{boot_settings, hardware};
use crate::steps::common::context::{Context, bmc, node_of};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::machine;

/// A cached image or a wrong URL is known within this time, and then needs no early boot.
const HEAD_START: Duration = Duration::from_secs(2);

/// The time that an early boot has left once the image is prepared. The next step repeats one that
/// takes longer.
const FINISH_TIMEOUT: Duration = Duration::from_secs(120);

fn has_fast_track(context: &Context, node: &Node) -> Result<bool, Failure> {
    let of_site = context.cluster.replica.look(|it| it.site().setting(FAST_TRACK));
    Ok(node.spec.fast_track()?.or(of_site).unwrap_or(context.settings.fast_track.enabled))
}

/// Ends an inspection, a cleaning or a staging.
pub(crate) async fn keep_or_power_off(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let node = node_of(context, job)?;
    let keeps = has_fast_track(context, &node)?
        && node.spec.retired.is_none()
        // A part may return with the next boot.
        && !node.machine.alerts.contains_key(PARTS)
        && !agent_task::follows_power_off(&node)
        && node.plan.as_ref().is_some_and(Plan::can_keep_agent);
    if keeps && timeout(RETURN_LIMIT, context.agents.connected(job.node)).await.is_ok() {
        return Ok(StepResult::AgentKept {
            idle_seconds: context.settings.fast_track.idle_seconds,
        });
    }
    let result = hardware::power_off(context, job).await?;
    hardware::eject(context, job).await?;
    Ok(result)
}

/// Runs `prepare`, and boots the agent meanwhile if the machine runs neither an instance nor an
/// agent.
pub(crate) async fn boot_during<T>(
    context: &Context,
    job: &Job,
    prepare: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let node = node_of(context, job)?;
    if node.machine.early_boot.is_none()
        || node.has_standby_agent()
        || vacancy::is_unverified(context, job)
    {
        return prepare.await;
    }
    let mut prepare = pin!(prepare);
    let is_started = node.machine.early_boot == Some(EarlyBoot::Started);
    if !is_started && let Ok(prepared) = timeout(HEAD_START, &mut prepare).await {
        return prepared;
    }
    let mut boot = Box::pin(boot_early(context, job));
    tokio::select! {
        biased;
        prepared = &mut prepare => {
            if prepared.is_ok() {
                timeout(FINISH_TIMEOUT, boot).await.ok();
            }
            prepared
        }
        () = &mut boot => prepare.await,
    }
}

/// A failure is left to the step that needs the agent, which tries again and reports it.
async fn boot_early(context: &Context, job: &Job) {
    let record = |phase| machine::record(context, job, vec![MachineFact::EarlyBoot(phase)]);
    let boot = async {
        // First, so that the machine is powered off if the image is refused.
        record(EarlyBoot::Started).await?;
        boot_agent::boot(context, job).await?;
        record(EarlyBoot::PoweredOn).await
    };
    if let Err(failure) = boot.await {
        tracing::warn!(node.id = %job.node, error = failure.message, "cannot boot while the image is prepared");
    }
}

/// The session of the node's standby agent. `None` if the machine has to be booted after all.
pub(crate) async fn reuse(context: &Context, job: &Job) -> Result<Option<Session>, Failure> {
    let node = node_of(context, job)?;
    let recorded = node.machine.boot_mode;
    if recorded.is_some() && !boot_settings::hold(context, job, recorded).await? {
        return Ok(None);
    }
    let is_booting = if node.has_idle_agent() {
        let is_outdated =
            context.cluster.replica.look(|state| state.is_idle_agent_outdated(job.node));
        if is_outdated || !has_fast_track(context, &node)? {
            return Ok(None);
        }
        // The agent looks its node up again: that checks its identity, and its greeting has the
        // current inventory.
        context.agents.end(job.node);
        false
    } else {
        let bmc = bmc(context, job)?;
        job.retry(async || bmc.is_on().await).await?
    };
    let session = if is_booting {
        boot_agent::booting(context, job).await?
    } else {
        // Some BMCs report a machine as off for seconds after they have powered it on.
        timeout(RETURN_LIMIT, context.agents.connected(job.node)).await.ok()
    };
    let Some(session) = session else {
        tracing::warn!(node.id = %job.node, "the standby agent did not call back; booting a new one");
        return Ok(None);
    };
    // ironic-python-agent sends an inventory only when it starts.
    if job.step == Step::PrepareInspection && !session.kind.is_own() {
        return Ok(None);
    }
    if needs_other_ramdisk(&node, &session) {
        return Ok(None);
    }
    let booted_in = session.boot_mode.filter(|_| !machine::is_simulated(&node)).or(recorded);
    Ok(boot_settings::hold(context, job, booted_in).await?.then_some(session))
}

/// Ends an idle agent for a plan that leads to `active` without a boot. A machine whose agent does
/// not answer is left on: somebody has booted another system.
pub(crate) async fn end_idle_agent(context: &Context, job: &Job) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    if !node.has_idle_agent() {
        return Ok(());
    }
    // An open session may have outlived its machine.
    context.agents.end(job.node);
    if timeout(RETURN_LIMIT, context.agents.connected(job.node)).await.is_err() {
        return Ok(());
    }
    hardware::power_off(context, job).await?;
    hardware::boot_instance(context, job).await.map(drop)
}

/// Whether an idle agent was booted without the tool set that the plan needs.
fn needs_other_ramdisk(node: &Node, session: &Session) -> bool {
    runs_playbook(node)
        && node.has_idle_agent()
        && session.kind.is_own()
        && !session.has_ssh_login
        && !machine::is_simulated(node)
}

pub(crate) fn runs_playbook(node: &Node) -> bool {
    node.plan.iter().flat_map(|plan| &plan.steps).any(|it| it.step == Step::RunPlaybook)
}
