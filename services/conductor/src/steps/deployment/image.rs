//! Steps that prepare and write the image.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bessemer_domain::boot::BootRequest;
use bessemer_domain::deployment::{Deployment, ImageDownloadSource};
use bessemer_domain::order::queries::readiness;
use bessemer_domain::plan::StepResult;
use bessemer_domain::{Reason, disk};
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::write_image_task::Source;
use bessemer_proto::v1::{PackSource, PrepareProgress, Progress, RelayOrder, WriteImageTask};
use bessemer_wire::deployment::{
    partitions_to_proto, resolved_image_from_proto, write_report_from_proto,
};
use bessemer_wire::machine::image_boot_from_proto;
use tokio::sync::watch;
use tokio::time::Instant;

use super::relay::{self, Relay};
use super::{first_boot, python_agent};
use crate::images::PrepareError;
use crate::steps::agent::{agent_task, boot_agent, standby};
use crate::steps::boot::image_request::{image_of, prepare_request, raw_source};
use crate::steps::boot::{boot_check, boot_mode};
use crate::steps::common::context::{Context, deployment_of, node_of, read};
use crate::steps::common::job::{AttemptError, Failure, Job};
use crate::steps::config_drive;
use crate::steps::disk::survey;

/// If the agent writes and receives nothing for this long, the image's location is resolved again.
/// A slow disk may take seconds to flush.
const STALL: Duration = Duration::from_secs(5);

/// How long the agent may keep retrying once no cache can supply the image.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(60);

impl From<PrepareError> for AttemptError {
    fn from(error: PrepareError) -> Self {
        match error {
            PrepareError::Refused { reason, message } => {
                Self::Permanent(Failure { reason, message })
            }
            PrepareError::Transient { .. } | PrepareError::Unreachable { .. } => {
                Self::Transient(error.to_string())
            }
        }
    }
}

pub(crate) async fn prepare(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let deployment = deployment_of(context, job)?;
    let request = prepare_request(context, &*node_of(context, job)?, image_of(&deployment.spec)?)?;
    let note = |progress| note_progress(context, job, progress);
    let prepare = job.retry(async || context.images.prepare(job.trace, &request, &note).await);
    let image = standby::boot_during(context, job, prepare).await?;
    job.retry(async || context.images.check_urls(deployment.id, &image).await).await?;
    let node = node_of(context, job)?;
    let found = resolved_image_from_proto(image.resolved.unwrap_or_default());
    // Another cache may have computed the digest already.
    let known = node.deployment.as_ref().and_then(|it| it.image.clone());
    let resolved = known.filter(|it| found.lacks_digest() && it.id == found.id).unwrap_or(found);
    Box::pin(first_boot::check_image(context, job, &node, image.boot.as_ref())).await?;
    let boot = image.boot.map(image_boot_from_proto);
    readiness::image::check_for(
        &node,
        &read(context, job, disk::queries::destination)?,
        &deployment.spec,
        resolved.raw_size_bytes,
        boot,
    )?;
    Ok(StepResult::Image(resolved))
}

fn note_progress(context: &Context, job: &Job, progress: PrepareProgress) {
    let progress = Progress {
        step: job.step.to_string(),
        done_bytes: progress.done_bytes,
        total_bytes: progress.total_bytes,
        bytes_per_second: progress.bytes_per_second,
        message: progress.phase,
        ..Progress::default()
    };
    context.progress.note(job.node, progress);
}

async fn write_task(
    context: &Context,
    job: &Job,
    deployment: &Deployment,
) -> Result<WriteImageTask, Failure> {
    let source = match deployment.spec.image_download_source {
        ImageDownloadSource::Local => {
            Source::Pack(Box::pin(first_pack_source(context, job, deployment)).await?)
        }
        ImageDownloadSource::Http | ImageDownloadSource::Swift => {
            Source::Raw(raw_source(context, job, &deployment.spec).await?)
        }
    };
    let node = node_of(context, job)?;
    let skip_boot_check = BootRequest::of(&node.spec)?.skips_check;
    let is_relayed = matches!(source, Source::Pack(_)) && relay::is_enabled(context);
    Ok(WriteImageTask {
        check_only: false,
        erases_first: false,
        config_drive_bytes: config_drive::size_bytes(context, &node)?,
        relay: is_relayed.then(RelayOrder::default),
        needs_partition_table: !skip_boot_check && matches!(source, Source::Raw(_)),
        source: Some(source),
        root_device: deployment.spec.root_device.clone().into_iter().collect(),
        partitions: deployment.spec.partitions.as_ref().map(partitions_to_proto),
        disk_policy: None,
        skip_boot_check,
        stage: agent_task::stages(&node),
    })
}

/// Has the agent check the image against the root disk, and write nothing.
pub(crate) async fn check(context: &Context, job: &Job) -> Result<(), Failure> {
    let deployment = deployment_of(context, job)?;
    let task = write_task(context, job, &deployment).await?;
    let erases_first = crate::steps::disk::view::erases(&*node_of(context, job)?);
    let task = WriteImageTask { check_only: true, erases_first, relay: None, ..task };
    let (newest, task) = watch::channel(Task::WriteImage(task));
    tokio::select! {
        biased;
        checked = agent_task::perform_newest(context, job, false, task) => checked.map(drop),
        failure = keep_supplied(context, job, &deployment, &newest) => Err(failure),
    }
}

async fn transfer(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<Option<TaskResult>, Failure> {
    let deployment = deployment_of(context, job)?;
    let (newest, task) =
        watch::channel(Task::WriteImage(write_task(context, job, &deployment).await?));
    let mut relay = Relay::new(context, job, &newest);
    let written = tokio::select! {
        biased;
        written = agent_task::perform_newest(context, job, resume, task) => written?,
        failure = keep_supplied(context, job, &deployment, &newest) => return Err(failure),
        never = Box::pin(relay.coordinate()) => match never {},
    };
    Box::pin(relay.finish()).await?;
    Ok(written)
}

pub(crate) async fn write(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let mut written = Box::pin(transfer(context, job, resume)).await;
    if let Err(failure) = &written
        && Box::pin(python_agent::withdraw_suggestion(context, job, failure)).await?
    {
        written = Box::pin(transfer(context, &job.with_suffix("-again"), false)).await;
    }
    match written.map_err(|it| python_agent::explain(context, job, it))? {
        Some(TaskResult::WriteImage(report)) => {
            python_agent::record_root(context, job).await?;
            survey::warn_of_boot(context, job, &report.boot_warnings).await?;
            let node = node_of(context, job)?;
            if deployment_of(context, job)?.image.is_none()
                && let Some(mode) = boot_check::after_write(&node, &report)?
            {
                boot_mode::set(context, job, node.machine.boot_mode, mode).await?;
            }
            Ok(StepResult::Written(write_report_from_proto(report)))
        }
        other => Err(agent_task::unexpected(job, other.as_ref())),
    }
}

/// Sends a stalled agent the image's current location, because its cache may be gone. Returns if no
/// cache can supply the image and the agent's grace period has passed.
async fn keep_supplied(
    context: &Context,
    job: &Job,
    deployment: &Deployment,
    task: &watch::Sender<Task>,
) -> Failure {
    if deployment.spec.image_download_source != ImageDownloadSource::Local {
        return std::future::pending().await;
    }
    let (mut before, mut hopeless_since) = (None, None);
    loop {
        tokio::time::sleep(STALL).await;
        let now = context.progress.bytes(job.node);
        if now.is_none() || std::mem::replace(&mut before, now) != now {
            hopeless_since = None;
            continue;
        }
        job.is_preparing_again.store(true, Ordering::Relaxed);
        let found = pack_source(context, job, deployment, false).await;
        job.is_preparing_again.store(false, Ordering::Relaxed);
        match found {
            Ok(found) => {
                hopeless_since = None;
                task.send_if_modified(|task| has_moved(task, found));
            }
            Err(AttemptError::Transient(message)) => job.note_retry(message),
            Err(AttemptError::Permanent(failure) | AttemptError::Brief(failure)) => {
                if hopeless_since.get_or_insert_with(Instant::now).elapsed() > UNAVAILABLE_TIMEOUT {
                    return failure;
                }
                job.note_retry(failure.message);
            }
        }
    }
}

/// Updates the task's pack source, and returns whether it has changed.
fn has_moved(task: &mut Task, found: PackSource) -> bool {
    match task {
        Task::WriteImage(WriteImageTask { source: Some(Source::Pack(known)), .. })
            if *known != found =>
        {
            *known = found;
            true
        }
        _ => false,
    }
}

/// [`pack_source`], with the raw digest if the agent may verify the image by it.
async fn first_pack_source(
    context: &Context,
    job: &Job,
    deployment: &Deployment,
) -> Result<PackSource, Failure> {
    let source = job.retry(|| pack_source(context, job, deployment, false)).await?;
    if !source.raw_hash_value.is_empty() {
        return Ok(source);
    }
    let session = boot_agent::connected(context, job, context.settings.limits.silence()).await?;
    // Every Bessemer agent that can stage verifies by the manifest.
    if session.kind.is_own() {
        return Ok(source);
    }
    job.retry(|| pack_source(context, job, deployment, true)).await
}

/// The pack's current location. The request is cheap, and prepares the image again if no cache has
/// it.
async fn pack_source(
    context: &Context,
    job: &Job,
    deployment: &Deployment,
    needs_digest: bool,
) -> Result<PackSource, AttemptError> {
    if deployment.image.is_none() {
        let message = "the plan has no prepared image to write";
        return Err(AttemptError::Permanent(Failure::new(Reason::ImageNotPrepared, message)));
    }
    let mut request =
        prepare_request(context, &*node_of(context, job)?, image_of(&deployment.spec)?)?;
    request.digest_optional &= !needs_digest;
    // Otherwise the node shows the agent's progress.
    let note = |progress| {
        if needs_digest {
            note_progress(context, job, progress);
        }
    };
    let image = context.images.prepare(job.trace, &request, &note).await?;
    let mut urls = context.images.urls_for(deployment.id, &image);
    let found = image.resolved.unwrap_or_default();
    let manifest_digest = hex::decode(&found.id).map_err(|_| {
        let message = format!("image id `{}` is not hexadecimal", found.id);
        AttemptError::Permanent(Failure::new(Reason::ImageCacheProtocol, message))
    })?;
    // Spread the nodes over the caches.
    let share = job.node.as_uuid().as_u128() % urls.len().max(1) as u128;
    urls.rotate_left(share as usize);
    Ok(PackSource {
        urls,
        manifest_digest,
        raw_size_bytes: found.raw_size_bytes,
        raw_hash_algo: found.raw_hash_algo,
        raw_hash_value: found.raw_hash_value,
    })
}
