//! Deploy interface `bootc`: resolves the container's digest once, and has the agent install it.

use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::deployment::Deployment;
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::order::queries::readiness::image::architecture;
use bessemer_domain::plan::StepResult;
use bessemer_image::oci::{MAX_DOCUMENT_BYTES, NOT_BOOTABLE, go_name, is_bootable};
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::{
    BootcInstallTask, ContainerBlob, GetContainerManifestRequest, Image, ImageSpec,
    PinContainerRequest, PrepareImageRequest, Progress,
};
use bessemer_wire::container::{
    options_to_proto, pinned_from_proto, pinned_to_proto, report_from_proto,
};

use super::cached_file;
use crate::steps::agent::{agent_task, boot_agent};
use crate::steps::boot::image_request::{image_of, pull_secret, source_access};
use crate::steps::common::context::{Context, deployment_of, node_of};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::read_back;
use crate::steps::disk::survey;

const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Resolves the deployment's tag to a digest. A conductor that takes over before that is recorded
/// resolves it again.
pub(crate) async fn pin(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let deployment = deployment_of(context, job)?;
    let image = image_of(&deployment.spec)?;
    let node = node_of(context, job)?;
    let request = PinContainerRequest {
        source: image.source.clone(),
        pull_secret: pull_secret(context, &node, image)?,
        access: source_access(context, &node),
    };
    let container = match deployment.container {
        Some(container) => container,
        None => pinned_from_proto(
            job.retry(async || context.images.pin_container(&request).await).await?,
        ),
    };
    // The next step stops the running system, so find out now whether the registry has an image
    // for this machine.
    let resolve = async |architecture: &str| {
        let request = GetContainerManifestRequest {
            source: format!("oci://{}", container.reference),
            pull_secret: request.pull_secret.clone(),
            architecture: architecture.to_owned(),
            access: request.access.clone(),
        };
        Box::pin(check_image(context, job, &request)).await
    };
    let known = node.image_architecture();
    if !known.is_empty() {
        resolve(known).await?;
    } else if let Err(failure) = resolve("x86_64").await {
        resolve("aarch64").await.map_err(|_| failure)?;
    }
    Ok(StepResult::Pinned(container))
}

/// Checks that the container has a bootable image for the request's architecture. Without an index,
/// only the image's configuration names that.
async fn check_image(
    context: &Context,
    job: &Job,
    request: &GetContainerManifestRequest,
) -> Result<(), Failure> {
    let container = job.retry(async || context.images.container_manifest(request).await).await?;
    let Some(blob) = container.blobs.into_iter().next() else { return Ok(()) };
    let file = cache_blob(context, job, request, blob).await?;
    let read = async {
        let (size, response) =
            cached_file::read(context, job, &file, &request.source).await.ok()?;
        if size > MAX_DOCUMENT_BYTES as u64 {
            return None;
        }
        response.bytes().await.ok()
    };
    // The caches' URLs may be reachable only from the machines' network.
    let Ok(Some(content)) = tokio::time::timeout(READ_TIMEOUT, read).await else {
        let cause = "the conductor cannot read the container's configuration from an image cache";
        return read_back::not_verified(context, job, cause).await;
    };
    let configuration: serde_json::Value = serde_json::from_slice(&content).unwrap_or_default();
    let wanted = &request.architecture;
    match configuration["architecture"].as_str().filter(|it| !it.is_empty()) {
        Some(own) if go_name(own) != go_name(wanted) => Err(Failure::new(
            Reason::ImageSourceRefused,
            format!("the container is for {own:.20}, and the node is {wanted}"),
        )),
        _ if configuration.is_object() && !is_bootable(&configuration) => Err(Failure::new(
            Reason::ContainerNotBootable,
            format!("the container cannot install itself: {NOT_BOOTABLE}"),
        )),
        _ => Ok(()),
    }
}

/// Has the image caches fetch the container's blobs, and the agent install it from there.
pub(crate) async fn install(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let task = Task::BootcInstall(Box::pin(install_task(context, job)).await?);
    match agent_task::perform(context, job, resume, task).await? {
        Some(TaskResult::BootcInstall(report)) => {
            survey::warn_of_boot(context, job, &report.boot_warnings).await?;
            Ok(StepResult::Installed(report_from_proto(report)))
        }
        other => Err(agent_task::unexpected(job, other.as_ref())),
    }
}

/// Has the agent check the container against the machine, and write nothing.
pub(crate) async fn check(context: &Context, job: &Job) -> Result<(), Failure> {
    let task = BootcInstallTask { check_only: true, ..Box::pin(install_task(context, job)).await? };
    agent_task::perform(context, job, false, Task::BootcInstall(task)).await.map(drop)
}

async fn install_task(context: &Context, job: &Job) -> Result<BootcInstallTask, Failure> {
    let (node, deployment) = (node_of(context, job)?, deployment_of(context, job)?);
    let Deployment { id, spec, container, .. } = deployment;
    let container = container.ok_or_else(|| {
        Failure::new(
            Reason::ContainerNotPinned,
            "the container reference was not resolved to a digest",
        )
    })?;
    let pull_secret = pull_secret(context, &node, image_of(&spec)?)?;
    let mut task = BootcInstallTask {
        container: Some(pinned_to_proto(&container)),
        options: spec.effective_bootc().as_ref().map(options_to_proto),
        upgrade_reference: upgrade_reference(&image_of(&spec)?.source).to_owned(),
        root_device: spec.root_device.into_iter().collect(),
        ..BootcInstallTask::default()
    };
    let session = boot_agent::connected(context, job, context.settings.limits.silence()).await?;
    if session.kind.is_own() {
        let request = GetContainerManifestRequest {
            source: format!("oci://{}", container.reference),
            pull_secret,
            architecture: architecture(&node, Some(&session.inventory)).to_owned(),
            access: source_access(context, &node),
        };
        (task.manifest, task.blobs) = cache_blobs(context, job, id, &request).await?;
    } else if spec.bootc.is_some_and(|options| options.filesystem.is_some()) {
        return Err(Failure::new(
            Reason::AgentTooOld,
            "this agent cannot choose bootc's file system; rebuild the deploy ramdisk",
        ));
    } else {
        task.pull_secret = pull_secret;
    }
    Ok(task)
}

/// Returns the manifest, and where each blob is. The registry is asked for the manifest every time,
/// which checks the pull secret, but only for blobs that no cache has.
async fn cache_blobs(
    context: &Context,
    job: &Job,
    deployment: CommandId,
    request: &GetContainerManifestRequest,
) -> Result<(Vec<u8>, Vec<ContainerBlob>), Failure> {
    let container = job.retry(async || context.images.container_manifest(request).await).await?;
    let (count, mut blobs) = (container.blobs.len(), Vec::new());
    for blob in container.blobs {
        let message = format!("caching blob {} of {count}", blobs.len() + 1);
        context.progress.note(
            job.node,
            Progress { step: job.step.to_string(), message, ..Progress::default() },
        );
        let digest = blob.checksum.clone();
        let file = cache_blob(context, job, request, blob).await?;
        let urls = context.images.urls_for(deployment, &file);
        blobs.push(ContainerBlob {
            digest,
            size_bytes: file.resolved.unwrap_or_default().raw_size_bytes,
            urls,
        });
    }
    Ok((container.manifest, blobs))
}

async fn cache_blob(
    context: &Context,
    job: &Job,
    request: &GetContainerManifestRequest,
    blob: ImageSpec,
) -> Result<Image, Failure> {
    let prepare = PrepareImageRequest {
        name: format!("blob-{}", blob.checksum.get(..12).unwrap_or_default()),
        image: Some(blob),
        pull_secret: request.pull_secret.clone(),
        access: request.access.clone(),
        ..PrepareImageRequest::default()
    };
    job.retry(async || context.images.prepare(job.trace, &prepare, &|_| {}).await).await
}

/// The source without scheme and digest; empty if it has a digest and no tag.
fn upgrade_reference(source: &str) -> &str {
    let reference = source.split_once("://").map_or(source, |(_, reference)| reference);
    match reference.split_once('@') {
        Some((name, _)) if name.rsplit('/').next().is_some_and(|last| last.contains(':')) => name,
        Some(_) => "",
        None => reference,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upgrades_follow_the_tag() {
        for (source, expected) in [
            ("oci://host:5000/os:42", "host:5000/os:42"),
            ("oci://host/os", "host/os"),
            ("oci://host/os:42@sha256:ab", "host/os:42"),
            ("oci://host:5000/os@sha256:ab", ""),
        ] {
            assert_eq!(upgrade_reference(source), expected);
        }
    }
}
