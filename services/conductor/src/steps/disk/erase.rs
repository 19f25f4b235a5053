//! The erase steps: the agent erases, and the conductor judges and records its report.

use bessemer_domain::Reason;
use bessemer_domain::disk::erasure::{Erasure, Level, Medium, Outcome, describe_failures};
use bessemer_domain::disk::survey::{KnownDisks, ListedMedium, Shortfall, Source, account};
use bessemer_domain::disk::{self, DiskPolicy};
use bessemer_domain::model::Topic;
use bessemer_domain::node::Node;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::{ErasedDevice, Plan, Step, StepResult};
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::{EraseDevicesMetadataTask, EraseDevicesTask, EraseReport};
use bessemer_wire::erasure::medium_from_proto;

use super::{survey, view};
use crate::agent::sessions::AgentKind;
use crate::bmc::storage::media_of;
use crate::steps::agent::{agent_task, boot_agent};
use crate::steps::common::context::{Context, bmc, node_of, observe, read};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{bmc_media, read_back};

pub(crate) async fn metadata(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let task = EraseDevicesMetadataTask { disk_policy: None, reports_failures: true };
    let (report, erasure) =
        Box::pin(perform(context, job, resume, Task::EraseDevicesMetadata(task))).await?;
    // The agent's own failures are errors of a read or a write.
    let has_failed = describe_failures(&erasure.media).is_some();
    let reason = if has_failed { Reason::DiskIo } else { Reason::EraseIncomplete };
    Box::pin(conclude(context, job, erasure, reason)).await?;
    Ok(StepResult::Erased(report.devices))
}

pub(crate) async fn devices(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let node = node_of(context, job)?;
    let policy = context.cluster.replica.look(|state| state.erase_policy(&node))?;
    let task = EraseDevicesTask {
        disk_policy: None,
        minimum_level: policy.minimum_level.map_or("", |it| it.into_str()).to_owned(),
        skip_read_only: policy.skip_read_only,
        ignored_controllers: policy.ignored_controllers,
        clears_tpm: read(context, job, bessemer_domain::State::erasure_changes_tenant)?,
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
    let is_detailed = erasure.is_detailed();
    Box::pin(conclude(context, job, erasure, Reason::EraseIncomplete)).await?;
    if is_detailed {
        check_arrays(&node, &report)?;
    }
    if !report.tpm.is_empty() {
        read_back::note(context, job, report.tpm).await?;
    }
    let erased = report.erased.into_iter().map(|it| ErasedDevice {
        device: it.device,
        serial: it.serial,
        method: it.method,
        erased_bytes: it.erased_bytes,
        verified_bytes: it.verified_bytes,
    });
    Ok(StepResult::ErasedDevices(erased.collect()))
}

/// Completes and records the report. A medium that has failed fails the step for this `reason`. A
/// missing one fails the plan's last erasure, so that the others are erased first.
async fn conclude(
    context: &Context,
    job: &Job,
    mut erasure: Erasure,
    reason: Reason,
) -> Result<(), Failure> {
    let node = node_of(context, job)?;
    let session = boot_agent::connected(context, job, context.settings.limits.silence()).await?;
    let mut policy = read(context, job, |state, node| state.disk_policy(node))??;
    let mut known = read(context, job, disk::queries::known)?;
    let is_stale = read(context, job, |state, node| state.survey(node.id).is_none())?;
    // A disk may have come back since the boot.
    if session.kind.is_own() && (is_stale || !known.missing.is_empty()) {
        let (later, _) = view::refresh(context, job, &session, None).await?;
        if is_stale || later.missing.len() < known.missing.len() {
            known = later;
        }
    }
    let unknown = add_listing(context, job, &mut known, erasure.minimum_level).await?;
    // Other agents report no disks in a cleaning, and nothing shows which ones they have missed.
    let is_current = session.kind != AgentKind::Python
        && (session.kind.is_own()
            || (!known.survey.is_outdated && !node.disks().is_empty())
            || !is_stale);
    let mut shortfall = Shortfall::default();
    if is_current {
        if known.survey.present().is_empty()
            && !super::disks::may_be_diskless(context, &node, &session)
        {
            policy.expected_disks.get_or_insert(1);
        }
        shortfall = view::shortfall(context, &node, &known, &policy);
    } else {
        known.survey.source = Source::PythonAgent;
        known.survey.listed.retain(|_| !erasure.media.is_empty());
    }
    let account = account(&known, &shortfall, &policy, &erasure);
    erasure.media.extend(account.present.into_iter().chain(unknown));
    let failures = describe_failures(&erasure.media);
    erasure.media.extend(account.absent);
    let skipped = erasure.media.iter().filter(|it| it.outcome == Outcome::Skipped);
    let skipped: Vec<_> = skipped.map(|it| it.device.as_str()).collect();
    if job.step == Step::EraseDevices && !skipped.is_empty() {
        read_back::note(context, job, format!("skipped {}", skipped.join(", "))).await?;
    }
    observe(context, job, Observation::Erased(job.plan, erasure)).await?;
    survey::warn(context, job, Topic::UnerasedDisks, account.warning).await?;
    let is_last = node.plan.as_ref().and_then(Plan::last_erasure) == Some(job.index);
    match (failures, account.failure) {
        (Some(message), _) => Err(Failure::new(reason, message)),
        (None, Some(problem)) if is_last => Err(problem.into()),
        (None, _) => Ok(()),
    }
}

/// Asks the BMC again if the survey lacks its list. Returns the report's entry if that fails.
async fn add_listing(
    context: &Context,
    job: &Job,
    known: &mut KnownDisks,
    minimum: Option<Level>,
) -> Result<Option<Medium>, Failure> {
    let is_listed = !known.survey.listed.is_empty() && known.survey.source != Source::PythonAgent;
    if is_listed || !bmc_media::has_listing(&*node_of(context, job)?) {
        return Ok(None);
    }
    let cause = match Box::pin(listing(context, job, minimum)).await {
        Ok(listed) => {
            known.survey.listed = listed;
            return Ok(None);
        }
        Err(failure) => format!("the drives of RAID controllers are unknown: {}", failure.message),
    };
    if job.step == Step::EraseDevices {
        read_back::not_verified(context, job, &cause).await?;
    }
    let remedy = "A minimum level needs that list; let the BMC's account read the storage";
    let mut medium = match minimum {
        Some(_) => Medium::default().with(Outcome::Failed, format!("{cause}. {remedy}")),
        None => Medium::default().with(Outcome::Unknown, cause),
    };
    medium.device = "RAID controllers".into();
    Ok(Some(medium))
}

/// Without a minimum level the step does not wait for the list until its deadline, and the erasure
/// of metadata asks only once.
async fn listing(
    context: &Context,
    job: &Job,
    minimum: Option<Level>,
) -> Result<Vec<ListedMedium>, Failure> {
    if job.step != Step::EraseDevices {
        return bmc_media::try_listing(context, job).await;
    }
    let bmc = bmc(context, job)?;
    let read = async { Ok(media_of(&job.retry(|| bmc.storage()).await?)) };
    if minimum.is_some() {
        return read.await;
    }
    tokio::time::timeout(bmc_media::LISTING_TIMEOUT, read).await.map_err(|_| {
        let cause =
            job.last_error().unwrap_or_else(|| "the BMC did not list them in time".to_owned());
        Failure::new(Reason::Hardware, cause)
    })?
}

async fn perform(
    context: &Context,
    job: &Job,
    resume: bool,
    task: Task,
) -> Result<(EraseReport, Erasure), Failure> {
    // A playbook comes first. Only the agent can verify an erasure, so it erases in any case.
    crate::steps::playbook::clean::run(context, job).await?;
    let report = match agent_task::perform(context, job, resume, task).await? {
        Some(TaskResult::Erase(report)) => report,
        other => return Err(agent_task::unexpected(job, other.as_ref())),
    };
    let mut erasure = Erasure::default();
    erasure.tool.clone_from(&report.tool);
    erasure.media = report.media.iter().cloned().map(medium_from_proto).collect();
    if !erasure.is_detailed() {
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

/// The agent creates arrays again after it has erased their disks, unless a reboot came between.
fn check_arrays(node: &Node, report: &EraseReport) -> Result<(), Failure> {
    let expected = node.raid.iter().filter(|array| array.device.starts_with("/dev/md"));
    if report.arrays.len() >= expected.count() {
        return Ok(());
    }
    let message = "the disks are erased, but a software array was not restored; clean the node \
                   with delete_configuration and create_configuration";
    Err(Failure::new(Reason::RaidFailed, message))
}
