//! Ironic's universal steps: power, holds and waits in the middle of a plan.

use std::time::Duration;

use bessemer_domain::Timestamp;
use bessemer_domain::bmc::PowerState;
use bessemer_domain::node::Node;
use bessemer_domain::plan::{RequestedStep, StepResult, StepStatus};

use super::agent::boot_agent;
use super::boot::hardware;
use super::common::checkpoint;
use super::common::context::{Context, bmc, node_of};
use super::common::job::{Failure, Job};
use crate::bmc::boot_source::renew_boot_source;

/// Powers the machine on: into the agent if one is expected, and otherwise from its boot device.
pub(super) async fn power_on(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let bmc = bmc(context, job)?;
    if !node_of(context, job)?.expects_agent() {
        if !job.retry(async || bmc.is_on().await).await? {
            job.retry(async || renew_boot_source(context.settings.http_url.as_deref(), &bmc).await)
                .await?;
        }
        job.retry(async || bmc.power_on().await).await?;
    } else if job.retry(async || bmc.is_on().await).await? {
        boot_agent::connected(context, job, context.settings.limits.silence()).await?;
    } else {
        // The machine is off, so its agent cannot reconnect.
        boot_agent::booted(context, job).await?;
    }
    Ok(StepResult::Power(PowerState::On))
}

/// Restarts the machine: into the agent while one is to run, else into its own system.
pub(super) async fn reboot(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    if node_of(context, job)?.expects_agent() {
        boot_agent::booted(context, job).await?;
    } else if !checkpoint::inherits_restart(context, job).await? {
        hardware::power_off(context, job).await?;
        let bmc = bmc(context, job)?;
        let http_url = context.settings.http_url.as_deref();
        job.retry(async || renew_boot_source(http_url, &bmc).await).await?;
        job.retry(|| checkpoint::start(context, job, &bmc)).await?;
    }
    Ok(StepResult::Power(PowerState::On))
}

/// Waits for `unhold`, which ends the step for every conductor; the step's deadline ends it too.
pub(super) async fn hold() -> Result<StepResult, Failure> {
    std::future::pending().await
}

/// Waits for the requested time, counted from the step's first attempt, or else for the agent.
pub(super) async fn wait(
    context: &Context,
    job: &Job,
    step: &RequestedStep,
) -> Result<StepResult, Failure> {
    match step.wait_seconds() {
        Some(seconds) => {
            let until = began_at(context, &*node_of(context, job)?) + Duration::from_secs(seconds);
            let left = until.since(context.cluster.now());
            tokio::time::sleep(left.min(Duration::from_secs(seconds))).await;
        }
        None => drop(boot_agent::connected(context, job, context.settings.limits.silence()).await?),
    }
    Ok(StepResult::Done)
}

fn began_at(context: &Context, node: &Node) -> Timestamp {
    match node.current_step().map(|(.., planned)| &planned.status) {
        Some(StepStatus::Running { started_at, .. }) => *started_at,
        _ => context.cluster.now(),
    }
}
