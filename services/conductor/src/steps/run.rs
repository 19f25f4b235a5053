//! Runs one step, and reports its start and its result.

use bessemer_domain::plan::queries::Begun;
use bessemer_domain::plan::{Step, StepReport, StepResult};
use bessemer_domain::{CommandBody, Reason, RequestError};
use bessemer_image::permit::masked;
use bessemer_runtime::trace;
use tracing::Instrument;

use super::agent::{agent_task, rescue, standby};
use super::boot::image_request::with_login_explained;
use super::boot::{hardware, system_boot};
use super::common::context::{Context, begun_here, node_of, read};
use super::common::deadline;
use super::common::job::{Failure, Job};
use super::deployment::{container, first_boot, image, installer, kexec, ramdisk, root_disk};
use super::disk::{erase, raid, survey, volumes};
use super::{
    config_drive, firmware, fitness, inspection, network, password, playbook, plugin, preflight,
    prepare_agent, universal, verify,
};
use crate::retry::RETRY_PAUSE;

/// Runs a step within the plan's trace.
pub(crate) async fn run(context: &Context, job: &Job) {
    let span = tracing::trace_span!(target: trace::TARGET, "attempt", claim.epoch = job.epoch.0);
    job.trace.join(&span);
    run_and_report(context, job).instrument(span).await;
}

/// Runs a step, and reports its start and result. Returns silently if the claim or the plan is
/// gone, because the current holder continues.
async fn run_and_report(context: &Context, job: &Job) {
    Box::pin(password::await_login(context, job)).await;
    // Reported before the step starts, so that the failure does not power the machine off.
    let checks = async {
        preflight::check(context, job).await?;
        preflight::check_machine(context, job).await?;
        root_disk::confirm(context, job).await
    };
    if let Err(Failure { reason, message }) = Box::pin(checks).await {
        return finish(context, job, StepReport::Failed { reason, message }).await;
    }
    if let Err(rejection) = report(context, job, StepReport::Started).await {
        tracing::info!(node.id = %job.node, %rejection, "step start rejected");
        tokio::time::sleep(RETRY_PAUSE).await;
        return;
    }
    let Some(Begun { resume, left }) = begun_here(context, job) else { return };
    job.log(&format!(
        "{} on conductor {}",
        if resume { "resumed" } else { "started" },
        context.cluster.own.id
    ));
    if read(context, job, |_, node| node.agent.is_some()).unwrap_or(false) {
        context.consoles.record(job.node);
    }
    let outcome =
        deadline::within(context, job, left, Box::pin(perform(context, job, resume))).await;
    context.progress.clear(job.node);
    let last = match outcome {
        Some(Ok(result)) => StepReport::Completed(Box::new(result)),
        Some(Err(failure)) => {
            let Failure { reason, message } = with_login_explained(context, job, failure);
            StepReport::Failed { reason, message: masked(&message) }
        }
        None => timed_out(context, job),
    };
    finish(context, job, last).await;
}

async fn finish(context: &Context, job: &Job, mut last: StepReport) {
    // The history would keep the login or the signature of a URL in the clear.
    if let StepReport::Failed { message, .. } = &mut last {
        *message = bessemer_wire::redact::text(message);
    }
    match &last {
        StepReport::Failed { reason, message } => {
            let text = format!("{}: failed with {reason}: {message}", job.step);
            context.logs.save_failure(job.node, &text).await;
        }
        StepReport::Started | StepReport::Completed(_) => job.log("done"),
    }
    let mut told = report(context, job, last).await;
    if let Err(error) = &told
        && let Some(invalid) = error.invalid()
    {
        // Repeating the step would produce the same invalid result.
        let (reason, message) = (Reason::ResultRefused.as_str().to_owned(), invalid.to_string());
        told = report(context, job, StepReport::Failed { reason, message }).await;
    }
    if let Err(rejection) = told {
        tracing::info!(node.id = %job.node, %rejection, "step result rejected");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

fn timed_out(context: &Context, job: &Job) -> StepReport {
    let limit = (job.step.limit() + job.deadline.extension()).as_secs();
    let conflict = node_of(context, job).ok().and_then(|node| node.machine.lookup_conflict.clone());
    let because = conflict
        .or_else(|| job.last_error())
        .map_or_else(String::new, |last_error| format!("; last: {last_error}"));
    StepReport::Failed {
        reason: Reason::TimedOut.as_str().to_owned(),
        message: format!(
            "gave up on {} after {limit} s while waiting for {}{because}",
            job.step,
            job.step.waits_for()
        ),
    }
}

async fn report(context: &Context, job: &Job, report: StepReport) -> Result<(), RequestError> {
    let body = CommandBody::ReportStep {
        node: job.node,
        epoch: job.epoch.0,
        plan: job.plan,
        index: job.index,
        report,
    };
    context.cluster.propose(body).await
}

async fn perform(context: &Context, job: &Job, resume: bool) -> Result<StepResult, Failure> {
    let is_simulated = context.cluster.replica.look(|state| {
        state.node(job.node).is_some_and(|node| {
            node.plan.as_ref().is_some_and(|plan| {
                bessemer_domain::order::queries::readiness::is_simulated(state, node, plan.kind)
            })
        })
    });
    // Moves, and the checks of a deployment that follows, are never pretended.
    let is_always_real = matches!(
        job.step,
        Step::MoveNetwork(_) | Step::PrepareImage | Step::PinContainer | Step::PrepareKickstart
    );
    if is_simulated && !is_always_real {
        return Ok(StepResult::Done);
    }

    match &job.step {
        Step::MoveNetwork(_) => Box::pin(network::run(context, job, resume)).await,
        Step::VerifyPower => verify::run(context, job).await,
        Step::PrepareImage => image::prepare(context, job).await,
        Step::Deploy | Step::PrepareCleaning | Step::PrepareRescue | Step::PrepareService => {
            prepare_agent::run(context, job, resume).await
        }
        Step::PrepareInspection => inspection::run(context, job, resume).await,
        Step::Rescue => rescue::run(context, job, resume).await,
        Step::PowerOn(_) => universal::power_on(context, job).await,
        Step::Reboot(_) => universal::reboot(context, job).await,
        Step::Hold(_) => universal::hold().await,
        Step::Wait(step) => universal::wait(context, job, step).await,
        Step::WriteImage => image::write(context, job, resume).await,
        Step::RunPlaybook => Box::pin(playbook::deploy(context, job)).await,
        Step::PinContainer => container::pin(context, job).await,
        Step::ExecuteBootcInstall => container::install(context, job, resume).await,
        Step::PrepareKickstart => installer::prepare(context, job).await,
        Step::RunInstaller => installer::run(context, job).await,
        Step::TearDownInstaller => installer::tear_down(context, job).await,
        Step::WriteConfigdrive => config_drive::write(context, job, resume).await,
        Step::EraseDevicesMetadata => erase::metadata(context, job, resume).await,
        Step::EraseDevices => erase::devices(context, job, resume).await,
        Step::DeleteRaid => raid::delete(context, job, resume).await,
        Step::CreateRaid => raid::create(context, job, resume).await,
        Step::DeleteVolumes => volumes::delete(context, job).await,
        Step::CreateVolumes => volumes::create(context, job).await,
        Step::InspectOutOfBand => inspection::out_of_band(context, job).await,
        Step::PrepareInstanceBoot => hardware::prepare_instance_boot(context, job).await,
        Step::TearDownCleaning => {
            let inventory = Box::pin(survey::before_power_off(context, job, resume)).await?;
            Box::pin(firmware::read_after_cleaning(context, job)).await?;
            agent_task::sync(context, job, resume).await?;
            Box::pin(fitness::check(context, job, inventory)).await?;
            standby::keep_or_power_off(context, job).await
        }
        Step::TearDownInspection => standby::keep_or_power_off(context, job).await,
        Step::TearDownAgent => Box::pin(kexec::tear_down_agent(context, job, resume)).await,
        Step::TearDownService => {
            agent_task::sync(context, job, resume).await?;
            Box::pin(playbook::shut_down(context, job)).await?;
            hardware::power_off(context, job).await
        }
        &Step::WaitForBoot(seconds) => first_boot::wait(context, job, seconds).await,
        Step::WaitForSystem => system_boot::run(context, job).await,
        Step::BootRamdisk => ramdisk::boot(context, job).await,
        Step::TearDown => ramdisk::tear_down(context, job).await,
        Step::TearDownRescue | Step::PowerOff(_) => hardware::power_off(context, job).await,
        Step::BootInstance => Box::pin(kexec::boot_instance(context, job)).await,
        Step::Firmware(step) => firmware::run(context, job, step, resume).await,
        Step::Plugin(step) => plugin::run(context, job, step).await,
    }
}
