//! The step that writes a deployment's config drive.

use bessemer_domain::Reason;
use bessemer_domain::model::node::{Node, StepResult};
use bessemer_proto::v1::WriteConfigDriveTask;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_secrets::{KeyRing, opened_drive};

use super::agent_task;
use super::context::{Context, deployment_of, node_of};
use super::job::{Failure, Job};
use crate::http::boot_report::report_urls;
use crate::http::config_drives::{config_drive_iso, encoded_config_drive};

pub(super) async fn write(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let node = node_of(context, job)?;
    let deployment = deployment_of(context, job)?;
    let Some(iso) = config_drive_iso(keys(context), &node, &urls(context, &node)) else {
        return Ok(StepResult::Done);
    };
    let iso = iso.map_err(|message| Failure::new(Reason::ConfigDrive, message.to_string()))?;
    let task = WriteConfigDriveTask {
        iso,
        root_device: deployment.spec.root_device.into_iter().collect(),
        disk_policy: None,
    };
    match agent_task::perform(context, job, resume, Task::WriteConfigDrive(task)).await? {
        Some(TaskResult::ConfigDrive(report)) if report.device.is_empty() => {
            super::read_back::not_verified(
                context,
                job,
                "the agent does not report the config drive",
            )
            .await?;
            Ok(StepResult::Done)
        }
        Some(TaskResult::ConfigDrive(_)) => Ok(StepResult::Done),
        other => Err(agent_task::unexpected(job, other.as_ref())),
    }
}

/// The size of the deployment's config drive, or 0.
pub(super) fn size_bytes(context: &Context, node: &Node) -> Result<u64, Failure> {
    let iso = config_drive_iso(keys(context), node, &urls(context, node)).transpose();
    let iso = iso.map_err(|message| Failure::new(Reason::ConfigDrive, message.to_string()))?;
    Ok(iso.map_or(0, |iso| iso.len() as u64))
}

/// The deployment's config drive in Ironic's form, if it has one.
pub(super) fn encoded(context: &Context, node: &Node) -> Result<Option<String>, Failure> {
    encoded_config_drive(keys(context), node, &urls(context, node))
        .map_err(|message| Failure::new(Reason::ConfigDrive, message.to_string()))
}

/// The node with its config drive as it was requested.
pub(super) fn opened(context: &Context, node: &Node) -> Result<Node, Failure> {
    let mut node = node.clone();
    if let Some(drive) = node.deployment.as_mut().and_then(|it| it.spec.config_drive.as_mut()) {
        *drive = opened_drive(keys(context), drive)
            .map_err(|error| Failure::new(Reason::SecretNotOpened, error.to_string()))?;
    }
    Ok(node)
}

fn keys(context: &Context) -> Option<&KeyRing> {
    context.settings.keys.as_ref()
}

fn urls(context: &Context, node: &Node) -> Vec<String> {
    let replica = &context.cluster.replica;
    report_urls(replica, node, &replica.url_secrets(node.id), context.settings.http_url.as_deref())
}
