//! Controller RAID, which the BMC configures.

use bessemer_domain::Reason;
use bessemer_domain::node::{
    ApplyRaid, JsonMap, RaidSize, RaidVolume, StepResult, VolumeRequest, Volumes,
};
use bessemer_hardware::{StagedTask, Volume, WantedVolume};
use serde_json::json;

use super::context::{Context, bmc, node_of};
use super::job::{Failure, Job, Trouble};
use super::{boot_agent, checkpoint, protection, restart};

pub(super) async fn delete(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    configure(context, job, true, &[]).await
}

pub(super) async fn create(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let document = node_of(context, job)?
        .spec
        .target_raid_config
        .as_ref()
        .map(|config| config.to_json())
        .unwrap_or_default();
    let requests = VolumeRequest::all_in(&document).map_err(|reason| {
        Failure::new(Reason::RaidUnsupported, format!("target_raid_config {reason}"))
    })?;
    configure(context, job, false, &requests).await
}

pub(super) async fn apply(
    context: &Context,
    job: &Job,
    apply: &ApplyRaid,
) -> Result<StepResult, Failure> {
    let requests = apply
        .volumes()
        .map_err(|reason| Failure::new(Reason::StepArguments, format!("raid_config {reason}")))?;
    configure(context, job, apply.delete_existing, &requests).await
}

/// Success means that the BMC shows the result. Volumes that exist as requested are kept, so this is idempotent.
async fn configure(
    context: &Context,
    job: &Job,
    deletes: bool,
    requests: &[VolumeRequest],
) -> Result<StepResult, Failure> {
    let bmc = bmc(context, job)?;
    let read = async || job.persist(async || bmc.volumes().await).await;
    let before =
        checkpoint::remember(context, job, "before", async { Ok(describe(&read().await?)) })
            .await?;
    let names = requests.iter().filter_map(|request| request.volume_name.clone()).collect();
    let keep = Box::pin(protection::for_controller(context, job, names)).await?;
    if !keep.volumes().is_empty() {
        check_root(requests, &read().await?, keep.volumes())?;
    }
    let mut needs_restart = false;
    if deletes {
        let request = job.persist(async || bmc.delete_volumes(&keep).await);
        let staged = checkpoint::staged(context, job, "delete_sent", request).await?;
        needs_restart = staged.is_empty();
        let deleted = Box::pin(async {
            apply_staged(context, job, &staged).await?;
            job.persist(async || check_deleted(&bmc.volumes().await?, keep.volumes())).await
        });
        checkpoint::once(context, job, "deleted", deleted).await?;
    }
    let mut root_device = None;
    if !requests.is_empty() {
        let wanted: Vec<_> = requests.iter().map(wanted).collect();
        let request = job.persist(async || bmc.create_volumes(&wanted, &keep).await);
        let staged = checkpoint::staged(context, job, "create_sent", request).await?;
        needs_restart = staged.is_empty();
        apply_staged(context, job, &staged).await?;
        let missing =
            || Trouble::Passing("the controller does not show all new volumes yet".to_owned());
        let created: Vec<_> = job
            .persist(async || {
                bmc.match_volumes(&wanted)
                    .await?
                    .into_iter()
                    .collect::<Option<_>>()
                    .ok_or_else(missing)
            })
            .await?;
        if let Some((_, root)) = requests.iter().zip(&created).find(|(it, _)| it.is_root()) {
            root_device = Some(Box::pin(root_hints(context, job, root)).await?);
        }
    }
    let after = read().await?;
    let described = describe(&after);
    let current = node_of(context, job)?.spec.properties.get("root_device").cloned();
    let names_one = |volumes: &[String]| {
        current.as_ref().is_some_and(|hints| volumes.contains(&hints.to_string()))
    };
    let root_device =
        root_device.or_else(|| (names_one(&before) && !names_one(&described)).then(JsonMap::new));
    let has_changed = described != before
        || context.cluster.replica.look(|state| {
            state.node(job.node).is_some_and(|node| node.machine.volumes.len() != after.len())
        });
    if has_changed && needs_restart && agent_works_later(context, job)? {
        boot_agent::booted(context, job).await?;
    }
    Ok(StepResult::Volumes(Volumes {
        volumes: after.into_iter().map(recorded).collect(),
        has_changed,
        root_device,
    }))
}

/// Two JSON values for each volume: its root device hints, and its properties.
fn describe(volumes: &[Volume]) -> Vec<String> {
    let values = volumes.iter().flat_map(|it| [json!(hints(it)), json!(recorded(it.clone()))]);
    values.map(|value| value.to_string()).collect()
}

fn check_deleted(volumes: &[Volume], keep: &[String]) -> Result<(), Trouble> {
    match volumes.iter().find(|volume| !keep.contains(&volume.name)) {
        Some(Volume { name, controller, .. }) => Err(Trouble::Passing(format!(
            "volume `{name}` of controller `{controller}` still exists"
        ))),
        None => Ok(()),
    }
}

/// Restarts the machine if there are tasks that wait for that.
async fn apply_staged(context: &Context, job: &Job, staged: &[StagedTask]) -> Result<(), Failure> {
    if staged.is_empty() { Ok(()) } else { restart::and_wait(context, job, staged).await }
}

/// Whether a later step has the agent work on disks. Its kernel need not notice new volumes without a boot.
fn agent_works_later(context: &Context, job: &Job) -> Result<bool, Failure> {
    use bessemer_domain::node::Step::{CreateVolumes, DeleteVolumes};
    let node = node_of(context, job)?;
    let mut later = node
        .plan
        .iter()
        .flat_map(|plan| &plan.steps)
        .skip(job.index + 1)
        .map(|planned| &planned.step);
    Ok(later.any(|step| step.waits_for_agent() && !matches!(step, CreateVolumes | DeleteVolumes)))
}

/// Hints for the root volume, unless they would fit another volume or drive too.
async fn root_hints(context: &Context, job: &Job, root: &Volume) -> Result<JsonMap, Failure> {
    if !root.disk.wwn.is_empty() {
        return Ok(hints(root));
    }
    let gib = root.disk.size_bytes >> 30;
    let visible = protection::storage(context, job).await?.visible();
    if visible.iter().filter(|disk| disk.size_bytes >> 30 == gib).count() == 1 {
        return Ok(hints(root));
    }
    let message = format!(
        "the volumes exist, but the BMC gives the root volume no WWN, and another disk also has \
         {gib} GiB. Give it a different size_gb; or remove is_root_volume, inspect the node, and \
         set properties.root_device"
    );
    Err(Failure::new(Reason::AmbiguousRootDevice, message))
}

fn wanted(request: &VolumeRequest) -> WantedVolume {
    WantedVolume {
        level: request.raid_level.clone(),
        size_bytes: match request.size_gb {
            RaidSize::Gib(gib) => Some(u64::from(gib) << 30),
            RaidSize::Max(_) => None,
        },
        name: request.volume_name.clone(),
        controller: request.controller.clone(),
        drives: request.physical_disks.clone().unwrap_or_default(),
        drive_count: request.number_of_physical_disks,
        rotational: request.disk_type.as_ref().map(|kind| kind == "hdd"),
        protocol: request.interface_type.clone(),
        shares_drives: request.share_physical_disks == Some(true),
    }
}

fn hints(Volume { disk, .. }: &Volume) -> JsonMap {
    let hint = if disk.wwn.is_empty() {
        ("size", (disk.size_bytes >> 30).into())
    } else {
        (
            if disk.wwn.starts_with("0x") { "wwn_with_extension" } else { "wwn" },
            disk.wwn.as_str().into(),
        )
    };
    JsonMap::from_iter([(hint.0.to_owned(), hint.1)])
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
fn check_root(
    requests: &[VolumeRequest],
    volumes: &[Volume],
    kept: &[String],
) -> Result<(), Failure> {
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
