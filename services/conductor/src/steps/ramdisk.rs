//! Deploy interface `ramdisk`: the machine runs from an ISO, or from a kernel and a ramdisk, and its disks are left alone.

use bessemer_domain::ids::NodeId;
use bessemer_domain::node::{
    BootInterface, DeployInterface, Deployment, DeploymentSpec, Node, PowerState, ProvisionState,
    StepResult,
};
use bessemer_domain::readiness;
use bessemer_hardware::{BootDevice, HardwareError, NetworkProtocol};

use super::boot_settings::{self, Booting};
use super::hardware::{bmc, power_off};
use super::image::deployment_of;
use super::{Failure, Job, machine, node_of};
use crate::bmc::Bmc;
use crate::boot_media::{Boot, Part};
use crate::{Context, config_drives};

const NETWORK: BootDevice = BootDevice::Network { protocol: NetworkProtocol::Pxe, lasting: true };

/// Has the image caches fetch the files that this conductor will serve.
pub(super) async fn prepare(context: &Context, job: &Job) -> Result<(), Failure> {
    let (node, deployment) = (node_of(context, job)?, deployment_of(context, job)?);
    let boot =
        Boot { deployment: Deployment::clone(&deployment), architecture: node.architecture() };
    for part in Part::served(&deployment.spec, node.spec.boot_interface()) {
        job.persist(async || context.boot_media.open(&context.images, &boot, part).await).await?;
    }
    Ok(())
}

/// Boots what the deployment names. A conductor that takes over boots the machine again, since it cannot tell what is running.
pub(super) async fn boot(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let (node, deployment) = (node_of(context, job)?, deployment_of(context, job)?);
    // The node's boot interface, or its conductor, may have changed since the deployment.
    deployment.spec.check_bootable_by(node.spec.boot_interface())?;
    readiness::check_boot_files(&node, &deployment.spec, context.ramdisks)?;
    prepare(context, job).await?;
    let (iso, config_drive) = media(context, &node, &deployment);
    power_off(context, job).await?;
    boot_settings::apply(context, job, Booting::Instance).await?;
    let bmc = bmc(context, job)?;
    match &iso {
        Some(iso) => {
            job.persist(async || bmc.set_boot_iso(iso, config_drive.as_deref(), true).await).await?
        }
        // The machine requests its boot script at every boot.
        None => job.persist(async || bmc.set_boot_device(NETWORK).await).await?,
    }
    job.persist(async || bmc.start(false).await).await?;
    Ok(StepResult::Power(PowerState::On))
}

/// The URLs of the ISO, unless the machine boots over the network, and of the config drive.
fn media(
    context: &Context,
    node: &Node,
    deployment: &Deployment,
) -> (Option<String>, Option<String>) {
    let base = context.http_url.as_deref().unwrap_or_default();
    let iso = match node.spec.boot_interface() {
        BootInterface::RedfishVirtualMedia => Some(Part::Iso.url(base, node.id, deployment)),
        // A simulated machine only records what it boots.
        BootInterface::Fake => [Part::Iso, Part::Kernel]
            .iter()
            .find_map(|part| part.source(&deployment.spec))
            .map(str::to_owned),
        BootInterface::Ipxe | BootInterface::Http => None,
    };
    (
        iso,
        deployment
            .spec
            .config_drive
            .as_ref()
            .map(|_| format!("{base}{}", config_drives::path(node.id, deployment.id))),
    )
}

/// Sets the boot device again before a machine that runs from a ramdisk is started. Many BMCs keep it for only one boot, and the
/// machine would then boot its disk.
pub(crate) async fn renew_boot_source(
    context: &Context,
    bmc: &Bmc<'_>,
    node: NodeId,
) -> Result<(), HardwareError> {
    let Some(node) = context.replica.state().node(node).cloned() else { return Ok(()) };
    let runs_instance = [ProvisionState::Active, ProvisionState::Servicing]
        .contains(&node.provision.state)
        && !node.expects_agent();
    let deployment = node
        .deployment
        .as_deref()
        .filter(|it| runs_instance && it.spec.deploy_interface == DeployInterface::Ramdisk);
    match deployment
        .filter(|_| !machine::is_simulated(&node))
        .map(|deployment| media(context, &node, deployment))
    {
        Some((Some(iso), config_drive)) => bmc.renew_boot_iso(&iso, config_drive.as_deref()).await,
        Some((None, _)) => bmc.set_boot_device(NETWORK).await,
        None => Ok(()),
    }
}

/// Switches off what was deployed, and has the machine boot from its disk again if it ran from something else.
pub(super) async fn tear_down(context: &Context, job: &Job) -> Result<StepResult, Failure> {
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
        super::hardware::boot_from_disk(context, job).await?;
    }
    if result == StepResult::Power(PowerState::On) {
        // With `disable_power_off`, only a reset ends what runs.
        let bmc = bmc(context, job)?;
        job.persist(async || bmc.start(false).await).await?;
    }
    Ok(result)
}

pub(super) fn not_served(context: &Context, what: &str) -> Failure {
    let id = &context.own.id;
    let message = format!("conductor {id} serves no {what}: its configuration has no [http]");
    Failure::new("NOT_SERVED", message)
}
