//! After a restore, checks that a machine is unused before a deployment takes it.

use bessemer_domain::Reason;
use bessemer_domain::disk::DiskPolicy;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::{PlanKind, Step};
use bessemer_proto::v1::WaitForDisksTask;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;

use super::agent_task;
use crate::agent::sessions::Session;
use crate::steps::common::context::{Context, bmc, node_of, observe};
use crate::steps::common::job::{Failure, Job};

pub(crate) fn is_unverified(context: &Context, job: &Job) -> bool {
    context.cluster.replica.look(|state| state.is_unverified(job.node))
}

fn refusal(finding: &str) -> Failure {
    let message = format!("the restored backup has this machine as unused, but {finding}");
    Failure::new(Reason::RestoreHold, message)
}

/// Before the first step that touches the machine.
pub(crate) async fn check_power(context: &Context, job: &Job) -> Result<(), Failure> {
    let plan = &node_of(context, job)?.plan;
    // An adoption only moves the ports of the system that runs.
    if !is_unverified(context, job) || plan.as_ref().is_some_and(|it| it.kind == PlanKind::Adopt) {
        return Ok(());
    }
    let bmc = bmc(context, job)?;
    if job.retry(|| bmc.is_on()).await? {
        return Err(refusal("it is powered on"));
    }
    let mut steps = plan.iter().flat_map(|plan| &plan.steps).map(|planned| &planned.step);
    let first =
        steps.find(|it| it.touches_machine() && it.network().is_none()).unwrap_or(&job.step);
    if !first.boots_agent() && *first != Step::BootRamdisk {
        return Err(refusal(&format!("{first} would run before its disks are checked")));
    }
    Ok(())
}

/// When its agent has called back.
pub(crate) async fn check_disks(
    context: &Context,
    job: &Job,
    session: &Session,
) -> Result<(), Failure> {
    if !is_unverified(context, job) {
        return Ok(());
    }
    if !session.kind.is_own() {
        return Err(refusal("this agent cannot check its disks"));
    }
    let job = job.with_suffix("-vacancy");
    let task = Task::WaitForDisks(WaitForDisksTask { examines: true, ..Default::default() });
    let report = match agent_task::perform(context, &job, false, task).await? {
        Some(TaskResult::Disks(report)) => report,
        other => return Err(agent_task::unexpected(&job, other.as_ref())),
    };
    let policy = DiskPolicy::of(&node_of(context, &job)?.spec)?;
    let disks = bessemer_wire::inventory::from_proto(report.inventory.unwrap_or_default()).disks;
    match disks.iter().find(|it| report.used_disks.contains(&it.name) && !policy.skips(it)) {
        Some(disk) => Err(refusal(&format!("disk {} is not empty", disk.name))),
        None => observe(context, &job, Observation::Vacant).await,
    }
}
