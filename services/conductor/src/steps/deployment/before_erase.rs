//! Checks a deployment that follows an erasure against what the agent has found.

use std::sync::Arc;

use bessemer_domain::deployment::DeploymentSpec;
use bessemer_domain::disk;
use bessemer_domain::disk::selection::Hints;
use bessemer_domain::inspection::{Disk, Inventory};
use bessemer_domain::order::queries::readiness;
use bessemer_domain::plan::{PlannedStep, Step};
use bessemer_proto::v1::FindRootDeviceTask;
use bessemer_wire::deployment::partitions_to_proto;

use super::root_disk;
use crate::agent::sessions::Session;
use crate::steps::boot::boot_check;
use crate::steps::common::context::{Context, deploy_plan, node_of, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::plugin;

pub(crate) async fn check(
    context: &Context,
    job: &Job,
    session: &Session,
    inventory: &Inventory,
) -> Result<(), Failure> {
    let mut node = Arc::unwrap_or_clone(node_of(context, job)?);
    node.inventory = Some(Box::new(inventory.clone()));
    let starts_with_erasure = job.step == Step::Deploy && crate::steps::disk::view::erases(&node);
    let own = node.deployment.as_deref().filter(|_| starts_with_erasure);
    let Some(pending) = node.pending_deployment().or(own) else { return Ok(()) };
    let spec = &pending.spec;
    node.check_deployment(spec).map_err(|invalid| invalid.under("deployment"))?;
    readiness::check_deployment(&node, Some(spec))?;
    if spec.runs_agent_steps() {
        plugin::agent_steps(session)?;
    }

    let uses_root = |it: &PlannedStep| {
        matches!(it.step, Step::WriteImage | Step::ExecuteBootcInstall | Step::WriteConfigdrive)
    };
    let needs_root = deploy_plan(&node).is_some_and(|plan| plan.steps.iter().any(uses_root));
    let disk = boot_check::prepared_disk(context, job).await?;
    let size_bytes = pending.image.as_ref().map_or(0, |image| image.raw_size_bytes);
    let is_choosable = read(context, job, disk::queries::work)?.root.is_some();
    let mut steps = node.plan.iter().cloned().chain(deploy_plan(&node)).flat_map(|it| it.steps);
    // The erasure does not change the disk's size, but a RAID step may replace the disk.
    // No request can know the serial number of a volume that is yet to be made.
    let names_a_drive = pending.asked().root_device.contains_key("serial");
    if !is_choosable && !names_a_drive && steps.any(|it| it.step.interface() == "raid") {
        return Ok(readiness::image::check(&node, None, spec, size_bytes, disk)?);
    }
    let mut candidates = inventory.clone();
    if needs_root && session.kind.is_own() {
        let hints = match is_choosable {
            true => Box::pin(root_disk::exact_hints(context, job, session)).await?,
            false => spec.root_device.clone(),
        };
        candidates.disks = vec![root_device(context, job, spec, hints, size_bytes).await?];
        disk.iter().try_for_each(|disk| disk.check_partition_table(&candidates.disks))?;
    }
    readiness::image::check(&node, Some(&candidates), spec, size_bytes, disk)?;
    if is_choosable {
        root_disk::check_write(context, job, session).await?;
    }
    Ok(())
}

async fn root_device(
    context: &Context,
    job: &Job,
    spec: &DeploymentSpec,
    hints: Hints,
    image_bytes: u64,
) -> Result<Disk, Failure> {
    let mut task = FindRootDeviceTask::default();
    task.root_device.extend(hints);
    task.partitions = spec.partitions.as_ref().map(partitions_to_proto);
    task.image_bytes = image_bytes;
    let found = root_disk::find(context, job, task).await?;
    Ok(Disk {
        name: found.device,
        size_bytes: found.size_bytes,
        logical_sector_bytes: found.logical_sector_bytes,
        ..Disk::default()
    })
}
