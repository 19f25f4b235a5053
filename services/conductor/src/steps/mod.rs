//! Doing the steps of plans. Each is safe to repeat: it looks first, acts if need be, and says what is so.
//!
//! A conductor that takes over runs the same step anew; nothing is known to it but the state.

mod agent_task;
mod boot_agent;
mod boot_check;
mod boot_settings;
mod config_drive;
mod container;
mod disks;
mod firmware;
mod first_boot;
mod hardware;
mod image;
mod inspection;
mod installer;
mod machine;
mod playbook;
mod plugin;
mod preflight;
mod pull_secret;
mod raid;
mod ramdisk;
mod rescue;
mod restart;
mod standby;
mod universal;
mod update;
mod volumes;

pub(crate) use config_drive::{config_drive_files, config_drive_iso};
pub(crate) use hardware::once;
pub(crate) use ramdisk::renew_boot_source;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use bessemer_domain::command::CommandBody;
use bessemer_domain::effects::{Begun, begun};
use bessemer_domain::ids::{NodeId, PlanId};
use bessemer_domain::node::{Node, Step, StepReport, StepResult};
use bessemer_domain::task::task_id;
use bessemer_domain::{Invalid, Rejection, Timestamp};
use bessemer_image::permit::masked;
use bessemer_runtime::trace::{self, Trace};
use tracing::Instrument;

use crate::Context;
use crate::epoch::Epoch;

/// First pause after a failed attempt on a BMC or a cache; doubled up to [`RETRY_PAUSE_MAX`].
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Longest pause between attempts: short beside the minutes that steps may take.
pub(crate) const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);

/// A step of a node's plan, to be done under a claim.
#[derive(Debug, Clone)]
pub(crate) struct Job {
    pub(crate) node: NodeId,
    pub(crate) epoch: Epoch,
    pub(crate) plan: PlanId,
    pub(crate) index: usize,
    pub(crate) step: Step,
    /// What went wrong last and is being tried again.
    trouble: Arc<Mutex<Option<String>>>,
}

/// Why a step cannot be done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    /// Stable, such as `IMAGE_CHECKSUM_MISMATCH`.
    pub(crate) reason: String,
    /// For a person.
    pub(crate) message: String,
}

impl Failure {
    fn new(reason: &str, message: impl Into<String>) -> Self {
        Self {
            reason: reason.to_owned(),
            message: bessemer_runtime::text::mark_empty(&message.into()),
        }
    }
}

impl From<Invalid> for Failure {
    fn from(invalid: Invalid) -> Self {
        Self::new("INVALID_NODE", invalid.to_string())
    }
}

impl Job {
    pub(crate) fn new(node: NodeId, epoch: Epoch, plan: PlanId, index: usize, step: Step) -> Self {
        Self { node, epoch, plan, index, step, trouble: Arc::default() }
    }

    /// Names the step's task to the agent: the same for every conductor that drives it.
    fn task_id(&self) -> String {
        task_id(self.plan, self.index)
    }

    /// The trace of its plan.
    fn trace(&self) -> Trace {
        Trace::of(self.plan.as_uuid().as_u128())
    }

    /// Notes what went wrong and will be tried again.
    fn note_trouble(&self, message: String) {
        let message = masked(&message);
        tracing::warn!(node.id = %self.node, step = %self.step, error = message, "trying again");
        *self.trouble.lock().unwrap_or_else(PoisonError::into_inner) = Some(message);
    }

    fn trouble(&self) -> Option<String> {
        self.trouble.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Repeats `attempt` until it succeeds or fails for good; the step's deadline bounds it.
    async fn persist<T, E, F>(&self, mut attempt: impl FnMut() -> F) -> Result<T, Failure>
    where
        E: Into<Trouble>,
        F: Future<Output = Result<T, E>>,
    {
        let mut pause = RETRY_PAUSE;
        loop {
            match attempt().await.map_err(Into::into) {
                Ok(done) => return Ok(done),
                Err(Trouble::Final(failure)) => return Err(failure),
                Err(Trouble::Passing(message)) => self.note_trouble(message),
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }
}

/// What went wrong in one attempt.
#[derive(Debug)]
enum Trouble {
    /// May go away by itself.
    Passing(String),
    /// Will not.
    Final(Failure),
}

impl From<Failure> for Trouble {
    fn from(failure: Failure) -> Self {
        Self::Final(failure)
    }
}

/// Does a step, as a part of the plan's trace.
pub(crate) async fn run(context: &Context, job: &Job) {
    let name = job.step.to_string();
    let span =
        tracing::trace_span!(target: trace::TARGET, "step", otel.name = name, node.id = %job.node);
    job.trace().join(&span);
    from_report_to_report(context, job).instrument(span).await;
}

/// Does a step from report to report. Ends without a word when the claim or the plan is gone: whoever holds them now
/// goes on.
async fn from_report_to_report(context: &Context, job: &Job) {
    // Reported before the step starts, so that the failure does not power the machine off.
    if let Err(Failure { reason, message }) = preflight::check(context, job).await {
        return finish(context, job, StepReport::Failed { reason, message }).await;
    }
    if let Err(rejection) = report(context, job, StepReport::Started).await {
        tracing::info!(node.id = %job.node, %rejection, "step not begun");
        tokio::time::sleep(RETRY_PAUSE).await;
        return;
    }
    let Some(Begun { resume, left }) = begun_here(context, job) else { return };
    let outcome = tokio::time::timeout(left, perform(context, job, resume)).await;
    context.progress.clear(job.node);
    let last = match outcome {
        Ok(Ok(result)) => StepReport::Completed(Box::new(result)),
        Ok(Err(Failure { reason, message })) => {
            StepReport::Failed { reason, message: masked(&message) }
        }
        Err(_) => timed_out(context, job),
    };
    finish(context, job, last).await;
}

async fn finish(context: &Context, job: &Job, last: StepReport) {
    let mut told = report(context, job, last).await;
    if let Err(Rejection::Invalid(invalid)) = &told {
        // Done once more, the step would end with the same.
        let (reason, message) = ("RESULT_REFUSED".to_owned(), invalid.to_string());
        told = report(context, job, StepReport::Failed { reason, message }).await;
    }
    if let Err(rejection) = told {
        tracing::info!(node.id = %job.node, %rejection, "step result rejected");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

fn timed_out(context: &Context, job: &Job) -> StepReport {
    let limit = job.step.limit().as_secs();
    let conflict = node_of(context, job).ok().and_then(|node| node.machine.lookup_conflict);
    let because = conflict
        .or_else(|| job.trouble())
        .map_or_else(String::new, |trouble| format!("; last: {trouble}"));
    StepReport::Failed {
        reason: "TIMED_OUT".to_owned(),
        message: format!(
            "gave up on {} after {limit} s while waiting for {}{because}",
            job.step,
            job.step.waits_for()
        ),
    }
}

fn begun_here(context: &Context, job: &Job) -> Option<Begun> {
    begun(context.replica.state().node(job.node)?, Timestamp::from(SystemTime::now()))
}

async fn report(context: &Context, job: &Job, report: StepReport) -> Result<(), Rejection> {
    let body = CommandBody::ReportStep {
        node: job.node,
        epoch: job.epoch.0,
        plan: job.plan,
        index: job.index,
        report,
    };
    context.propose(body).await
}

async fn perform(context: &Context, job: &Job, resume: bool) -> Result<StepResult, Failure> {
    let is_pretended = context.replica.look(|state| {
        state.node(job.node).is_some_and(|node| {
            node.plan.as_ref().is_some_and(|plan| {
                bessemer_domain::readiness::is_pretended(state, node, plan.kind)
            })
        })
    });
    if is_pretended {
        return Ok(StepResult::Done);
    }
    match &job.step {
        Step::VerifyPower => hardware::verify_power(context, job).await,
        Step::PrepareImage => image::prepare(context, job).await,
        Step::Deploy | Step::PrepareCleaning | Step::PrepareRescue | Step::PrepareService => {
            boot_agent::run(context, job, resume).await
        }
        Step::PrepareInspection => inspection::run(context, job, resume).await,
        Step::Rescue => rescue::run(context, job, resume).await,
        Step::PowerOn(_) => universal::power_on(context, job).await,
        Step::Reboot(_) => universal::reboot(context, job).await,
        Step::Hold(_) => universal::hold().await,
        Step::Wait(step) => universal::wait(context, job, step).await,
        Step::WriteImage => image::write(context, job, resume).await,
        Step::RunPlaybook => playbook::run(context, job).await,
        Step::PinContainer => container::pin(context, job).await,
        Step::ExecuteBootcInstall => container::install(context, job, resume).await,
        Step::PrepareKickstart => installer::prepare(context, job).await,
        Step::RunInstaller => installer::run(context, job).await,
        Step::TearDownInstaller => installer::tear_down(context, job).await,
        Step::WriteConfigdrive => config_drive::write(context, job, resume).await,
        Step::EraseDevicesMetadata => agent_task::erase_metadata(context, job, resume).await,
        Step::EraseDevices => agent_task::erase(context, job, resume).await,
        Step::DeleteRaid => raid::delete(context, job, resume).await,
        Step::CreateRaid => raid::create(context, job, resume).await,
        Step::DeleteVolumes => volumes::delete(context, job).await,
        Step::CreateVolumes => volumes::create(context, job).await,
        Step::InspectOutOfBand => inspection::out_of_band(context, job).await,
        Step::PrepareInstanceBoot => hardware::prepare_instance_boot(context, job).await,
        Step::TearDownCleaning => {
            agent_task::sync(context, job, resume).await?;
            standby::keep_or_power_off(context, job).await
        }
        Step::TearDownInspection => standby::keep_or_power_off(context, job).await,
        Step::TearDownAgent | Step::TearDownService => {
            agent_task::sync(context, job, resume).await?;
            hardware::power_off(context, job).await
        }
        Step::WaitForBoot(seconds) => first_boot::wait(context, job, *seconds).await,
        Step::BootRamdisk => ramdisk::boot(context, job).await,
        Step::TearDown => ramdisk::tear_down(context, job).await,
        Step::TearDownRescue | Step::PowerOff(_) => hardware::power_off(context, job).await,
        Step::BootInstance => hardware::boot_instance(context, job).await,
        Step::Firmware(step) => firmware::run(context, job, step, resume).await,
        Step::Plugin(step) => plugin::run(context, job, step).await,
    }
}

/// The node as it is now.
fn node_of(context: &Context, job: &Job) -> Result<Node, Failure> {
    context
        .replica
        .state()
        .node(job.node)
        .cloned()
        .ok_or_else(|| Failure::new("NODE_NOT_FOUND", format!("node {} is gone", job.node)))
}
