//! Has the BMC write an image exactly once.
//!
//! | checkpoint | recorded | a successor |
//! |---|---|---|
//! | `traces_N` | before the request | looks for a task that is newer, and sends the image only without one |
//! | `task_N` | when the BMC has accepted it | follows that task |
//! | `image_N` | when the image is written | goes on to its activation |

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bessemer_domain::firmware::FirmwareImage;
use bessemer_hardware::{Activation, FirmwareFile, Traces, Update, Written};
use bessemer_image::permit::masked;
use futures::{StreamExt, TryStreamExt};
use strum::VariantArray;
use tokio::time::{Instant, sleep};

use super::target::Target;
use crate::bmc::gate::Bmc;
use crate::steps::common::checkpoint;
use crate::steps::common::context::Context;
use crate::steps::common::job::{AttemptError, Failure, Job};
use crate::steps::deployment::cached_file;
use crate::steps::restart::{check_idle, wait_until_idle};

/// How long after a takeover a BMC may still be busy with the previous conductor's request.
const BUSY_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The time that a BMC gets to list the new version, if it shows nothing else of an update.
const UNOBSERVED_TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Whether the step has begun to send this image.
pub(super) fn has_begun(context: &Context, job: &Job, target: &Target<'_>) -> bool {
    checkpoint::find(context, job, &format!("traces_{}", target.index)).is_some()
}

/// Has a cache fetch an image, and verify its checksum if it has one.
pub(super) async fn fetch(
    context: &Context,
    job: &Job,
    image: &FirmwareImage,
) -> Result<(), Failure> {
    let checksum = image.checksum.as_deref().unwrap_or_default();
    job.retry(|| cached_file::open(context, job, &image.url, checksum)).await.map(drop)
}

/// Returns when the image is written, or waits for a restart.
pub(super) async fn write(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    target: &Target<'_>,
) -> Result<Written, Failure> {
    let name = |prefix: &str| format!("{prefix}_{}", target.index);
    let follow = async {
        let written = send_and_follow(context, job, bmc, target).await?;
        if written.is_confirmed {
            checkpoint::mark(context, job, &name("confirmed")).await?;
        }
        if let Some(demand) = written.demand {
            checkpoint::record(context, job, &name("demand"), vec![demand.into_str().into()])
                .await?;
        }
        if written.is_unobserved {
            await_version(job, bmc, target, UNOBSERVED_TIMEOUT).await?;
        }
        tracing::info!(node.id = %job.node, image = masked(&target.image.to_string()), "firmware sent");
        sleep(Duration::from_secs(target.image.wait.into())).await;
        wait_until_idle(job, bmc).await?;
        Ok(written.staged)
    };
    let staged = checkpoint::staged(context, job, &name("image"), follow).await?.pop();
    let demand = checkpoint::find(context, job, &name("demand")).unwrap_or_default();
    Ok(Written {
        staged,
        is_confirmed: checkpoint::find(context, job, &name("confirmed")).is_some(),
        is_unobserved: false,
        demand: Activation::VARIANTS
            .iter()
            .copied()
            .find(|it| demand.iter().any(|name| name == it.into_str())),
    })
}

/// Returns whether the BMC lists the new version within `timeout`.
pub(super) async fn await_version(
    job: &Job,
    bmc: &Bmc<'_>,
    target: &Target<'_>,
    timeout: Duration,
) -> Result<bool, Failure> {
    let deadline = Instant::now() + timeout;
    loop {
        let is_listed = target.is_listed(&job.retry(|| bmc.firmware()).await?);
        if is_listed || Instant::now() >= deadline {
            return Ok(is_listed);
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn send_and_follow(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    target: &Target<'_>,
) -> Result<Written, Failure> {
    let has_begun = has_begun(context, job, target);
    let read = async {
        wait_until_idle(job, bmc).await?;
        let Traces { state, tasks } = job.retry(|| bmc.update_traces()).await?;
        Ok([vec![state], tasks].concat())
    };
    let values =
        checkpoint::remember(context, job, &format!("traces_{}", target.index), read).await?;
    let mut values = values.into_iter();
    let traces = Traces { state: values.next().unwrap_or_default(), tasks: values.collect() };

    let busy_until = Instant::now() + if has_begun { BUSY_TIMEOUT } else { Duration::ZERO };
    let may_be_sent = AtomicBool::new(has_begun);
    let attempt = async || {
        if may_be_sent.swap(true, Ordering::Relaxed) {
            if let Some(Update::Started(task)) = bmc.find_update(&traces).await? {
                return Ok(task);
            }
            check_idle(bmc).await?;
            if target.is_listed(&bmc.firmware().await?) {
                return Ok(None);
            }
        }
        match send(context, job, bmc, target.image).await {
            // A busy BMC may return an error that looks permanent.
            Err(AttemptError::Permanent(failure)) if Instant::now() < busy_until => {
                Err(AttemptError::Transient(failure.message))
            }
            result => result,
        }
    };
    let sent = async { Ok(Vec::from_iter(job.retry(attempt).await?)) };
    let task = checkpoint::remember(context, job, &format!("task_{}", target.index), sent).await?;
    job.retry(|| bmc.follow_update(task.first().map(String::as_str), &traces)).await
}

/// Returns the path of the BMC's task, if it names one.
async fn send(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    image: &FirmwareImage,
) -> Result<Option<String>, AttemptError> {
    let FirmwareImage { component, url, checksum, .. } = image;
    let mut update = bmc.update_firmware(component, url).await?;
    loop {
        let form = match update {
            Update::Started(task) => return Ok(task),
            Update::NeedsUpload(form) => form,
        };
        let checksum = checksum.as_deref().unwrap_or_default();
        let (size_bytes, response) = cached_file::open(context, job, url, checksum).await?;
        let path = url.split(['?', '#']).next().unwrap_or_default();
        let file = FirmwareFile {
            name: path.rsplit('/').next().unwrap_or_default().to_owned(),
            size_bytes,
            content: response.bytes_stream().map_ok(Vec::from).map_err(io::Error::other).boxed(),
        };
        update = bmc.upload_firmware(component, form, file).await?;
    }
}
