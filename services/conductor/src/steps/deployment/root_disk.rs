//! Chooses the deployment's disk from the view of this boot. From then on, every task has hints that
//! select only that disk.

use bessemer_domain::deployment::DeployInterface;
use bessemer_domain::disk::selection::Hints;
use bessemer_domain::disk::survey::identity::{id_hint, stable_hints};
use bessemer_domain::disk::survey::{Fate, Home, Place, Survey, Work, Writer, plan};
use bessemer_domain::inspection::Disk;
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::order::queries::readiness::image::check_size;
use bessemer_domain::plan::{PlanKind, Step, StepStatus};
use bessemer_domain::{Reason, State, disk};
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::{FindRootDeviceReport, FindRootDeviceTask};
use bessemer_wire::inventory::disk_from_proto;

use super::{container, image};
use crate::agent::sessions::Session;
use crate::steps::agent::{agent_task, boot_agent, protection};
use crate::steps::common::context::{Context, deploy_plan, deployment_of, node_of, observe, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::disk::view;

/// Runs before the writing step is reported as started, so a failure is known to have written
/// nothing.
pub(crate) async fn confirm(context: &Context, job: &Job) -> Result<(), Failure> {
    use Step::{ExecuteBootcInstall, Plugin, RunPlaybook, TearDownAgent, WriteImage};
    if !matches!(
        job.step,
        WriteImage | ExecuteBootcInstall | RunPlaybook | Plugin(_) | TearDownAgent
    ) {
        return Ok(());
    }
    let node = node_of(context, job)?;
    let is_hinted = node.deployment.as_ref().is_some_and(|it| !it.spec.root_device.is_empty());
    let is_pending = node.current_step().is_some_and(|(.., it)| it.status == StepStatus::Pending);
    let is_custom = node.deployment.as_ref().map(|it| it.spec.deploy_interface)
        == Some(DeployInterface::CustomAgent);
    if is_custom && is_hinted && is_pending && job.step == TearDownAgent {
        return Box::pin(record_after_plugins(context, job, &node)).await;
    }
    let request = read(context, job, disk::queries::root_request)?;
    // Playbooks and plug-ins have their own default, which only a recorded disk overrides.
    let is_recorded = request.volume.is_some()
        || request.home.as_ref().is_some_and(|it| it.place != Place::Unknown(Writer::External));
    let deploys = node.plan.as_ref().is_some_and(|it| it.kind == PlanKind::Deploy);
    let needs_disk = match job.step {
        RunPlaybook => is_hinted || is_recorded || read(context, job, has_marked_array)?,
        Plugin(_) => {
            let is_unwritten = is_custom || read(context, job, disk::queries::work)?.root.is_some();
            let has_no_id =
                request.home.iter().filter_map(Home::disk).any(|it| id_hint(it, &[]).is_none());
            // The hints for a disk without an id may match another.
            (deploys && is_recorded && is_unwritten)
                || (request.is_own && has_no_id && !request.missing.is_empty())
        }
        _ => job.step.writes_system(),
    };
    if !needs_disk || !is_pending {
        return Ok(());
    }
    crate::steps::common::deadline::within(
        context,
        job,
        job.step.limit(),
        Box::pin(choose(context, job)),
    )
    .await
    .unwrap_or_else(|| {
        let last =
            job.last_error().map_or_else(String::new, |last_error| format!("; last: {last_error}"));
        let message = format!("no agent has checked the root disk, and nothing was written{last}");
        Err(Failure::new(Reason::TimedOut, message))
    })
}

fn has_marked_array(state: &State, node: &Node) -> bool {
    let survey = disk::queries::last_survey(state, node);
    survey.disks.iter().any(|it| survey.is_root_array(&it.disk).is_some())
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
        context.agents.connected(job.node).await.kind.is_own().then_some(())?;
        find(context, job, task).await.ok()?.disk
    };
    match tokio::time::timeout(context.settings.limits.silence(), search).await {
        Ok(Some(disk)) => observe(context, job, Observation::RootDisk(disk_from_proto(disk))).await,
        Ok(None) | Err(_) => Ok(()),
    }
}

/// Hints that select only the disk that the rule chooses. An agent that takes no survey knows its
/// disks better than its inventory shows them, so it chooses unless the record has a say.
pub(crate) async fn exact_hints(
    context: &Context,
    job: &Job,
    session: &Session,
) -> Result<Hints, Failure> {
    let mut survey = match session.kind.is_own() {
        // A plug-in may have changed the disks since the boot.
        true => view::refresh(context, job, session, None).await?.0.survey,
        false => Survey::from_inventory(&session.inventory),
    };
    let Work { root, others, .. } = read(context, job, disk::queries::work)?;
    let request = root.map_or_else(|| read(context, job, disk::queries::root_request), Ok)?;
    if !session.kind.is_own() && request.home.is_none() && request.volume.is_none() {
        return Ok(request.hints);
    }
    let rules = protection::rules(context, job, session, &mut survey).await?;
    let others = if job.step.boots_agent() { others } else { Fate::Kept };
    let planned = plan(&survey, &rules, &Work::new(Some(request.clone()), others)).approved()?;
    let listing = survey.plain_disks();
    let Some(disk) = planned.root.map(|it| &listing[it]) else { return Ok(request.hints) };
    if read(context, job, State::root_disk)?.as_ref() != Some(disk) {
        observe(context, job, Observation::RootDisk(disk.clone())).await?;
    }
    Ok(stable_hints(disk, &listing))
}

async fn choose(context: &Context, job: &Job) -> Result<(), Failure> {
    let session = boot_agent::connected(context, job, context.settings.limits.silence()).await?;
    if !session.kind.is_own() {
        return Ok(());
    }
    let request = read(context, job, disk::queries::root_request)?;
    let hints = Box::pin(exact_hints(context, job, &session)).await;
    if let Step::Plugin(_) = job.step {
        // It may create the disk, or need none. Hints with the id of a lost disk match nothing.
        let is_exact = |it: &Disk| request.is_own && id_hint(it, &[]).is_some();
        let may_mistake =
            request.home_to_keep().and_then(Home::disk).is_some_and(|it| !is_exact(it));
        // Without a later write, nothing else would keep it from the data that its hints match.
        let matches_data = hints
            .as_ref()
            .is_err_and(|it| it.reason == Reason::AmbiguousRootDevice.as_str())
            && !request.hints.is_empty()
            && deployment_of(context, job)?.spec.deploy_interface == DeployInterface::CustomAgent;
        return if may_mistake || matches_data { hints.map(drop) } else { Ok(()) };
    }
    let mut task = FindRootDeviceTask::default();
    task.root_device.extend(hints?);
    task.is_own = request.is_own;
    let report = find(context, job, task).await?;
    let found = disk_from_proto(report.disk.unwrap_or_default());
    let deployment = deployment_of(context, job)?;
    if let Some(image) = deployment.image.as_ref().filter(|_| job.step == Step::WriteImage) {
        let disk = Disk { size_bytes: report.size_bytes, ..found.clone() };
        check_size(&deployment.spec, image.raw_size_bytes, &disk)?;
    }
    if read(context, job, State::root_disk)?.as_ref() != Some(&found) {
        observe(context, job, Observation::RootDisk(found)).await?;
    }
    let others: Vec<_> = report.other_config_drives.into_iter().map(disk_from_proto).collect();
    if !others.is_empty() {
        read(context, job, |state, node| {
            disk::queries::check_config_drives(state, node, &others)
        })??;
        observe(context, job, Observation::OtherConfigDrives(others)).await?;
    }
    // Once the step has started, there is no way back to the system that it replaces.
    if read(context, job, State::replaces_system)? {
        check_write(context, job, &session).await?;
    }
    Ok(())
}

pub(crate) async fn find(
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

/// Has the agent make every check of the deployment's write, and stop before the first byte.
pub(crate) async fn check_write(
    context: &Context,
    job: &Job,
    session: &Session,
) -> Result<(), Failure> {
    let Some(plan) = deploy_plan(&*node_of(context, job)?).filter(|_| session.kind.is_own()) else {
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
