//! Deploy interface `ramdisk`: the machine runs from an ISO, or from a kernel and a ramdisk, and
//! its disks are left alone.

use bessemer_domain::Reason;
use bessemer_domain::bmc::{BootOnce, PowerState};
use bessemer_domain::deployment::{DeployInterface, DeploymentSpec};
use bessemer_domain::node::Node;
use bessemer_domain::order::queries::readiness;
use bessemer_domain::plan::StepResult;
use bessemer_hardware::BootDevice;

use crate::bmc::boot_source::{NETWORK, media, once};
use crate::http::boot_media::Boot;
use crate::http::boot_part::Part;
use crate::http::origin;
use crate::steps::boot::boot_settings::{self, Booting};
use crate::steps::boot::hardware::power_off;
use crate::steps::boot::image_request::source_access;
use crate::steps::boot::next_boot;
use crate::steps::common::checkpoint;
use crate::steps::common::context::{Context, bmc, deploy_plan, deployment_of, node_of};
use crate::steps::common::job::{Failure, Job};
use crate::steps::disk::survey;

/// Has the image caches fetch the files that this conductor will serve.
pub(crate) async fn prepare(context: &Context, job: &Job) -> Result<(), Failure> {
    let (node, deployment) = (node_of(context, job)?, deployment_of(context, job)?);

    for part in Part::served(&deployment.spec, node.spec.boot_interface()) {
        let boot = Boot::of_instance(&node, &deployment, part, source_access(context, &node));
        let medium = job.retry(async || context.boot_media.open(&boot).await).await?;
        for file in medium.files() {
            job.retry(async || context.images.check_urls(deployment.id, file).await).await?;
        }
    }
    Ok(())
}

/// Boots the deployment's ISO or kernel.
pub(crate) async fn boot(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let (node, deployment) = (node_of(context, job)?, deployment_of(context, job)?);
    // The node's boot interface, or its conductor, may have changed since the deployment.
    deployment.spec.check_bootable_by(node.spec.boot_interface())?;
    readiness::check_boot_files(&node, &deployment.spec, context.settings.ramdisks)?;
    prepare(context, job).await?;
    let secrets = context.cluster.replica.url_secrets(node.id);
    let (iso, config_drive) =
        media(context.settings.http_url.as_deref(), &node, &deployment, &secrets);
    check_ranges(context, job, &node, &deployment.spec, iso.as_deref()).await?;
    let lasting = !node.spec.boots_ramdisk_once()?;
    let device = match &iso {
        // An installer must not run again after a rescue or a service.
        _ if !lasting && deploy_plan(&node).is_none() => BootDevice::Disk,
        Some(_) => BootDevice::Ramdisk,
        // The machine requests its boot script at every boot.
        None if lasting => NETWORK,
        None => once(&node, BootOnce::Network),
    };
    let mut awaited = next_boot::inherited(context, job);
    if !checkpoint::inherits_restart(context, job).await? {
        power_off(context, job).await?;
        boot_settings::apply(context, job, Booting::Instance).await?;
        let bmc = bmc(context, job)?;
        match &iso {
            _ if device == BootDevice::Disk => job.retry(|| bmc.boot_installed_system()).await?,
            Some(iso) => {
                job.retry(|| bmc.set_boot_iso(iso, config_drive.as_deref(), lasting)).await?
            }
            None => job.retry(|| bmc.set_boot_device(device)).await?,
        }
        awaited = next_boot::before_start(context, job, device).await?;
        job.retry(|| checkpoint::start(context, job, &bmc)).await?;
    }
    next_boot::after_start(context, job, device, &awaited).await?;
    Ok(StepResult::Power(PowerState::On))
}

/// Warns of an ISO that the BMC is to mount from a server without ranges. Some BMCs copy the whole
/// image instead, so this is no failure.
async fn check_ranges(
    context: &Context,
    job: &Job,
    node: &Node,
    spec: &DeploymentSpec,
    iso: Option<&str>,
) -> Result<(), Failure> {
    let is_mounted = node.spec.boot_interface_name() == "redfish-virtual-media";
    let mut warning = None;
    if let Some(url) = iso.filter(|url| is_mounted && Part::Iso.source(spec) == Some(url))
        && Box::pin(origin::ignores_ranges(url)).await
    {
        warning = Some(
            "the boot ISO's server ignores HTTP range requests, and most BMCs cannot mount from \
             it; use another server, or a file:// URL, which the conductor serves"
                .to_owned(),
        );
    }
    survey::warn_of_boot(context, job, warning.as_slice()).await
}

/// Powers off the deployed system, and restores booting from disk if it ran from another medium.
pub(crate) async fn tear_down(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    if checkpoint::inherits_restart(context, job).await? {
        return Ok(StepResult::Power(PowerState::On));
    }
    let result = power_off(context, job).await?;
    boot_settings::restore(context, job).await?;
    let node = node_of(context, job)?;
    let spec = node.deployment.as_ref().map(|deployment| &deployment.spec);
    // An adopted machine may run from a medium that somebody else attached.
    let is_unknown = |spec: &DeploymentSpec| {
        spec.deploy_interface == DeployInterface::CustomAgent && spec.image.is_none()
    };
    if spec.is_some_and(|spec| {
        spec.boot_iso.is_some() || spec.network_boot.is_some() || is_unknown(spec)
    }) {
        crate::steps::boot::hardware::undo_boot_device(context, job).await?;
    } else {
        // The deployment may have been cancelled while its agent ran.
        crate::steps::boot::hardware::eject(context, job).await?;
    }
    if result == StepResult::Power(PowerState::On) {
        // With `disable_power_off`, only a reset stops the running system.
        let bmc = bmc(context, job)?;
        job.retry(|| checkpoint::start(context, job, &bmc)).await?;
    }
    Ok(result)
}

pub(crate) fn not_served(context: &Context, what: &str) -> Failure {
    let id = &context.cluster.own.id;
    let message = format!("conductor {id} serves no {what}: its configuration has no [http]");
    Failure::new(Reason::NotServed, message)
}
