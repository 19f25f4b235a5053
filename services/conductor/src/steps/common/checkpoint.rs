//! Records a step's progress in the ledger, for acts that a successor cannot observe.
//!
//! Checkpoint names and values are a stored format: a conductor of a later version reads them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::PlanKind;
use bessemer_domain::plan::progress::Checkpoint;
use bessemer_domain::{CommandBody, Reason};
use bessemer_hardware::StagedTask;

use super::context::{Context, bmc, observe, read};
use super::job::{AttemptError, Failure, Job};
use crate::bmc::gate::Bmc;
use crate::bmc::stop::Stop;

/// If the machine is on after this checkpoint, this step has started it.
pub(crate) const RESTART: &str = Checkpoint::RESTART;

/// How long a BMC may report a machine as off after it was powered on.
const BMC_LAG: Duration = Duration::from_secs(5);

fn all(context: &Context, job: &Job) -> Option<Vec<Checkpoint>> {
    context.cluster.replica.look(|state| state.checkpoints(job.node).map(<[_]>::to_vec))
}

/// False if the step started before the cluster could record checkpoints.
pub(crate) fn is_tracked(context: &Context, job: &Job) -> bool {
    all(context, job).is_some()
}

/// The values of a checkpoint that the step has reached.
pub(crate) fn find(context: &Context, job: &Job, name: &str) -> Option<Vec<String>> {
    all(context, job)?.into_iter().find(|it| it.name == name).map(|it| it.values)
}

/// Whether the step has reached no other checkpoint since this one.
pub(crate) fn is_latest(context: &Context, job: &Job, name: &str) -> bool {
    all(context, job).is_some_and(|all| all.last().is_some_and(|it| it.name == name))
}

pub(crate) async fn record(
    context: &Context,
    job: &Job,
    name: &str,
    values: Vec<String>,
) -> Result<(), Failure> {
    job.is_restart_own.store(true, Ordering::Relaxed);
    let checkpoint = Checkpoint::new(name, values);
    if all(context, job).is_none_or(|all| all.last() == Some(&checkpoint)) {
        return Ok(());
    }
    let command = CommandBody::RecordCheckpoint {
        node: job.node,
        epoch: job.epoch.0,
        plan: job.plan,
        index: job.index,
        checkpoint,
    };
    context
        .cluster
        .propose(command)
        .await
        .map_err(|rejection| Failure::new(Reason::ClaimLost, rejection.to_string()))
}

/// Runs `part` and records its values, unless a predecessor has. `part` must be idempotent,
/// because a conductor can stop between the two.
pub(crate) async fn remember(
    context: &Context,
    job: &Job,
    name: &str,
    part: impl Future<Output = Result<Vec<String>, Failure>>,
) -> Result<Vec<String>, Failure> {
    if let Some(values) = find(context, job, name) {
        return Ok(values);
    }
    let values = part.await?;
    record(context, job, name, values.clone()).await?;
    Ok(values)
}

/// [`remember`] for a part without a result.
pub(crate) async fn once(
    context: &Context,
    job: &Job,
    name: &str,
    part: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    if find(context, job, name).is_none() {
        part.await?;
        record(context, job, name, Vec::new()).await?;
    }
    Ok(())
}

/// Records a checkpoint, unless the step has reached it before.
pub(crate) async fn mark(context: &Context, job: &Job, name: &str) -> Result<(), Failure> {
    once(context, job, name, async { Ok(()) }).await
}

/// [`remember`] for a request that leaves tasks for the next boot.
pub(crate) async fn staged<T: IntoIterator<Item = StagedTask>>(
    context: &Context,
    job: &Job,
    name: &str,
    request: impl Future<Output = Result<T, Failure>>,
) -> Result<Vec<StagedTask>, Failure> {
    let paths =
        Box::pin(async { Ok(request.await?.into_iter().map(StagedTask::into_path).collect()) });
    Ok(remember(context, job, name, paths).await?.into_iter().map(StagedTask::at).collect())
}

/// Starts the machine after it was powered off, or resets one that has `disable_power_off`.
pub(crate) async fn start(context: &Context, job: &Job, bmc: &Bmc<'_>) -> Result<(), AttemptError> {
    // The power state shows a successor whether a power-on was sent, but not whether a reset was.
    if bmc.stays_on() && bmc.is_running().await? {
        // Outside of a deployment, the system is booted in place of a ramdisk, which may not obey.
        // Nor did whatever ran before a boot that has stalled.
        let is_forced = job.failed_boots.load(Ordering::Relaxed) > 0;
        let stop = read(context, job, |state, node| {
            let deploys = node.plan.as_ref().is_some_and(|it| it.kind == PlanKind::Deploy);
            match is_forced || (job.step.boots_instance() && !deploys) {
                true => Stop::immediate(node),
                false => Stop::for_operation(state, node),
            }
        })?;
        stop.reset(bmc).await?;
        record(context, job, RESTART, Vec::new()).await?;
        if let Some(note) = stop.cause_of_force().cloned() {
            let note = Observation::StepNote { plan: job.plan, index: job.index, note };
            observe(context, job, note).await?;
        }
        Ok(())
    } else {
        record(context, job, RESTART, Vec::new()).await?;
        Ok(bmc.power_on().await?)
    }
}

/// Whether a predecessor has already done the restart that comes next. True at most once.
pub(crate) async fn inherits_restart(context: &Context, job: &Job) -> Result<bool, Failure> {
    if job.is_restart_own.swap(true, Ordering::Relaxed) || !is_latest(context, job, RESTART) {
        return Ok(false);
    }
    let bmc = bmc(context, job)?;
    if job.retry(async || bmc.is_on().await).await? {
        return Ok(true);
    }
    tokio::time::sleep(BMC_LAG).await;
    job.retry(async || bmc.is_on().await).await
}
