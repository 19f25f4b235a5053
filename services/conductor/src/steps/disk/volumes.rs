//! Controller RAID, which the BMC configures.

use bessemer_domain::Reason;
use bessemer_domain::disk::survey::RootVolume;
use bessemer_domain::disk::{self, ApplyRaid, RaidEntry, RaidKind, RaidVolume, Volumes};
use bessemer_domain::model::JsonMap;
use bessemer_domain::plan::StepResult;
use bessemer_domain::plan::progress::Checkpoint;
use bessemer_hardware::{Volume, WantedVolume};
use serde_json::json;

use super::view::{self, Wanted};
use super::volume_requests::{create_volumes, in_rounds};
use super::{root_volume, survey};
use crate::steps::agent::{boot_agent, protection};
use crate::steps::common::context::{Context, bmc, node_of};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{checkpoint, read_back};

pub(crate) async fn delete(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    configure(context, job, true, &[]).await
}

pub(crate) async fn create(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    configure(context, job, false, &super::raid::target(context, job, RaidKind::Controller)?).await
}

pub(crate) async fn apply(
    context: &Context,
    job: &Job,
    apply: &ApplyRaid,
) -> Result<StepResult, Failure> {
    let requests = apply
        .entries()
        .map_err(|reason| Failure::new(Reason::StepArguments, format!("raid_config {reason}")))?;
    configure(context, job, apply.delete_existing, &requests).await
}

/// Success means that the BMC shows the result. Volumes that exist as requested are kept, so this
/// is idempotent.
async fn configure(
    context: &Context,
    job: &Job,
    deletes: bool,
    requests: &[RaidEntry],
) -> Result<StepResult, Failure> {
    let bmc = bmc(context, job)?;
    let read = async || job.retry(async || bmc.volumes().await).await;
    let before =
        checkpoint::remember(context, job, "before", async { Ok(describe(&read().await?)) })
            .await?;
    // The root volume may have been made again by hand, under another WWN.
    let of_root = context.cluster.replica.look(|state| {
        let hints = state.root_volume(job.node).map(RootVolume::hints);
        Vec::from_iter(hints.filter(|it| deletes && !it.is_empty()).map(|it| json!(it).to_string()))
    });
    let wanted: Vec<_> = requests.iter().map(wanted).collect();
    let keep = Box::pin(protection::for_controller(context, job, &wanted, Vec::new())).await?;
    if !keep.volumes().is_empty() {
        // Once only: a root volume that this step has created can look like a protected one.
        let check = async { check_root(requests, &read().await?, keep.volumes()) };
        checkpoint::once(context, job, "root_checked", Box::pin(check)).await?;
    }
    let mut needs_restart = deletes && Box::pin(delete_unprotected(context, job, &wanted)).await?;
    let mut root_device = None;
    if let Some(index) = requests.iter().position(RaidEntry::is_root) {
        let existed = |it: &Volume| {
            (!deletes || keep.volumes().contains(&it.name))
                && before.contains(&json!(recorded(it.clone())).to_string())
        };
        (root_device, needs_restart) =
            Box::pin(root_volume::create_all(context, job, wanted, index, &keep, existed)).await?;
    } else if !requests.is_empty() {
        (_, needs_restart) =
            Box::pin(create_volumes(context, job, "create", &wanted, &keep)).await?;
    }
    let after = read().await?;
    let described = describe(&after);
    let current = node_of(context, job)?.spec.properties.get("root_device").cloned();
    let names_one = |volumes: &[String]| {
        current.as_ref().is_some_and(|hints| volumes.contains(&hints.to_string()))
    };
    let is_stale = (names_one(&before) || names_one(&of_root)) && !names_one(&described);
    let root_device = root_device.or_else(|| is_stale.then(JsonMap::new));
    // Recreated volumes without a WWN look as they did before.
    let has_changed = described != before
        || checkpoint::find(context, job, Checkpoint::CHANGES_VOLUMES).is_some()
        || context.cluster.replica.look(|state| {
            state.node(job.node).is_some_and(|node| node.machine.volumes.len() != after.len())
        });
    if has_changed {
        Box::pin(follow_change(context, job, needs_restart)).await?;
    }
    Ok(StepResult::Volumes(Volumes {
        volumes: after.into_iter().map(recorded).collect(),
        has_changed,
        root_device,
    }))
}

/// Lets the agent see the new volumes, if a later step needs it to.
async fn follow_change(context: &Context, job: &Job, needs_restart: bool) -> Result<(), Failure> {
    if !agent_works_later(context, job)? {
        return Ok(());
    }
    let session = match needs_restart {
        true => boot_agent::booted(context, job).await?,
        false => boot_agent::connected(context, job, context.settings.limits.silence()).await?,
    };
    if session.kind.is_own() {
        view::refresh(context, job, &session, Some(&Wanted::default())).await?;
    }
    Ok(())
}

/// Returns the result of [`in_rounds`]. Deletes nothing unless the `wanted` volumes will fit.
async fn delete_unprotected(
    context: &Context,
    job: &Job,
    wanted: &[WantedVolume],
) -> Result<bool, Failure> {
    let of_system =
        crate::steps::common::context::read(context, job, disk::queries::system_disks)??;
    let keeps_system = !of_system.is_empty();
    let keep = &protection::for_controller(context, job, wanted, of_system).await?;
    if keeps_system {
        let note = "the step keeps the volume that holds the system".to_owned();
        read_back::note(context, job, note).await?;
    }
    let bmc = bmc(context, job)?;
    if !wanted.is_empty() {
        job.retry(|| bmc.check_replacement(wanted, keep)).await?;
    }
    let fixed = job.retry(|| bmc.fixed_controllers()).await?;
    let left = || async {
        let volumes = bmc.volumes().await?.into_iter();
        let left = volumes
            .filter(|it| !keep.volumes().contains(&it.name) && !fixed.contains(&it.controller));
        Ok(left
            .map(|it| {
                format!("volume `{}` of controller `{}` still exists", it.name, it.controller)
            })
            .collect())
    };
    let needs_restart =
        Box::pin(in_rounds(context, job, "delete", || bmc.delete_volumes(keep), left)).await?;
    let forget = Box::pin(root_volume::forget_if_deleted(context, job));
    checkpoint::once(context, job, "root_forgotten", forget).await?;
    if !keep.volumes().is_empty() {
        let note = format!(
            "kept all volumes named `{}`: one of that name is protected, or holds the system or a \
             cluster file system",
            keep.volumes().join("`, `")
        );
        read_back::note(context, job, note).await?;
    }
    for controller in &fixed {
        read_back::note(
            context,
            job,
            format!("kept the fixed mirror of controller `{controller}`"),
        )
        .await?;
    }
    Ok(needs_restart)
}

/// Two JSON values for each volume: its root device hints, and its properties.
fn describe(volumes: &[Volume]) -> Vec<String> {
    let values =
        volumes.iter().flat_map(|it| [json!(root_volume::hints(it)), json!(recorded(it.clone()))]);
    values.map(|value| value.to_string()).collect()
}

/// Whether a later step has the agent work on disks. Its kernel need not notice new volumes without
/// a boot.
fn agent_works_later(context: &Context, job: &Job) -> Result<bool, Failure> {
    use bessemer_domain::plan::Step::{CreateVolumes, DeleteVolumes};
    let node = node_of(context, job)?;
    let mut later = node
        .plan
        .iter()
        .flat_map(|plan| &plan.steps)
        .skip(job.index + 1)
        .map(|planned| &planned.step);
    Ok(later.any(|step| {
        survey::runs_in_ramdisk(step) && !matches!(step, CreateVolumes | DeleteVolumes)
    }))
}

fn wanted(request: &RaidEntry) -> WantedVolume {
    WantedVolume {
        level: request.level.to_owned(),
        size_bytes: request.size_gib.map(|gib| u64::from(gib) << 30),
        name: request.volume_name.clone(),
        controller: request.controller.clone(),
        drives: request.drive_ids.clone(),
        drive_count: request.number_of_physical_disks,
        rotational: request.disk_type.as_ref().map(|kind| kind == "hdd"),
        protocol: request.interface_type.clone(),
        shares_drives: request.share_physical_disks == Some(true),
    }
}

fn recorded(volume: Volume) -> RaidVolume {
    RaidVolume {
        name: volume.name,
        controller: volume.controller,
        raid_level: volume.level,
        size_bytes: volume.disk.size_bytes,
        disks: volume.drives,
    }
}

/// An existing volume that fits a request stands for it. The root volume must not be a protected
/// one.
fn check_root(requests: &[RaidEntry], volumes: &[Volume], kept: &[String]) -> Result<(), Failure> {
    let Some(root) = requests.iter().find(|it| it.is_root()).map(wanted) else { return Ok(()) };
    let fits = |volume: &&Volume| {
        volume.level == root.level
            && root.name.as_ref().is_none_or(|name| *name == volume.name)
            && root.size_bytes.is_none_or(|bytes| bytes.abs_diff(volume.disk.size_bytes) < 1 << 30)
            && root.drives.iter().all(|drive| volume.drives.contains(drive))
    };
    let Some(Volume { name, .. }) = volumes.iter().filter(fits).find(|it| kept.contains(&it.name))
    else {
        return Ok(());
    };
    let message = format!(
        "the protected volume `{name}` fits the root volume; give that its own volume_name"
    );
    Err(Failure::new(Reason::AmbiguousRootDevice, message))
}
