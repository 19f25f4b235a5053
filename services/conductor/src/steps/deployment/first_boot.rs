//! Waits for the deployed system to report in.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::boot::kexec::KexecPhase;
use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::model::Topic;
use bessemer_domain::node::{HardwareType, Node};
use bessemer_domain::plan::{Step, StepResult};
use bessemer_proto::v1;
use bessemer_wire::boot_report;
use tokio::time::sleep;

use crate::steps::boot::{boot_check, boot_wait};
use crate::steps::common::context::{Context, deploy_plan, node_of, try_bmc};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{checkpoint, machine};
use crate::steps::config_drive;
use crate::steps::disk::survey;

const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// After the BMC's report, the time that cloud-init still gets for its call, which brings the
/// address.
const GRACE: Duration = Duration::from_secs(180);

/// Refuses a plan whose system could not report in. That needs plain HTTP, because it does not
/// trust the cluster's CA.
pub(crate) async fn check(context: &Context, job: &Job, node: &Node) -> Result<(), Failure> {
    if is_required(node)
        && !context.settings.http_url.as_ref().is_some_and(|url| url.starts_with("http://"))
    {
        let message = format!(
            "the deployed system cannot report in: conductor {} has no [http] that serves plain HTTP",
            context.cluster.own.id
        );
        return Err(Failure::new(Reason::NotServed, message));
    }
    check_report(context, job, node, None).await
}

/// Makes the checks that need the prepared image, before it is written.
pub(crate) async fn check_image(
    context: &Context,
    job: &Job,
    node: &Node,
    image: Option<&v1::ImageBoot>,
) -> Result<(), Failure> {
    if deploy_plan(node).is_none() {
        return Ok(());
    }
    let spec = node.deployment.as_ref().map(|it| &it.spec);
    if let Some(message) = spec.and_then(|it| boot_report::unread_drive(it, image)) {
        survey::warn(context, job, Topic::FirstBoot, Some(message.to_owned())).await?;
    }
    if boot_report::lacks_cloud_init(image) {
        check_report(context, job, node, image).await?;
    }
    Ok(())
}

/// Whether the deployment fails without a boot report. A canary only stops its rollout.
fn is_required(node: &Node) -> bool {
    let mut steps = deploy_plan(node).into_iter().flat_map(|plan| plan.steps);
    steps.any(|it| matches!(it.step, Step::WaitForBoot(_))) && !node.is_canary()
}

async fn check_report(
    context: &Context,
    job: &Job,
    node: &Node,
    image: Option<&v1::ImageBoot>,
) -> Result<(), Failure> {
    if is_required(node)
        && let Some(cause) = silence(context, job, node, image).await?
    {
        return Err(Failure::new(Reason::NoBootReport, cause));
    }
    Ok(())
}

/// The reason why neither the system nor its BMC will report the boot, if that is known.
async fn silence(
    context: &Context,
    job: &Job,
    node: &Node,
    image: Option<&v1::ImageBoot>,
) -> Result<Option<String>, Failure> {
    let spec = node.deployment.as_ref().map(|it| &it.spec);
    let Some(cause) = spec.and_then(|it| boot_report::obstacle(it, image)) else { return Ok(None) };
    let is_silent = match machine::observe(context, job).await? {
        Some(info) => info.is_os_running.is_none(),
        None => {
            !node.spec.hardware_type().is_some_and(HardwareType::is_redfish)
                && !machine::is_simulated(node)
        }
    };
    Ok(is_silent.then(|| {
        format!("the BMC shows no boot progress, and the system cannot report in: {cause}")
    }))
}

pub(crate) async fn wait(
    context: &Context,
    job: &Job,
    timeout_seconds: u32,
) -> Result<StepResult, Failure> {
    let node = config_drive::opened(context, &*node_of(context, job)?)?;
    if node.is_canary() {
        if machine::is_simulated(&node) {
            return Ok(StepResult::Done);
        }
        let image = boot_check::prepared_boot(context, job).await?;
        if let Some(cause) = silence(context, job, &node, image.as_ref()).await? {
            return Err(Failure::new(Reason::NoBootReport, cause));
        }
    }
    job.explain_timeout("the system has not booted, has no network route to the conductor, or has no cloud-init; check its console".to_owned());
    let is_exact = node.deployment.as_ref().is_some_and(|it| it.spec.has_exact_boot_timeout);
    if timeout_seconds == DeploymentSpec::DEFAULT_BOOT_TIMEOUT_SECONDS && !is_exact {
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
        biased;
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
