//! Chooses the deployment's disk once, or confirms the one that a rebuild keeps. From then on,
//! every task has hints that select only that disk.

use bessemer_domain::model::node::{DeployInterface, Disk, Node, Step, StepStatus};
use bessemer_domain::model::observation::Observation;
use bessemer_domain::model::survey::identity::{Recognized, id_hint, recognize, stable_hints};
use bessemer_domain::model::survey::{Fate, RootRequest, Survey, Work, plan};
use bessemer_domain::queries::disks;
use bessemer_domain::queries::readiness::image::check_size;
use bessemer_domain::{Reason, State};
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::{FindRootDeviceReport, FindRootDeviceTask};
use bessemer_wire::inventory::{disk_from_proto, disk_to_proto};

use super::context::{Context, deploy_plan, deployment_of, node_of, observe, read};
use super::job::{Failure, Job};
use super::{agent_task, boot_agent, container, image};
use crate::agent::sessions::Session;

/// Runs before the writing step is reported as started, so a failure is known to have written
/// nothing.
pub(super) async fn confirm(context: &Context, job: &Job) -> Result<(), Failure> {
    use Step::{ExecuteBootcInstall, Plugin, RunPlaybook, TearDownAgent, WriteImage};
    if !matches!(
        job.step,
        WriteImage | ExecuteBootcInstall | RunPlaybook | Plugin(_) | TearDownAgent
    ) {
        return Ok(());
    }
    let node = node_of(context, job)?;
    // A playbook has its own default.
    let is_hinted = node.deployment.as_ref().is_some_and(|it| !it.spec.root_device.is_empty());
    let writes = matches!(job.step, WriteImage | ExecuteBootcInstall)
        || (job.step == RunPlaybook && is_hinted);
    let is_pending = node.current_step().is_some_and(|(.., it)| it.status == StepStatus::Pending);
    let is_custom = node.deployment.as_ref().map(|it| it.spec.deploy_interface)
        == Some(DeployInterface::CustomAgent);
    if is_custom && is_hinted && is_pending && job.step == TearDownAgent {
        return Box::pin(record_after_plugins(context, job, &node)).await;
    }
    let may_mistake = matches!(job.step, Plugin(_)) && read(context, job, lacks_root_without_id)?;
    if !(writes || may_mistake) || !is_pending {
        return Ok(());
    }
    super::deadline::within(context, job, job.step.limit(), Box::pin(choose(context, job)))
        .await
        .unwrap_or_else(|| {
            let last = job
                .last_error()
                .map_or_else(String::new, |last_error| format!("; last: {last_error}"));
            let message =
                format!("no agent has checked the root disk, and nothing was written{last}");
            Err(Failure::new(Reason::TimedOut, message))
        })
}

/// The hints for such a disk may match another, which a plug-in would get as the root disk.
fn lacks_root_without_id(state: &State, node: &Node) -> bool {
    let missing = state.missing_disks(node.id);
    state.root_disk(node).is_some_and(|it| missing.contains(&it) && id_hint(&it, &[]).is_none())
}

/// Records the disk that the plug-ins of `custom-agent` were given, so that a rebuild gives them
/// the same. They may have created it, or used none, so this comes last and may find nothing.
async fn record_after_plugins(context: &Context, job: &Job, node: &Node) -> Result<(), Failure> {
    if agent_task::follows_power_off(node) || read(context, job, State::root_disk)?.is_some() {
        return Ok(());
    }
    let mut task = FindRootDeviceTask::default();
    task.root_device.extend(deployment_of(context, job)?.spec.root_device);
    task.is_own = true;
    let search = async {
        context.agents.connected(job.node).await.surveys_disks.then_some(())?;
        find(context, job, task).await.ok()?.disk
    };
    match tokio::time::timeout(context.settings.limits.silence(), search).await {
        Ok(Some(disk)) => observe(context, job, Observation::RootDisk(disk_from_proto(disk))).await,
        Ok(None) | Err(_) => Ok(()),
    }
}

async fn choose(context: &Context, job: &Job) -> Result<(), Failure> {
    let session = boot_agent::connected(context, job, context.settings.limits.silence()).await?;
    if !session.examines_disks {
        return Ok(());
    }
    let request = read(context, job, disks::root_request)?;
    let mut task = FindRootDeviceTask::default();
    task.root_device.extend(deployment_of(context, job)?.spec.root_device);
    task.is_own = request.kept.is_some();
    task.kept = request.kept.as_ref().map(disk_to_proto);
    let report = match session.surveys_disks {
        true => find(context, job, task).await?,
        false => find_with_older_agent(context, job, &session, &request, task).await?,
    };
    let found = disk_from_proto(report.disk.unwrap_or_default());
    let deployment = deployment_of(context, job)?;
    if let Some(image) = deployment.image.as_ref().filter(|_| job.step == Step::WriteImage) {
        let disk = Disk { size_bytes: report.size_bytes, ..found.clone() };
        check_size(&deployment.spec, image.raw_size_bytes, &disk)?;
    }
    if request.kept.as_ref() != Some(&found) {
        observe(context, job, Observation::RootDisk(found)).await?;
    }
    let others: Vec<_> = report.other_config_drives.into_iter().map(disk_from_proto).collect();
    if !others.is_empty() {
        observe(context, job, Observation::OtherConfigDrives(others)).await?;
    }
    // Once the step has started, there is no way back to the system that it replaces.
    if request.replaced.is_some() {
        check_write(context, job, &session).await?;
    }
    Ok(())
}

pub(super) async fn find(
    context: &Context,
    job: &Job,
    task: FindRootDeviceTask,
) -> Result<FindRootDeviceReport, Failure> {
    let search = job.with_suffix("-root-device");
    match agent_task::perform(context, &search, false, Task::FindRootDevice(task)).await? {
        Some(TaskResult::RootDevice(report)) => Ok(report),
        other => Err(agent_task::unexpected(job, other.as_ref())),
    }
}

/// The agent of version 0.2.0 follows the hints, and knows nothing of earlier boots.
async fn find_with_older_agent(
    context: &Context,
    job: &Job,
    session: &Session,
    request: &RootRequest,
    mut task: FindRootDeviceTask,
) -> Result<FindRootDeviceReport, Failure> {
    let Some(kept) = &request.kept else {
        let survey = Survey::from_inventory(&session.inventory);
        let rules = read(context, job, disks::rules)??;
        let planned = plan(&survey, &rules, &Work::new(Some(request.clone()), Fate::Kept));
        match (planned.root, planned.refusal) {
            _ if request.replaced.is_none() => {}
            (Some(root), _) => {
                let hints = stable_hints(&survey.disks[root].disk, &survey.plain_disks());
                task.root_device = hints.into_iter().collect();
            }
            (None, Some(it)) if it.reason == Reason::AmbiguousRootDevice => return Err(it.into()),
            (None, _) => {}
        }
        return find(context, job, task).await;
    };
    let detail = match find(context, job, task).await {
        Ok(report) => {
            let found = [disk_from_proto(report.disk.clone().unwrap_or_default())];
            if recognize(kept, &request.earlier, &found) == Recognized::At(0) {
                return Ok(report);
            }
            format!("found {} in its place", found[0])
        }
        Err(failure) if failure.reason == Reason::NoRootDevice.as_str() => failure.message,
        Err(failure) => return Err(failure),
    };
    let message =
        format!("the root disk {kept} is not available, and nothing was written: {detail}");
    Err(Failure::new(Reason::RootDiskChanged, message))
}

/// Has the agent make every check of the deployment's write, and stop before the first byte.
pub(super) async fn check_write(
    context: &Context,
    job: &Job,
    session: &Session,
) -> Result<(), Failure> {
    let Some(plan) = deploy_plan(&*node_of(context, job)?).filter(|_| session.surveys_disks) else {
        return Ok(());
    };
    let has = |step: Step| plan.steps.iter().any(|planned| planned.step == step);
    let check = job.with_suffix("-check");
    if has(Step::WriteImage) {
        Box::pin(image::check(context, &check)).await?;
    } else if has(Step::ExecuteBootcInstall) {
        Box::pin(container::check(context, &check)).await?;
    }
    Ok(())
}
