//! Chooses the deployment's disk once, or confirms the one that a rebuild keeps. From then on,
//! every task has hints that select only that disk.

use bessemer_domain::Reason;
use bessemer_domain::model::node::{Disk, Step, StepStatus};
use bessemer_domain::model::observation::Observation;
use bessemer_proto::v1::FindRootDeviceTask;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_wire::inventory::disk_from_proto;
use tokio::time::timeout;

use super::context::{Context, deployment_of, node_of, observe};
use super::job::{Failure, Job};
use super::{agent_task, boot_agent};

/// Runs before the writing step is reported as started, so a failure is known to have written
/// nothing.
pub(super) async fn confirm(context: &Context, job: &Job) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    let recorded = context.cluster.replica.look(|state| state.root_disk(&node));
    // A playbook has its own default.
    let is_hinted = node.deployment.as_ref().is_some_and(|it| !it.spec.root_device.is_empty());
    let writes = matches!(job.step, Step::WriteImage | Step::ExecuteBootcInstall)
        || (job.step == Step::RunPlaybook && is_hinted);
    let is_pending = node.current_step().is_some_and(|(.., it)| it.status == StepStatus::Pending);
    if !writes || !is_pending {
        return Ok(());
    }
    timeout(Step::Deploy.limit(), find(context, job, recorded)).await.unwrap_or_else(|_| {
        Err(Failure::new(Reason::TimedOut, "no agent has reported the root disk"))
    })
}

async fn find(context: &Context, job: &Job, recorded: Option<Disk>) -> Result<(), Failure> {
    let session = boot_agent::connected(context, job, context.settings.limits.silence()).await?;
    if !session.examines_disks {
        return Ok(());
    }
    let mut task = FindRootDeviceTask::default();
    task.root_device.extend(deployment_of(context, job)?.spec.root_device);
    task.is_own = recorded.is_some();
    let mut search = job.clone();
    search.task_suffix = "-root-device".into();
    let changed = |detail: &str| {
        let disk = recorded.as_ref().map(ToString::to_string).unwrap_or_default();
        let message =
            format!("the root disk {disk} is not available, and nothing was written: {detail}");
        Failure::new(Reason::RootDiskChanged, message)
    };
    let report = match agent_task::perform(context, &search, false, Task::FindRootDevice(task))
        .await
    {
        Ok(Some(TaskResult::RootDevice(report))) => report,
        Ok(other) => return Err(agent_task::unexpected(job, other.as_ref())),
        Err(failure) if recorded.is_some() && failure.reason == Reason::NoRootDevice.as_str() => {
            return Err(changed(&failure.message));
        }
        Err(failure) => return Err(failure),
    };
    let found = disk_from_proto(report.disk.unwrap_or_default());
    match &recorded {
        None => observe(context, job, Observation::RootDisk(found)).await?,
        Some(disk) if disk.find_in(std::slice::from_ref(&found)).is_some() => {}
        Some(_) => return Err(changed(&format!("found {found} in its place"))),
    }
    let others: Vec<_> = report.other_config_drives.into_iter().map(disk_from_proto).collect();
    if !others.is_empty() {
        observe(context, job, Observation::OtherConfigDrives(others)).await?;
    }
    Ok(())
}
