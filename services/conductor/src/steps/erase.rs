//! The erase steps: the agent erases, and the conductor judges and records its report.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::model::erasure::{Erasure, Level, Medium, Outcome, describe_failures};
use bessemer_domain::model::node::{
    DiskPolicy, ErasedDevice, HardwareType, Node, Step, StepResult,
};
use bessemer_domain::model::observation::Observation;
use bessemer_domain::model::survey::{Source, account_for};

use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::{EraseDevicesMetadataTask, EraseDevicesTask, EraseReport};
use bessemer_wire::erasure::medium_from_proto;

use super::context::{Context, bmc, node_of, observe, read};
use super::job::{AttemptError, Failure, Job};
use super::{agent_task, read_back, survey};
use crate::bmc::hidden::unreported;
use crate::bmc::storage::Storage;

const STORAGE_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn metadata(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let task = EraseDevicesMetadataTask { disk_policy: None, reports_failures: true };
    let erased = Box::pin(perform(context, job, resume, Task::EraseDevicesMetadata(task)));
    let (erased, storage) = tokio::join!(erased, Box::pin(storage(context, job, None)));
    let (report, mut erasure) = erased?;
    // The agent's own failures are errors of a read or a write.
    let has_failed = describe_failures(&erasure.media).is_some();
    complete(context, job, &report, &mut erasure, storage)?;
    let failures = describe_failures(&erasure.media);
    observe(context, job, Observation::Erased(job.plan, erasure)).await?;
    let reason = if has_failed { Reason::DiskIo } else { Reason::EraseIncomplete };
    failures.map_or(Ok(StepResult::Erased(report.devices)), |it| Err(Failure::new(reason, it)))
}

pub(super) async fn devices(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let node = node_of(context, job)?;
    let policy = context.cluster.replica.look(|state| state.erase_policy(&node))?;
    let task = EraseDevicesTask {
        disk_policy: None,
        minimum_level: policy.minimum_level.map_or("", Level::as_str).to_owned(),
        skip_read_only: policy.skip_read_only,
        ignored_controllers: policy.ignored_controllers,
        reports_failures: true,
    };
    let (report, mut erasure) =
        Box::pin(perform(context, job, resume, Task::EraseDevices(task))).await?;
    erasure.minimum_level = policy.minimum_level;
    // The setting may have been raised since a predecessor started the task.
    for medium in erasure
        .media
        .iter_mut()
        .filter(|it| it.outcome == Outcome::Erased && it.level < policy.minimum_level)
    {
        *medium = medium.clone().with(Outcome::Failed, "its technique is below the minimum level");
    }
    let storage = Box::pin(storage(context, job, policy.minimum_level)).await;
    if let Some(cause) = complete(context, job, &report, &mut erasure, storage)? {
        read_back::not_verified(context, job, &cause).await?;
    }
    let failures = describe_failures(&erasure.media);
    let skipped = erasure.media.iter().filter(|it| it.outcome == Outcome::Skipped);
    let skipped: Vec<_> = skipped.map(|it| it.device.as_str()).collect();
    if !skipped.is_empty() {
        read_back::note(context, job, format!("skipped {}", skipped.join(", "))).await?;
    }
    observe(context, job, Observation::Erased(job.plan, erasure)).await?;
    if let Some(message) = failures {
        return Err(Failure::new(Reason::EraseIncomplete, message));
    }
    check_arrays(&node, &report)?;
    let erased = report.erased.into_iter().map(|it| ErasedDevice {
        device: it.device,
        serial: it.serial,
        method: it.method,
        erased_bytes: it.erased_bytes,
        verified_bytes: it.verified_bytes,
    });
    Ok(StepResult::ErasedDevices(erased.collect()))
}

/// The drives that a Redfish BMC lists. Some BMCs always answer this request with a server error.
/// Without a minimum level the answer only completes the report, so the step does not wait for it
/// until its deadline, and the erasure of metadata asks only once.
async fn storage(context: &Context, job: &Job, minimum: Option<Level>) -> Result<Storage, Failure> {
    if !node_of(context, job)?.spec.hardware_type().is_some_and(HardwareType::is_redfish) {
        return Ok(Storage::default());
    }
    let read = async {
        let bmc = bmc(context, job)?;
        let listed = if job.step == Step::EraseDevices {
            job.retry(|| bmc.storage()).await?
        } else {
            let failure =
                |error| Failure::new(Reason::Hardware, AttemptError::from(error).into_message());
            bmc.storage().await.map_err(failure)?
        };
        Ok(Storage { volumes: listed.volumes, drives: listed.drives })
    };
    if minimum.is_some() {
        return read.await;
    }
    tokio::time::timeout(STORAGE_TIMEOUT, read).await.map_err(|_| {
        let cause =
            job.last_error().unwrap_or_else(|| "the BMC did not list them in time".to_owned());
        Failure::new(Reason::Hardware, cause)
    })?
}

/// Adds the disks of earlier surveys and of the BMC that the agent has not reported. Returns the
/// cause if the BMC's are unknown.
fn complete(
    context: &Context,
    job: &Job,
    report: &EraseReport,
    erasure: &mut Erasure,
    storage: Result<Storage, Failure>,
) -> Result<Option<String>, Failure> {
    let (absent, policy) = read(context, job, |state, node| {
        // An older agent reports an array in place of its disks.
        let is_surveyed =
            state.remaining_survey(node.id).is_some_and(|it| it.source == Source::Agent);
        let known = if is_surveyed && is_detailed(report) {
            survey::known(state, node)
        } else {
            Vec::new()
        };
        (
            account_for(&known, state.missing_disks(node.id), &erasure.media),
            DiskPolicy::of(&node.spec),
        )
    })?;
    let present = erasure.media.len();
    erasure.media.extend(absent);
    let cause = match storage {
        // Without a list of the agent's, nothing shows which drives it has not seen.
        Ok(_) if erasure.media.is_empty() && !is_detailed(report) => return Ok(None),
        Ok(storage) => {
            erasure.media.extend(unreported(&storage, &policy?, erasure, present));
            return Ok(None);
        }
        Err(failure) => format!("the drives of RAID controllers are unknown: {}", failure.message),
    };
    let mut medium = match erasure.minimum_level {
        Some(_) => Medium::default().with(
            Outcome::Failed,
            format!(
                "{cause}. A minimum level needs that list; let the BMC's account read the storage"
            ),
        ),
        None => Medium::default().with(Outcome::Unknown, &cause),
    };
    medium.device = "RAID controllers".into();
    erasure.media.push(medium);
    Ok(Some(cause))
}

async fn perform(
    context: &Context,
    job: &Job,
    resume: bool,
    task: Task,
) -> Result<(EraseReport, Erasure), Failure> {
    // A playbook comes first. Only the agent can verify an erasure, so it erases in any case.
    super::playbook::clean::run(context, job).await?;
    let report = match agent_task::perform(context, job, resume, task).await? {
        Some(TaskResult::Erase(report)) => report,
        other => return Err(agent_task::unexpected(job, other.as_ref())),
    };
    let mut erasure = Erasure::default();
    erasure.tool.clone_from(&report.tool);
    erasure.media = report.media.iter().cloned().map(medium_from_proto).collect();
    if !is_detailed(&report) {
        let cause = "the agent reports no result for each disk";
        let node = node_of(context, job)?;
        let policy = DiskPolicy::of(&node.spec)?;
        for disk in node.disks() {
            let is_skipped = policy.skips(disk)
                || (!report.devices.is_empty() && !report.devices.contains(&disk.name));
            let mut medium = Medium::of(disk)
                .with(if is_skipped { Outcome::Skipped } else { Outcome::Unknown }, cause);
            medium.verification = "not verified".into();
            erasure.media.push(medium);
        }
        read_back::not_verified(context, job, cause).await?;
    }
    Ok((report, erasure))
}

/// False for ironic-python-agent, and for the agents of earlier releases, which name no tool.
fn is_detailed(report: &EraseReport) -> bool {
    report.tool.starts_with("bessemer-agent")
}

/// The agent creates arrays again after it has erased their disks, unless a reboot came between.
fn check_arrays(node: &Node, report: &EraseReport) -> Result<(), Failure> {
    let expected = node.raid.iter().filter(|array| array.device.starts_with("/dev/md"));
    if !is_detailed(report) || report.arrays.len() >= expected.count() {
        return Ok(());
    }
    let message = "the disks are erased, but a software array was not restored; clean the node \
                   with delete_configuration and create_configuration";
    Err(Failure::new(Reason::RaidFailed, message))
}
