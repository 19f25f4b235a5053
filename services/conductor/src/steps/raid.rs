//! Software RAID, which the agent configures.

use bessemer_domain::Reason;
use bessemer_domain::model::node::{LogicalDisk, RaidArray, RaidLevel, RaidSize, StepResult};
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::{self, CreateRaidTask, DeleteRaidTask, DiskHints, WantedArray};

use super::agent_task::{perform, unexpected};
use super::context::{Context, node_of};
use super::job::{Failure, Job};

pub(super) async fn create(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let Some(config) = node_of(context, job)?.spec.target_raid_config.clone() else {
        let message = "target_raid_config was unset meanwhile; set it, and clean the node again";
        return Err(Failure::new(Reason::NoRaidConfig, message));
    };
    let arrays = config.logical_disks.into_iter().map(wanted).collect();
    now_formed(context, job, resume, Task::CreateRaid(CreateRaidTask { disk_policy: None, arrays }))
        .await
}

pub(super) async fn delete(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    now_formed(context, job, resume, Task::DeleteRaid(DeleteRaidTask::default())).await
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

fn wanted(array: LogicalDisk) -> WantedArray {
    let hints =
        |hints: std::collections::BTreeMap<_, _>| DiskHints { hints: hints.into_iter().collect() };
    WantedArray {
        raid_level: array.raid_level.as_str().to_owned(),
        size_gib: match array.size_gb {
            RaidSize::Gib(size) => size,
            RaidSize::Max(_) => 0,
        },
        disks: array.physical_disks.into_iter().map(hints).collect(),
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
