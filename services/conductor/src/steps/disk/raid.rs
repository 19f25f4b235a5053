//! Software RAID, which the agent configures.

use bessemer_domain::Reason;
use bessemer_domain::disk::selection::Hints;
use bessemer_domain::disk::{RaidArray, RaidEntry, RaidKind, RaidLevel};
use bessemer_domain::plan::StepResult;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::{self, CreateRaidTask, DeleteRaidTask, DiskHints, WantedArray};

use crate::steps::agent::agent_task::{perform, unexpected};
use crate::steps::agent::boot_agent;
use crate::steps::common::context::{Context, node_of, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::read_back;

/// The entries of the node's `target_raid_config`.
pub(crate) fn target(
    context: &Context,
    job: &Job,
    kind: RaidKind,
) -> Result<Vec<RaidEntry>, Failure> {
    let Some(config) = &node_of(context, job)?.spec.target_raid_config else {
        let message = "target_raid_config was unset meanwhile; set it, and clean the node again";
        return Err(Failure::new(Reason::NoRaidConfig, message));
    };
    let unsupported =
        |it| Failure::new(Reason::RaidUnsupported, format!("target_raid_config {it}"));
    Ok(config.layout(kind).map_err(unsupported)?.entries)
}

pub(crate) async fn create(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let entries = target(context, job, RaidKind::Software)?;
    let session = boot_agent::connected(context, job, context.settings.limits.silence()).await?;
    if !session.kind.is_own() {
        check_python_agent(context, job, &entries).await?;
    }
    let arrays = entries.into_iter().map(wanted).collect();
    now_formed(context, job, resume, Task::CreateRaid(CreateRaidTask { disk_policy: None, arrays }))
        .await
}

/// ironic-python-agent takes the first array for the root, and builds a lone RAID 0 on whole disks.
async fn check_python_agent(
    context: &Context,
    job: &Job,
    entries: &[RaidEntry],
) -> Result<(), Failure> {
    let remedy = "boot a current Bessemer deploy ramdisk";
    let is_alone = |own: &RaidEntry| {
        let shares = |it: &&RaidEntry| it.disk_hints.iter().all(|it| own.disk_hints.contains(it));
        entries.iter().filter(shares).count() == 1
    };
    let needs_newer = |(place, it): (usize, &RaidEntry)| {
        it.volume_name.is_some()
            || (place > 0 && it.is_root())
            || (it.level == "0" && it.size_gib.is_some() && is_alone(it))
    };
    if let Some(place) = entries.iter().enumerate().position(needs_newer) {
        let message = format!("this agent cannot build logical_disks[{place}]; {remedy}");
        return Err(Failure::new(Reason::AgentTooOld, message));
    }
    if entries.iter().any(|it| it.is_root_volume == Some(false)) {
        let note = format!("this agent cannot record `is_root_volume: false`; {remedy}");
        read_back::note(context, job, note).await?;
    }
    Ok(())
}

pub(crate) async fn delete(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let result =
        now_formed(context, job, resume, Task::DeleteRaid(DeleteRaidTask::default())).await?;
    let volumes = read(context, job, |state, node| {
        let listed = state.survey(node.id).into_iter().flat_map(|it| &it.listed);
        listed.filter(|it| it.is_volume()).map(|it| it.volume_name.clone()).collect::<Vec<_>>()
    })?;
    if !volumes.is_empty() {
        let note = format!(
            "removed only software RAID, and kept the controller volumes `{}`; the RAID interface \
             `redfish` deletes those",
            volumes.join("`, `")
        );
        read_back::note(context, job, note).await?;
    }
    Ok(result)
}

async fn now_formed(
    context: &Context,
    job: &Job,
    resume: bool,
    task: Task,
) -> Result<StepResult, Failure> {
    match perform(context, job, resume, task).await? {
        Some(TaskResult::Raid(report)) => {
            let arrays = report.arrays.into_iter().map(formed).collect::<Option<_>>();
            arrays.map(StepResult::Raid).ok_or_else(|| unexpected(job, None))
        }
        other => Err(unexpected(job, other.as_ref())),
    }
}

fn wanted(entry: RaidEntry) -> WantedArray {
    let hints = |hints: Hints| DiskHints { hints: hints.into_iter().collect() };
    WantedArray {
        raid_level: entry.level.to_owned(),
        size_gib: entry.size_gib.unwrap_or_default(),
        disks: entry.disk_hints.into_iter().map(hints).collect(),
        volume_name: entry.volume_name.unwrap_or_default(),
        is_root_volume: entry.is_root_volume,
    }
}

/// `None` if the RAID level is unknown.
fn formed(array: v1::RaidArray) -> Option<RaidArray> {
    Some(RaidArray {
        device: array.device,
        raid_level: RaidLevel::named(&array.raid_level)?,
        size_bytes: array.size_bytes,
        disks: array.disks,
    })
}
