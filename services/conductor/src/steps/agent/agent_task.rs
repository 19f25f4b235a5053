//! Runs tasks on the agent, and reattaches to them after a lost session.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::node::Node;
use bessemer_domain::plan::{PlanKind, Step};
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::v1::{
    DiskPolicy, EraseDevicesTask, StartTask, SyncTask, TaskFailed, TaskUpdate,
};
use bessemer_wire::plugin_secrets;
use tokio::sync::{OnceCell, watch};
use tokio::time::{Instant, timeout};

use super::stall::Stall;
use super::{boot_agent, protection};
use crate::agent::sessions::{AgentKind, CheckedTask, Session, Updates};
use crate::steps::common::context::{Context, bmc, read};
use crate::steps::common::job::{Failure, Job};

const POWER_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Runs a task to completion, across lost sessions. If the agent does not return, the machine is
/// rebooted, and the new agent resumes from the disk's contents.
pub(crate) async fn perform(
    context: &Context,
    job: &Job,
    resume: bool,
    task: Task,
) -> Result<Option<TaskResult>, Failure> {
    let (_unchanged, task) = watch::channel(task);
    perform_newest(context, job, resume, task).await
}

/// [`perform`] for a task whose source locations may change. Changes are sent to the agent
/// immediately.
pub(crate) async fn perform_newest(
    context: &Context,
    job: &Job,
    mut resume: bool,
    mut task: watch::Receiver<Task>,
) -> Result<Option<TaskResult>, Failure> {
    loop {
        let session =
            boot_agent::connected(context, job, context.settings.limits.silence()).await?;
        // Resolving it can take requests to the BMC, and the agent reads it only once.
        let policy = OnceCell::new();
        loop {
            let newest = task.borrow_and_update().clone();
            let started = send(context, job, &session, resume, newest, &policy).await?;
            // The next agent may find the work partly done.
            resume = true;
            let Some(updates) = started else {
                break;
            };
            tokio::select! {
                biased;
                end = follow(context, job, updates) => match end {
                    Some(end) => return end,
                    None => break,
                },
                Ok(()) = task.changed() => {}
            }
        }
        job.note_retry("the agent's session ended; waiting for it to come back".to_owned());
    }
}

/// Follows a task to completion. Returns `None` if the session ends first.
pub(crate) async fn follow(
    context: &Context,
    job: &Job,
    mut updates: watch::Receiver<Option<TaskUpdate>>,
) -> Option<Result<Option<TaskResult>, Failure>> {
    let task_id = job.task_id();
    let mut stall = Stall::new();
    loop {
        let update = updates.borrow_and_update().clone();
        match update.filter(|update| update.task_id == task_id).and_then(|update| update.update) {
            Some(Update::Progress(progress)) => {
                if let Err(failure) = stall.check(context, job, &progress) {
                    return Some(Err(failure));
                }
                context.progress.note(job.node, progress);
            }
            Some(Update::Succeeded(success)) => return Some(Ok(success.result)),
            Some(Update::Failed(TaskFailed { reason, message })) => {
                return Some(Err(Failure { reason, message }));
            }
            None => {}
        }
        updates.changed().await.ok()?;
    }
}

/// Flushes the disks before a power-off. If the machine is already off, a predecessor has done so.
pub(crate) async fn sync(context: &Context, job: &Job, resume: bool) -> Result<(), Failure> {
    if read(context, job, |_, node| follows_power_off(node))?
        || (resume && was_powered_off(context, job).await?)
    {
        return Ok(());
    }
    perform(context, job, resume, Task::Sync(SyncTask {})).await.map(drop)
}

/// Whether a requested `power_off` has ended the agent, and no step has needed another since.
pub(crate) fn follows_power_off(node: &Node) -> bool {
    let Some((plan, index, _)) = node.current_step() else { return false };
    let only_waits = |step: &Step| match step {
        Step::Wait(wait) => wait.wait_seconds().is_some(),
        step => matches!(step, Step::Hold(_)),
    };
    let last = plan.steps[..index].iter().map(|it| &it.step).rfind(|step| !only_waits(step));
    last.is_some_and(|step| matches!(step, Step::PowerOff(_)))
}

/// Whether a predecessor has powered the machine off. BMCs take seconds to do that, so the power is
/// polled until the agent returns.
async fn was_powered_off(context: &Context, job: &Job) -> Result<bool, Failure> {
    let bmc = bmc(context, job)?;
    let deadline = Instant::now() + boot_agent::RETURN_LIMIT;
    while job.retry(async || bmc.is_on().await).await? {
        let agent_returns = timeout(POWER_POLL_INTERVAL, context.agents.connected(job.node));
        if Instant::now() >= deadline || agent_returns.await.is_ok() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The failure for a result of the wrong type.
pub(crate) fn unexpected(job: &Job, result: Option<&TaskResult>) -> Failure {
    Failure::new(Reason::AgentProtocol, format!("the agent answered {} with {result:?}", job.step))
}

/// Sends a task, with the disk policy if it writes. `None` if the session has ended.
pub(crate) async fn start(
    context: &Context,
    job: &Job,
    session: &Session,
    resume: bool,
    task: Task,
) -> Result<Option<Updates>, Failure> {
    send(context, job, session, resume, task, &OnceCell::new()).await
}

async fn send(
    context: &Context,
    job: &Job,
    session: &Session,
    resume: bool,
    task: Task,
    policy: &OnceCell<DiskPolicy>,
) -> Result<Option<Updates>, Failure> {
    if matches!(task, Task::WriteImage(_)) {
        read(context, job, |_, node| check_can_stage(node, session))??;
    }
    if let Task::EraseDevices(task) = &task {
        check_erase_level(task, session)?;
    }

    if let Task::Plugin(task) = &task {
        context.logs.hide(job.node, plugin_secrets::of_input(&task.input));
    }
    if session.kind == AgentKind::Outdated {
        let message = "the machine runs an agent from before version 0.4.0; rebuild the deploy ramdisk, and repeat the operation";
        return Err(Failure::new(Reason::AgentTooOld, message));
    }
    let start = StartTask {
        task_id: job.task_id(),
        epoch: job.epoch.0,
        resume,
        task: Some(task),
        ..Default::default()
    };
    let resolve = || Box::pin(protection::for_agent(context, job, session));
    let policy = async { policy.get_or_try_init(resolve).await.cloned() };
    let checked = CheckedTask::new(start, policy).await?;
    Ok(context.agents.start(job.node, session, checked).await)
}

pub(crate) fn stages(node: &Node) -> bool {
    node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Stage)
}

/// An agent that does not know staging would write the partition tables too.
fn check_can_stage(node: &Node, session: &Session) -> Result<(), Failure> {
    if stages(node) && !session.kind.is_own() {
        let message = "this agent cannot stage images; boot a current Bessemer deploy ramdisk";
        return Err(Failure::new(Reason::AgentTooOld, message));
    }
    Ok(())
}

fn check_erase_level(task: &EraseDevicesTask, session: &Session) -> Result<(), Failure> {
    if task.minimum_level.is_empty() || session.kind.is_own() {
        return Ok(());
    }
    let message =
        "this agent cannot guarantee a minimum erase level; boot a current Bessemer deploy ramdisk";
    Err(Failure::new(Reason::AgentTooOld, message))
}
