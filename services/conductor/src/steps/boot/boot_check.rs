//! Checks that a deployment's image can boot on its machine, and chooses the boot mode for it.

use bessemer_domain::Reason;
use bessemer_domain::boot::{BootMode, BootRequest, ImageBoot, SKIP_BOOT_CHECK};
use bessemer_domain::identity::{BootChangeCause, MachineFact};
use bessemer_domain::inspection::Disk;
use bessemer_domain::node::Node;
use bessemer_domain::order::queries::readiness::image::{
    architecture, check_layout, choose_mode, written_disk,
};
use bessemer_proto::v1;
use bessemer_wire::machine::image_boot_from_proto;

use super::image_request::{image_of, prepare_request};
use crate::agent::sessions::Session;
use crate::steps::common::context::{Context, deployment_of, node_of};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::machine;

fn disk_of(node: &Node, image: Option<v1::ImageBoot>) -> Result<Option<ImageBoot>, Failure> {
    let Some(deployment) = &node.deployment else { return Ok(None) };
    Ok(written_disk(node, &deployment.spec, image.map(image_boot_from_proto))?)
}

/// [`disk_of`] for the deployment's prepared image, if it has one.
pub(crate) async fn prepared_disk(
    context: &Context,
    job: &Job,
) -> Result<Option<ImageBoot>, Failure> {
    disk_of(&*node_of(context, job)?, prepared_boot(context, job).await?)
}

/// What the cache has found in the deployment's image, if that is prepared.
pub(crate) async fn prepared_boot(
    context: &Context,
    job: &Job,
) -> Result<Option<v1::ImageBoot>, Failure> {
    let node = node_of(context, job)?;
    let Some(deployment) = node.deployment.as_ref().filter(|it| it.image.is_some()) else {
        return Ok(None);
    };
    let request = prepare_request(context, &node, image_of(&deployment.spec)?)?;
    let image =
        job.retry(async || context.images.prepare(job.trace, &request, &|_| {}).await).await?;
    Ok(image.boot)
}

/// Checks the deployment against what the agent found, before anything is written. Some BMCs accept
/// a boot mode and ignore it.
pub(crate) async fn before_write(
    context: &Context,
    job: &Job,
    session: &Session,
) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    let disk = prepared_disk(context, job).await?;
    if let Some(disk) = &disk {
        check_layout(&deployment_of(context, job)?.spec, disk, Some(&session.inventory))?;
    }
    if machine::is_simulated(&node) {
        return Ok(());
    }
    let request = BootRequest::of(&node.spec)?;
    if let Some(actual) = session.boot_mode {
        machine::record(
            context,
            job,
            vec![MachineFact::BootMode(actual, BootChangeCause::Observed)],
        )
        .await?;
        if let Some(named) = request.mode.filter(|named| *named != actual && !request.skips_check) {
            let message = format!(
                "boot_mode is `{named}`, but the machine booted in {actual} mode: its BMC does not apply the mode. Change \
                 it in the firmware's menus. To deploy anyway, set {SKIP_BOOT_CHECK}=true in instance_info or properties"
            );
            return Err(Failure::new(Reason::BootModeNotApplied, message));
        }
    }
    if let (Some(disk), Some(mode)) = (disk, session.boot_mode.or(node.machine.boot_mode)) {
        disk.check_boots_in(mode, architecture(&node, Some(&session.inventory)))?;
    }
    Ok(())
}

/// Checks an image that the agent fetched itself, which nobody could examine before. Returns the
/// mode that it needs.
pub(crate) fn after_write(
    node: &Node,
    report: &v1::WriteReport,
) -> Result<Option<BootMode>, Failure> {
    let Some(disk) = disk_of(node, report.boot.clone())? else { return Ok(None) };
    let written = Disk {
        name: report.device.clone(),
        logical_sector_bytes: report.disk_sector_bytes,
        ..Disk::default()
    };
    disk.check_partition_table([&written])?;
    Ok(choose_mode(node, node.machine.boot_mode, Some(&disk))?)
}
