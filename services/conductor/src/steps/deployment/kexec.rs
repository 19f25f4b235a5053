//! Starts a deployed system by [kexec](bessemer_domain::boot::kexec). Whatever goes wrong with
//! that becomes a note of the step, which then does what it does without kexec.

use std::time::Duration;

use bessemer_domain::State;
use bessemer_domain::bmc::PowerState;
use bessemer_domain::boot::BootMode;
use bessemer_domain::boot::kexec::KexecPhase;
use bessemer_domain::boot::queries::kexec::{self, Start, firmware_note};
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::{StepResult, StepStatus};
use bessemer_hardware::BootDevice;
use bessemer_proto::v1::LoadKernelTask;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_wire::boot_report::kexec_obstacle;
use tokio::time::timeout;

use crate::steps::agent::agent_task;
use crate::steps::agent::boot_agent::RETURN_LIMIT;
use crate::steps::boot::hardware;
use crate::steps::common::context::{Context, bmc, deployment_of, node_of, observe, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{checkpoint, deadline, read_back};
use crate::steps::{config_drive, playbook};

/// The time for the agent to read and load a kernel. An image can keep it busy for ever.
const LOAD_TIMEOUT: Duration = Duration::from_secs(90);

/// The checkpoint after which `tear_down_agent` powers the machine off.
const DECLINED: &str = "kexec_declined";

/// The checkpoint after which a machine that is on runs its firmware boot.
const STOPPED: &str = "kexec_stopped";

/// The step `tear_down_agent`. The machine stays on if its agent has loaded the system's kernel.
pub(crate) async fn tear_down_agent(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    if phase(context, job) != Some(KexecPhase::Loaded) {
        agent_task::sync(context, job, resume).await?;
        Box::pin(prepare(context, job)).await?;
    }
    if phase(context, job) == Some(KexecPhase::Loaded) {
        return Ok(StepResult::Power(PowerState::On));
    }
    Box::pin(playbook::shut_down(context, job)).await?;
    hardware::power_off(context, job).await
}

/// The step `boot_instance`.
pub(crate) async fn boot_instance(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    if phase(context, job) == Some(KexecPhase::Loaded) {
        await_call(context, job).await?;
    }
    match phase(context, job) {
        Some(KexecPhase::Started) => return finish(context, job).await,
        Some(KexecPhase::Abandoned) => {
            let seconds = node_of(context, job)?.spec.kexec_timeout().unwrap_or_default().as_secs();
            let reason = format!(
                "the system did not call within {seconds} s of the kexec. It hangs, has no network \
                 route to the conductor, or has no cloud-init"
            );
            read_back::note(context, job, firmware_note(&reason)).await?;
            checkpoint::once(context, job, STOPPED, hardware::stop_machine(context, job)).await?;
        }
        _ => {}
    }
    hardware::boot_instance(context, job).await
}

fn phase(context: &Context, job: &Job) -> Option<KexecPhase> {
    context.cluster.replica.look(|state| state.kexec(job.node))
}

async fn advance(context: &Context, job: &Job, phase: KexecPhase) -> Result<(), Failure> {
    observe(context, job, Observation::Kexec(deployment_of(context, job)?.id, phase)).await
}

fn choose(context: &Context, job: &Job, agent_mode: Option<BootMode>) -> Option<Start> {
    let http_url = context.settings.http_url.as_deref();
    read(context, job, |state, node| {
        kexec::start(state, node, node.plan.as_ref()?, http_url, agent_mode)
    })
    .ok()?
}

/// Has the agent load the kernel if kexec is asked for, and records the result.
async fn prepare(context: &Context, job: &Job) -> Result<(), Failure> {
    let Some(start) = choose(context, job, None) else { return Ok(()) };
    if checkpoint::find(context, job, DECLINED).is_some() {
        return Ok(());
    }
    let loaded = match start {
        Start::Kexec => timeout(LOAD_TIMEOUT, load(context, job)).await.unwrap_or_else(|_| {
            let seconds = LOAD_TIMEOUT.as_secs();
            Err(firmware_note(&format!("the agent did not load the kernel within {seconds} s")))
        }),
        other => Err(other.note()),
    };
    match loaded {
        Ok(kernel) => {
            read_back::note(context, job, format!("kexec: loaded {kernel}")).await?;
            advance(context, job, KexecPhase::Loaded).await
        }
        Err(note) => {
            read_back::note(context, job, note).await?;
            deadline::allow(context, job, job.step.limit()).await;
            checkpoint::mark(context, job, DECLINED).await
        }
    }
}

/// Returns the kernel's path, or the note that says why the firmware boots.
async fn load(context: &Context, job: &Job) -> Result<String, String> {
    let failed = |failure: Failure| firmware_note(&failure.message);
    let node = node_of(context, job).map_err(failed)?;
    let opened = config_drive::opened(context, &node).map_err(failed)?;
    if let Some(cause) = opened.deployment.as_ref().and_then(|it| kexec_obstacle(&it.spec)) {
        return Err(firmware_note(&cause));
    }
    config_drive::with_kexec_call(context, &node).map_err(|error| firmware_note(&error))?;
    let gone = || firmware_note(&"the agent has disconnected");
    let session = timeout(RETURN_LIMIT, context.agents.connected(job.node)).await;
    let session = session.map_err(|_| gone())?;
    if let Some(start @ Start::Firmware(_)) = choose(context, job, session.boot_mode) {
        return Err(start.note());
    }
    if !session.kind.is_own() {
        return Err(firmware_note(
            &"this agent has no kexec; boot a current Bessemer deploy ramdisk",
        ));
    }
    let mut task = LoadKernelTask::default();
    task.root_device.extend(deployment_of(context, job).map_err(failed)?.spec.root_device);
    let job = job.with_suffix("-kexec");
    let started = agent_task::start(context, &job, &session, false, Task::LoadKernel(task)).await;
    let updates = started.map_err(failed)?.ok_or_else(gone)?;
    match agent_task::follow(context, &job, updates).await.ok_or_else(gone)?.map_err(failed)? {
        Some(TaskResult::LoadKernel(report)) => Ok(report.kernel),
        other => Err(failed(agent_task::unexpected(&job, other.as_ref()))),
    }
}

/// Ends when the system has called, or when the ledger has accepted that it is too late for that.
async fn await_call(context: &Context, job: &Job) -> Result<(), Failure> {
    // The agent looks its node up again, and is told to jump.
    context.agents.end(job.node);
    let node = node_of(context, job)?;
    let elapsed = match node.current_step().map(|(.., planned)| &planned.status) {
        Some(StepStatus::Running { started_at, attempt: 2.., .. }) => {
            context.cluster.now().since(*started_at)
        }
        _ => Duration::ZERO,
    };
    let limit = node.spec.kexec_timeout().unwrap_or(RETURN_LIMIT);
    // No call could be recorded during a takeover.
    let left = limit.saturating_sub(elapsed).max(limit.min(RETURN_LIMIT));
    deadline::allow(context, job, left + job.step.limit()).await;
    let text = format!(
        "started by kexec; the firmware boots it unless it calls within {} s",
        limit.as_secs()
    );
    context.progress.note_boot(job.node, Some(text));
    let has_ended =
        |state: &State| (state.kexec(job.node) != Some(KexecPhase::Loaded)).then_some(());
    let called = timeout(left, context.cluster.replica.until(has_ended)).await;
    context.progress.note_boot(job.node, None);
    if called.is_err() {
        advance(context, job, KexecPhase::Abandoned).await?;
    }
    Ok(())
}

/// Prepares the first firmware boot of a system that runs already.
async fn finish(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    read_back::note(context, job, "started by kexec: the system has called".to_owned()).await?;
    let bmc = bmc(context, job)?;
    job.retry(async || bmc.boot_installed_system().await).await?;
    if job.retry(async || bmc.boots_from(BootDevice::Disk).await).await? != Some(true) {
        let cause = "the BMC does not show the disk as the boot device before the next reboot";
        read_back::not_verified(context, job, cause).await?;
    }
    Ok(StepResult::Power(PowerState::On))
}
