//! The step `firmware.update`.

use std::io;
use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::node::FirmwareImage;
use bessemer_hardware::{FirmwareFile, StagedTask, Update};
use bessemer_image::permit::masked;
use bessemer_runtime::chain;
use futures::{StreamExt, TryStreamExt};
use tokio::time::{Instant, sleep};

use super::checkpoint::{self, RESTART};
use super::context::{Context, bmc, node_of};
use super::job::{Failure, Job, Trouble};
use super::restart;
use crate::bmc::gate::Bmc;
use crate::http::boot_media;

/// How long after a takeover a BMC may still be busy with the previous conductor's update.
const BUSY_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Installs the images in order, then restarts the machine once.
pub(super) async fn run(
    context: &Context,
    job: &Job,
    images: &[FirmwareImage],
    resume: bool,
) -> Result<(), Failure> {
    let bmc = bmc(context, job)?;
    let may_have_reset = bmc.stays_on() && checkpoint::find(context, job, RESTART).is_none();
    if resume && (may_have_reset || !checkpoint::is_tracked(context, job)) {
        wait_until_safe(context, job, &bmc).await?;
    }
    let busy_until = Instant::now() + if resume { BUSY_TIMEOUT } else { Duration::ZERO };
    let mut staged = Vec::new();
    for (index, image) in images.iter().enumerate() {
        let attempt = async || match install(context, job, &bmc, image).await {
            // A busy BMC may refuse in words that sound final.
            Err(Trouble::Final(failure)) if Instant::now() < busy_until => {
                Err(Trouble::Passing(failure.message))
            }
            result => result,
        };
        let name = format!("image_{index}");
        staged.extend(checkpoint::staged(context, job, &name, job.persist(attempt)).await?);
        tracing::info!(node.id = %job.node, image = masked(&image.to_string()), "firmware updated");
        sleep(Duration::from_secs(image.wait.into())).await;
    }
    restart::and_wait(context, job, &staged).await
}

/// Returns when firmware that the previous conductor restarted the machine for is done. Only an agent can show that.
async fn wait_until_safe(context: &Context, job: &Job, bmc: &Bmc<'_>) -> Result<(), Failure> {
    if !job.persist(async || bmc.is_on().await).await? {
        return Ok(());
    }
    if !node_of(context, job)?.expects_agent() {
        let message = "the update was interrupted, and the machine may be writing its firmware: check it, then update again";
        return Err(Failure::new(Reason::FirmwareUpdateInterrupted, message));
    }
    context.agents.connected(job.node).await;
    Ok(())
}

async fn install(
    context: &Context,
    job: &Job,
    bmc: &Bmc<'_>,
    image: &FirmwareImage,
) -> Result<Option<StagedTask>, Trouble> {
    match bmc.update_firmware(&image.component, &image.url).await? {
        Update::Done => Ok(None),
        Update::Staged(task) => Ok(Some(task)),
        Update::NeedsUpload => Ok(bmc
            .upload_firmware(&image.component, from_cache(context, job, &image.url).await?)
            .await?),
    }
}

/// The image, streamed from an image cache. The cache fetches it once per site, by its own rules for sources.
async fn from_cache(context: &Context, job: &Job, url: &str) -> Result<FirmwareFile, Trouble> {
    let file = boot_media::prepare(&*context.images, job.plan, url).await?;
    let mut last = "no image cache serves it".to_owned();
    let client = boot_media::client(&context.settings.transport)
        .map_err(|error| Trouble::Passing(chain(&error)))?;
    for cached in context.images.urls_for(job.plan, &file) {
        match async { client.get(format!("{cached}/raw")).send().await?.error_for_status() }.await {
            Ok(response) => {
                let path = url.split(['?', '#']).next().unwrap_or_default();
                return Ok(FirmwareFile {
                    name: path.rsplit('/').next().unwrap_or_default().to_owned(),
                    size_bytes: boot_media::size_of(&file),
                    content: response
                        .bytes_stream()
                        .map_ok(Vec::from)
                        .map_err(io::Error::other)
                        .boxed(),
                });
            }
            Err(error) => last = chain(&error),
        }
    }
    Err(Trouble::Passing(format!("cannot read the firmware image: {last}")))
}
