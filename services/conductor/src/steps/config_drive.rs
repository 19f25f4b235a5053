//! The step that writes a deployment's config drive.

use bessemer_configdrive::{Files, build_volume};
use bessemer_domain::Reason;
use bessemer_domain::boot::kexec::KexecPhase;
use bessemer_domain::node::Node;
use bessemer_domain::plan::StepResult;
use bessemer_proto::v1::WriteConfigDriveTask;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_secrets::{KeyRing, opened_drive};

use super::agent::agent_task;
use super::common::context::{Context, deployment_of, node_of};
use super::common::job::{Failure, Job};
use crate::http::boot_report::report_urls;
use crate::http::config_drives::{config_drive_files, config_drive_iso, encoded_config_drive};
use crate::http::drive_error::DriveError;
use crate::http::kexec_call;

pub(super) async fn write(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let node = node_of(context, job)?;
    let deployment = deployment_of(context, job)?;
    let Some(iso) = iso(context, &node)? else { return Ok(StepResult::Done) };
    let task = WriteConfigDriveTask {
        iso,
        root_device: deployment.spec.root_device.into_iter().collect(),
        disk_policy: None,
    };
    match agent_task::perform(context, job, resume, Task::WriteConfigDrive(task)).await? {
        Some(TaskResult::ConfigDrive(report)) if report.device.is_empty() => {
            super::common::read_back::not_verified(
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
    Ok(iso(context, node)?.map_or(0, |iso| iso.len() as u64))
}

/// The drive that an agent writes, if the deployment has one.
fn iso(context: &Context, node: &Node) -> Result<Option<Vec<u8>>, Failure> {
    let phase = context.cluster.replica.look(|state| state.kexec(node.id));
    // On a tenant network, the call would only delay the system.
    let moves_ports = node.plan.as_ref().is_some_and(|plan| plan.networks().next().is_some());
    let may_kexec = phase == Some(KexecPhase::Requested) && !moves_ports;
    // A drive that cannot take the call is written without it, and the firmware boots.
    let files = may_kexec.then(|| with_kexec_call(context, node).ok()).flatten().flatten();
    let iso = match files {
        Some(files) => Some(build_volume(&files).map_err(DriveError::Volume)),
        None => config_drive_iso(keys(context), node, &urls(context, node)),
    };
    iso.transpose().map_err(|message| Failure::new(Reason::ConfigDrive, message.to_string()))
}

/// The drive's files, with the call that a system makes after a kexec.
pub(super) fn with_kexec_call(context: &Context, node: &Node) -> Result<Option<Files>, DriveError> {
    let mut files = config_drive_files(keys(context), node, &urls(context, node)).transpose()?;
    if let Some(files) = &mut files {
        let own = context.settings.http_url.as_deref();
        kexec_call::add_to(files, &context.cluster.replica, node, own)?;
    }
    Ok(files)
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
