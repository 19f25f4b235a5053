//! The checks before a plan's first step. A plan that fails here has not touched the machine.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::boot::BootRequest;
use bessemer_domain::deployment::{DeployInterface, ImageDownloadSource};
use bessemer_domain::model::Problem;
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::order::queries::readiness;
use bessemer_domain::plan::{PlanKind, Step, StepStatus};
use tokio::time::timeout;

use super::agent::vacancy;
use super::boot::boot_mode;
use super::boot::image_request::raw_source;
use super::common::context::{Context, bmc, deploy_plan, node_if, observe, read};
use super::common::job::{Failure, Job};
use super::common::machine;
use super::deployment::ramdisk;
use super::{config_drive, playbook};
use crate::bmc::gate::boot_mode_from_hardware;
use crate::bmc::identity::BmcError;
use crate::http::boot_media::Boot;
use crate::http::boot_part::Part;
use crate::http::network_boot;

/// Long enough for a cache to fetch a kernel, a ramdisk or an ISO of several GiB.
const SOURCES_TIMEOUT: Duration = Duration::from_secs(600);

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Self {
        Self::relayed(problem.reason.as_str(), problem.message)
    }
}

/// Checks the job's plan, if none of its steps has started.
pub(super) async fn check(context: &Context, job: &Job) -> Result<(), Failure> {
    let is_first = |node: &Node| {
        node.current_step()
            .is_some_and(|(_, index, it)| index == 0 && it.status == StepStatus::Pending)
    };
    let Some(node) = node_if(context, job, is_first) else {
        return Ok(());
    };
    if node.has_sealed_texts() && node.plan.as_ref().is_some_and(|it| it.kind != PlanKind::Undeploy)
    {
        // The replica has tried the keys already, so this only finds the message.
        let mut error = None;
        Node::clone(&node).change_private(&mut |kind, text| {
            error = error.take().or_else(|| context.cluster.replica.open(kind, text))
        });
        error.map_or(Ok(()), |it| Err(Failure::new(Reason::SecretNotOpened, it.to_string())))?;
    }
    draw_url_secrets(context, job, &node).await?;
    if check_plan(context, job).is_err() && !machine::is_simulated(&node) {
        // The BMC may know a system UUID by which a node without ports can be identified.
        machine::observe(context, job).await?;
    }
    check_plan(context, job)?;
    // The checks below read a deployment's config drive, and a lost key must show now.
    let node = match deploy_plan(&node) {
        Some(_) => config_drive::opened(context, &node)?.into(),
        None => node,
    };
    playbook::clean::offered(context, &node)?;
    super::network::check(context, job, &node).await?;
    super::deployment::first_boot::check(context, job, &node).await?;
    check_secure_boot(context, job, &node).await?;
    timeout(SOURCES_TIMEOUT, check_sources(context, job, &node)).await.unwrap_or_else(|_| {
        let last =
            job.last_error().map_or_else(String::new, |last_error| format!("; last: {last_error}"));
        let seconds = SOURCES_TIMEOUT.as_secs();
        Err(Failure::new(
            Reason::TimedOut,
            format!("gave up after {seconds} s while waiting for the deployment's sources{last}"),
        ))
    })
}

/// Records a secret for each kind of URL that the plan gives to the machine.
async fn draw_url_secrets(context: &Context, job: &Job, node: &Node) -> Result<(), Failure> {
    let Some(plan) = &node.plan else { return Ok(()) };
    let may_kexec = context.cluster.replica.look(|state| state.kexec(node.id).is_some());
    let deployment = node.deployment.as_deref().filter(|it| {
        [PlanKind::Deploy, PlanKind::Adopt].contains(&plan.kind)
            && (it.spec.deploy_interface == DeployInterface::Ramdisk
                || node.asks_for_boot_report()
                || may_kexec)
    });
    let of_agent = (plan.uses_agent() && !Part::of_agent(node).is_empty()).then_some(None);
    for deployment in deployment.map(|it| Some(it.id)).into_iter().chain(of_agent) {
        let mut secret = bessemer_random::hex::<16>();
        if let Some(keys) = &context.settings.keys {
            secret = keys
                .seal_whole(&secret)
                .map_err(|error| Failure::new(Reason::SecretNotOpened, error.to_string()))?;
        }
        observe(context, job, Observation::UrlSecret { deployment, secret }).await?;
    }
    Ok(())
}

/// Resolves the sources of a deployment that has no `prepare_image` step, so that a wrong one fails
/// before the first boot.
async fn check_sources(context: &Context, job: &Job, node: &Node) -> Result<(), Failure> {
    if node.plan.iter().chain(&deploy_plan(node)).any(|plan| plan.uses_agent()) {
        check_own_ramdisk(context, job, node).await?;
    }
    let (Some(plan), Some(deployment)) = (deploy_plan(node), &node.deployment) else {
        return Ok(());
    };
    let has = |step: Step| plan.steps.iter().any(|planned| planned.step == step);
    if has(Step::RunPlaybook) {
        playbook::check(context, node)?;
    }
    if has(Step::BootRamdisk) {
        ramdisk::prepare(context, job).await?;
    }
    if has(Step::WriteImage) && deployment.spec.image_download_source != ImageDownloadSource::Local
    {
        raw_source(context, job, &deployment.spec).await?;
    }
    Ok(())
}

/// An error in the boot script would show only on the machine's console.
async fn check_own_ramdisk(context: &Context, job: &Job, node: &Node) -> Result<(), Failure> {
    if node.spec.has_external_boot_server()? {
        return Ok(());
    }
    let files = Part::of_agent(node);
    match &context.settings.http_url {
        Some(url) => network_boot::check_own_ramdisk(node, url)
            .map_err(|it| Failure::new(Reason::NoDeployRamdisk, it.to_string()))?,
        None if files.is_empty() => {}
        None => return Err(ramdisk::not_served(context, "deploy ramdisks by file://")),
    }
    for (_, source) in files {
        let boot = Boot::of_agent(job.plan, source);
        job.retry(|| context.boot_media.open(&boot)).await?;
    }
    Ok(())
}

fn check_plan(context: &Context, job: &Job) -> Result<(), Problem> {
    let state = context.cluster.replica.state();
    match state.node(job.node).and_then(|node| Some((node, node.plan.as_ref()?))) {
        Some((node, plan)) => readiness::check_plan(&state, node, plan, context.settings.ramdisks),
        None => Ok(()),
    }
}

async fn check_secure_boot(context: &Context, job: &Job, node: &Node) -> Result<(), Failure> {
    let deploys = deploy_plan(node).is_some_and(|plan| plan.touches_machine());
    if !deploys || BootRequest::of(&node.spec)?.secure_boot != Some(true) {
        return Ok(());
    }
    match machine::observe(context, job).await? {
        Some(info) if info.secure_boot.is_none() => Err(Failure::new(
            Reason::SecureBootUnsupported,
            "capabilities.secure_boot is true, but this BMC cannot control Secure Boot. Remove the capability, and \
             enable Secure Boot in the firmware's menus",
        )),
        Some(_) | None => Ok(()),
    }
}

/// Confirms the machine before the first step that touches it. That step may reuse an agent, and
/// then sends no BMC request that the gate could refuse.
pub(super) async fn check_machine(context: &Context, job: &Job) -> Result<(), Failure> {
    let is_first_touch = |node: &Node| {
        node.current_step().is_some_and(|(plan, index, planned)| {
            planned.status == StepStatus::Pending
                && plan.steps.iter().position(|it| it.step.touches_machine()) == Some(index)
        })
    };
    let Some(node) = node_if(context, job, is_first_touch) else { return Ok(()) };
    let bmc = bmc(context, job)?;
    let confirmed = async {
        job.retry(async || match bmc.confirm().await {
            Err(BmcError::Hardware(error))
                if error.demands_new_password() && job.step.may_change_password() =>
            {
                Ok(())
            }
            confirmed => confirmed,
        })
        .await?;
        // The settings to return to, if the rebuild fails.
        let is_untouched = read(context, job, |state, node| state.is_system_untouched(node.id))?;
        if is_untouched && deploy_plan(&node).is_some() && !machine::is_simulated(&node) {
            let shown = machine::observe(context, job).await?.and_then(|it| it.boot_mode);
            let shown = shown.map(boot_mode_from_hardware);
            Box::pin(boot_mode::for_deployment(context, job, &node, shown)).await?;
        }
        // The update that this plan repeats may have outlived its step.
        if node.plan.iter().flat_map(|plan| &plan.steps).any(|it| it.step.interface() == "firmware")
        {
            super::restart::wait_until_idle(job, &bmc).await?;
        }
        vacancy::check_power(context, job).await
    };
    super::common::deadline::within(context, job, job.step.limit(), Box::pin(confirmed))
        .await
        .unwrap_or_else(|| {
            let last = job.last_error().unwrap_or_default();
            Err(Failure::new(
                Reason::TimedOut,
                format!("cannot read the machine's identity: {last}"),
            ))
        })
}
