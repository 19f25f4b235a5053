//! The step `firmware.update`.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::model::node::{
    FirmwareExpectation, FirmwareImage, FirmwareStep, RequestedStep,
};
use bessemer_domain::model::observation::{NOT_VERIFIED, updated_note};
use bessemer_hardware::{Firmware, FirmwareFile, StagedTask, Update};
use bessemer_image::permit::masked;

use futures::{StreamExt, TryStreamExt};
use tokio::time::{Instant, sleep};

use super::checkpoint::{self, RESTART};
use super::context::{Context, bmc, node_of};
use super::job::{AttemptError, Failure, Job};
use super::restart::{check_idle, wait_until_idle};
use super::{cached_file, read_back, restart};
use crate::bmc::gate::Bmc;

/// How long after a takeover a BMC may still be busy with the previous conductor's update.
const BUSY_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// An image, and the version that its component had before the step. Empty if it reports none.
struct Target<'a> {
    index: usize,
    image: &'a FirmwareImage,
    expected: FirmwareExpectation,
    before: String,
}

/// Installs the images in order, restarts the machine once, and compares the versions.
pub(super) async fn run(
    context: &Context,
    job: &Job,
    step: &RequestedStep,
    images: &[FirmwareImage],
    resume: bool,
) -> Result<(), Failure> {
    let bmc = bmc(context, job)?;
    let may_have_reset = bmc.stays_on() && checkpoint::find(context, job, RESTART).is_none();
    if resume && (may_have_reset || !checkpoint::is_tracked(context, job)) {
        wait_until_safe(context, job, &bmc).await?;
    }
    wait_until_idle(job, &bmc).await?;
    let inventory =
        checkpoint::remember(context, job, "inventory", job.retry(|| versions(&bmc))).await?;
    let targets = targets(context, job, &bmc, step, images).await?;
    if targets.is_empty() {
        return Ok(());
    }
    let busy_until = Instant::now() + if resume { BUSY_TIMEOUT } else { Duration::ZERO };
    let mut staged = Vec::new();
    for target in &targets {
        let may_be_sent = AtomicBool::new(resume);
        let attempt = async || match install(context, job, &bmc, target, &may_be_sent).await {
            // A busy BMC may return an error that looks permanent.
            Err(AttemptError::Permanent(failure)) if Instant::now() < busy_until => {
                Err(AttemptError::Transient(failure.message))
            }
            result => result,
        };
        let name = format!("image_{}", target.index);
        let send = async {
            let task = job.retry(attempt).await?;
            if bmc.take_task_success() && task.is_none() {
                checkpoint::mark(context, job, &confirmation(target)).await?;
            }
            Ok(task)
        };
        let tasks = checkpoint::staged(context, job, &name, send).await?;
        staged.extend(tasks.into_iter().map(|task| (target, task)));
        tracing::info!(node.id = %job.node, image = masked(&target.image.to_string()), "firmware sent");
        sleep(Duration::from_secs(target.image.wait.into())).await;
        wait_until_idle(job, &bmc).await?;
    }
    let (owners, tasks): (Vec<_>, Vec<_>) = staged.into_iter().unzip();
    let successes = restart::and_wait(context, job, &tasks).await?;
    let succeeded = owners.into_iter().zip(successes).filter(|it| it.1);
    let succeeded: Vec<_> = succeeded.map(|(target, _)| target.index).collect();
    wait_until_idle(job, &bmc).await?;
    for target in &targets {
        if last_image(images, target.image) == target.index {
            let is_confirmed = succeeded.contains(&target.index)
                || checkpoint::find(context, job, &confirmation(target)).is_some();
            verify(context, job, &bmc, target, &inventory, targets.len() == 1, is_confirmed)
                .await?;
        }
    }
    // Two names can mean one component, so an image may have changed one that was skipped.
    for (index, (image, expected)) in
        images.iter().zip(FirmwareExpectation::all_in(step)).enumerate()
    {
        if last_image(images, image) == index && targets.iter().all(|it| it.index != index) {
            let name = &image.component;
            read_back::until_applied(context, job, || async {
                let now = bmc.firmware_version(name).await?.unwrap_or_default();
                Ok((!expected.is_met_by(&now)).then(|| format!("{name} now has version `{now}`")))
            })
            .await?;
        }
    }
    Ok(())
}

/// The checkpoint for an image whose task the BMC reports as successful.
fn confirmation(target: &Target<'_>) -> String {
    format!("confirmed_{}", target.index)
}

/// The name and version of each running component.
async fn versions(bmc: &Bmc<'_>) -> Result<Vec<String>, AttemptError> {
    Ok(bmc
        .firmware()
        .await?
        .running()
        .map(|(name, version)| format!("{name}: {version}"))
        .collect())
}

/// The position of the last image for the same component. Earlier ones are intermediate versions.
fn last_image(images: &[FirmwareImage], image: &FirmwareImage) -> usize {
    images
        .iter()
        .rposition(|it| it.component.eq_ignore_ascii_case(&image.component))
        .unwrap_or_default()
}

/// The images whose components do not have their expected version.
async fn targets<'a>(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    step: &RequestedStep,
    images: &'a [FirmwareImage],
) -> Result<Vec<Target<'a>>, Failure> {
    let read = async {
        let mut all = Vec::new();
        for image in images {
            all.push(
                job.retry(|| bmc.firmware_version(&image.component)).await?.unwrap_or_default(),
            );
        }
        Ok(all)
    };
    let before = checkpoint::remember(context, job, "versions", read).await?;
    let expected = FirmwareExpectation::all_in(step);
    let mut targets = Vec::new();
    for (index, (image, before)) in images.iter().zip(before).enumerate() {
        let name = &image.component;
        if before.is_empty() && expected[index].version.is_some() {
            let message = format!(
                "the BMC reports no version for `{name}`; use a name that `bessemer node firmware` \
                 lists, or omit `version`"
            );
            return Err(Failure::new(Reason::StepArguments, message));
        }
        if (index..images.len()).any(|it| {
            images[it].component.eq_ignore_ascii_case(name) && expected[it].is_met_by(&before)
        }) {
            read_back::note(context, job, format!("{name} skipped: it has version {before}"))
                .await?;
        } else {
            targets.push(Target { index, image, expected: expected[index].clone(), before });
        }
    }
    Ok(targets)
}

/// `inventory` is the result of [`versions`] before the update.
async fn verify(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    target: &Target<'_>,
    inventory: &[String],
    is_only_image: bool,
    is_confirmed: bool,
) -> Result<(), Failure> {
    let Target { image, expected, before, .. } = target;
    let name = image.component.as_str();
    // With these names the BMC chooses the component by the image.
    let is_generic = ["bios", "bmc"].contains(&name);
    let may_be_any =
        is_only_image && expected.version.is_none() && (is_generic || before.is_empty());
    let read = || async {
        let now = bmc.firmware_version(name).await?.unwrap_or_default();
        if expected.is_met_by(&now)
            || (expected.version.is_none() && !now.is_empty() && now != *before)
        {
            return Ok::<_, AttemptError>(Ok(updated_note(name, &now)));
        }
        if may_be_any && let Some(changed) = changed(inventory, &bmc.firmware().await?) {
            return Ok(Ok(format!(
                "{NOT_VERIFIED}{name} shows no new version; changed: {changed}"
            )));
        }
        Ok(Err(match &expected.version {
            Some(version) => format!("{name} has version `{now}`, not `{version}`"),
            None => format!(
                "{name} still has version `{now}`; if the image has that version, give `version` \
                 to skip it"
            ),
        }))
    };
    let is_readable = !before.is_empty() || (is_generic && may_be_any && !inventory.is_empty());
    let cause = if !is_readable {
        "the BMC reports no version for it"
    } else if restarts_bmc_later(context, job)? && name.to_ascii_lowercase().contains("bmc") {
        "its version is unchanged before the restart of the BMC"
    } else {
        let applied = read_back::until_applied(context, job, || async { Ok(read().await?.err()) });
        // The image may be the installed one. Metal3 cannot give a version, and repeats a failure.
        let may_be_same = expected.version.is_none() && is_confirmed;
        match applied.await {
            Err(failure) if may_be_same && failure.reason == Reason::NotApplied.as_str() => {
                "version unchanged, although the BMC reports success"
            }
            applied => applied.map(|()| "the BMC no longer shows the new version")?,
        }
    };
    match job.retry(read).await? {
        Ok(note) => read_back::note(context, job, note).await,
        Err(_) => read_back::not_verified(context, job, &format!("{name}: {cause}")).await,
    }
}

/// A component that had another version. Some are only listed while the machine is on.
fn changed(inventory: &[String], now: &Firmware) -> Option<String> {
    let known = now
        .running()
        .filter(|it| inventory.iter().any(|old| old.starts_with(&format!("{}: ", it.0))));
    known.map(|(name, version)| format!("{name}: {version}")).find(|it| !inventory.contains(it))
}

fn restarts_bmc_later(context: &Context, job: &Job) -> Result<bool, Failure> {
    let node = node_of(context, job)?;
    let later = node.plan.iter().flat_map(|plan| &plan.steps).skip(job.index + 1);
    let mut steps = later.filter_map(|it| FirmwareStep::read(it.step.asked()?).ok()?);
    Ok(steps.any(|step| matches!(step, FirmwareStep::ResetBmc { restart: true, .. })))
}

/// Returns when firmware that the previous conductor restarted the machine for is done. Only an
/// agent can show that.
async fn wait_until_safe(context: &Context, job: &Job, bmc: &Bmc<'_>) -> Result<(), Failure> {
    if !job.retry(async || bmc.is_on().await).await? {
        return Ok(());
    }
    if !node_of(context, job)?.expects_agent() {
        let message = "the update was interrupted, and the machine may be writing its firmware: check it, then update again";
        return Err(Failure::new(Reason::FirmwareUpdateInterrupted, message));
    }
    context.agents.connected(job.node).await;
    Ok(())
}

/// `may_be_sent` tells whether an earlier attempt, or a predecessor, may have sent the image.
async fn install(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    target: &Target<'_>,
    may_be_sent: &AtomicBool,
) -> Result<Option<StagedTask>, AttemptError> {
    let FirmwareImage { component, url, .. } = target.image;
    let checksum = target.expected.checksum.as_deref().unwrap_or_default();
    if !checksum.is_empty() {
        cached_file::open(context, job, url, checksum).await?;
    }
    // An attempt whose response was lost may have started the update.
    check_idle(bmc).await?;
    if may_be_sent.swap(true, Ordering::Relaxed)
        && target.expected.version.is_some()
        && bmc.firmware_version(component).await?.is_some_and(|it| target.expected.is_met_by(&it))
    {
        return Ok(None);
    }
    match bmc.update_firmware(component, url).await? {
        Update::Done => Ok(None),
        Update::Staged(task) => Ok(Some(task)),
        Update::NeedsUpload => {
            let (size_bytes, response) = cached_file::open(context, job, url, checksum).await?;
            let path = url.split(['?', '#']).next().unwrap_or_default();
            let file = FirmwareFile {
                name: path.rsplit('/').next().unwrap_or_default().to_owned(),
                size_bytes,
                content: response
                    .bytes_stream()
                    .map_ok(Vec::from)
                    .map_err(io::Error::other)
                    .boxed(),
            };
            Ok(bmc.upload_firmware(component, file).await?)
        }
    }
}
