//! Deploy interface `bootc`: which container is meant is looked up once, and the agent runs that one.

use bessemer_domain::node::{Deployment, StepResult};
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::{BootcInstallTask, PinContainerRequest};
use bessemer_wire::container::{
    options_to_proto, pinned_from_proto, pinned_to_proto, report_from_proto,
};

use super::image::{deployment_of, image_of};
use super::pull_secret::pull_secret;
use super::{Failure, Job, agent_task, node_of};
use crate::Context;

/// Looks up which container the deployment's tag means. A conductor that takes over before that was recorded looks anew.
pub(super) async fn pin(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let deployment = deployment_of(context, job)?;
    let image = image_of(&deployment.spec)?;
    let request = PinContainerRequest {
        source: image.source.clone(),
        pull_secret: pull_secret(context, &node_of(context, job)?, image)?,
    };
    let container = job.persist(async || context.images.pin_container(&request).await).await?;
    Ok(StepResult::Pinned(pinned_from_proto(container)))
}

/// Has the agent run it.
pub(super) async fn install(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let deployment = deployment_of(context, job)?;
    let Deployment { spec, container, .. } = deployment;
    let container = container.ok_or_else(|| {
        Failure::new("CONTAINER_NOT_PINNED", "the plan has not looked up which container is meant")
    })?;
    let task = BootcInstallTask {
        container: Some(pinned_to_proto(&container)),
        pull_secret: pull_secret(context, &node_of(context, job)?, image_of(&spec)?)?,
        options: spec.bootc.as_ref().map(options_to_proto),
        upgrade_reference: upgrade_reference(&image_of(&spec)?.source).to_owned(),
        root_device: spec.root_device.into_iter().collect(),
        disk_policy: None,
    };
    match agent_task::perform(context, job, resume, Task::BootcInstall(task)).await? {
        Some(TaskResult::BootcInstall(report)) => {
            Ok(StepResult::Installed(report_from_proto(report)))
        }
        other => Err(agent_task::unexpected(job, other.as_ref())),
    }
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
