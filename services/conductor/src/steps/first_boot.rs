//! Waits for the deployed system to report in.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::model::kexec::KexecPhase;
use bessemer_domain::model::node::{DeploymentSpec, Node, Step, StepResult};
use bessemer_wire::boot_report;
use tokio::time::sleep;

use super::context::{Context, deploy_plan, try_bmc};
use super::job::{Failure, Job};
use super::{boot_wait, checkpoint, machine};

const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// After the BMC's report, the time that cloud-init still gets for its call, which brings the
/// address.
const GRACE: Duration = Duration::from_secs(180);

/// Refuses a plan whose system could not report in. That needs plain HTTP, because it does not
/// trust the cluster's CA.
pub(super) async fn check(context: &Context, job: &Job, node: &Node) -> Result<(), Failure> {
    let waits = deploy_plan(node)
        .iter()
        .flat_map(|plan| &plan.steps)
        .any(|it| matches!(it.step, Step::WaitForBoot(_)));
    if waits && !context.settings.http_url.as_ref().is_some_and(|url| url.starts_with("http://")) {
        let message = format!(
            "the deployed system cannot report in: conductor {} has no [http] that serves plain HTTP",
            context.cluster.own.id
        );
        return Err(Failure::new(Reason::NotServed, message));
    }
    if waits
        && let Some(cause) = node.deployment.as_ref().and_then(|it| boot_report::obstacle(&it.spec))
        && machine::observe(context, job).await?.is_some_and(|info| info.is_os_running.is_none())
    {
        let message =
            format!("the BMC shows no boot progress, and the system cannot report in: {cause}");
        return Err(Failure::new(Reason::NoBootReport, message));
    }
    Ok(())
}

pub(super) async fn wait(
    context: &Context,
    job: &Job,
    timeout_seconds: u32,
) -> Result<StepResult, Failure> {
    job.explain_timeout("the system has not booted, has no network route to the conductor, or has no cloud-init; check its console".to_owned());
    if timeout_seconds == DeploymentSpec::DEFAULT_BOOT_TIMEOUT_SECONDS {
        boot_wait::allow_boot(context, job, boot_wait::MARGIN).await?;
    }
    let called = context.cluster.replica.until(|state: &bessemer_domain::State| {
        state.node(job.node)?.deployment.as_ref()?.addresses.as_ref().map(drop)
    });
    let seen_by_bmc = async {
        os_started(context, job).await;
        sleep(GRACE.min(Duration::from_secs(u64::from(timeout_seconds) / 10))).await;
    };
    tokio::select! {
        () = called => {}
        () = seen_by_bmc => {}
    }
    Ok(StepResult::Done)
}

/// Returns when the boot progress changes to a running system. If it starts with that value, it may
/// be left from the deploy ramdisk.
async fn os_started(context: &Context, job: &Job) {
    // After a kexec the firmware shows no new boot, but the system has made its first call.
    let has_called =
        context.cluster.replica.look(|it| it.kexec(job.node)) == Some(KexecPhase::Started);
    let mut was_booting = has_called || checkpoint::find(context, job, "booting").is_some();
    loop {
        match async { try_bmc(context, job)?.system_info().await }
            .await
            .map(|info| info.is_os_running)
        {
            Ok(Some(true)) if was_booting => return,
            Ok(Some(true)) => {}
            Ok(Some(false)) => {
                was_booting = checkpoint::mark(context, job, "booting").await.is_ok()
            }
            Err(error) if error.is_retryable() => {}
            Ok(None) | Err(_) => std::future::pending().await,
        }
        sleep(POLL_INTERVAL).await;
    }
}
