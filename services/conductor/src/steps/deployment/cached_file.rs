//! Reads a file through an image cache, which applies the site's rules for sources.

use bessemer_domain::plan::Step;
use bessemer_runtime::chain;
use bessemer_wire::source_access;
use reqwest::Response;

use crate::http::boot_media;
use crate::images;
use crate::steps::common::context::{Context, node_of};
use crate::steps::common::job::{AttemptError, Job};

/// The size and content of a file. The cache verifies `checksum`, unless that is empty.
pub(crate) async fn open(
    context: &Context,
    job: &Job,
    url: &str,
    checksum: &str,
) -> Result<(u64, Response), AttemptError> {
    let node = node_of(context, job)?;
    let access = context.cluster.replica.look(|state| {
        let is_firmware = matches!(job.step, Step::Firmware(_));
        let project = if is_firmware {
            state.project_of_firmware(&node)
        } else {
            state.project_of_sources(&node)
        };
        source_access::of_project(state.site(), project)
    });
    let file = boot_media::prepare(&*context.images, job.trace, url, checksum, access).await?;
    read(context, job, &file, url).await
}

/// The size and content of a file that a cache has prepared from `url`.
pub(crate) async fn read(
    context: &Context,
    job: &Job,
    file: &bessemer_proto::v1::Image,
    url: &str,
) -> Result<(u64, Response), AttemptError> {
    let client = images::http::client(&context.settings.transport)
        .map_err(|error| AttemptError::Transient(chain(&error)))?;
    let mut last = "no image cache serves it".to_owned();
    for cached in context.images.urls_for(job.plan, file) {
        match async { client.get(format!("{cached}/raw")).send().await?.error_for_status() }.await {
            Ok(response) => return Ok((boot_media::size_of(file), response)),
            Err(error) => last = chain(&error),
        }
    }
    Err(AttemptError::Transient(format!("cannot read {url}: {last}")))
}
