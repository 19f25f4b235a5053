//! The config drive of a deployment: its files, and the step that writes it.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_configdrive::{ConfigDrive as Documents, Files, META_DATA, build_volume};
use bessemer_domain::ids::CommandId;
use bessemer_domain::node::{ConfigDrive, JsonMap, Node, StepResult};
use bessemer_proto::v1::WriteConfigDriveTask;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use serde_json::Value;

use super::image::deployment_of;
use super::{Failure, Job, agent_task, node_of};
use crate::Context;

pub(super) async fn write(
    context: &Context,
    job: &Job,
    resume: bool,
) -> Result<StepResult, Failure> {
    let node = node_of(context, job)?;
    let deployment = deployment_of(context, job)?;
    let Some(iso) = config_drive_iso(&node, context.http_url.as_deref()) else {
        return Ok(StepResult::Done);
    };
    let iso = iso.map_err(|message| Failure::new("CONFIG_DRIVE", message))?;
    let task = WriteConfigDriveTask {
        iso,
        root_device: deployment.spec.root_device.into_iter().collect(),
        disk_policy: None,
    };
    match agent_task::perform(context, job, resume, Task::WriteConfigDrive(task)).await? {
        Some(TaskResult::ConfigDrive(_)) => Ok(StepResult::Done),
        other => Err(agent_task::unexpected(job, other.as_ref())),
    }
}

/// The config drive of the node's deployment, if it has one: the same bytes each time.
pub(crate) fn config_drive_iso(
    node: &Node,
    http_url: Option<&str>,
) -> Option<Result<Vec<u8>, String>> {
    let files = config_drive_files(node, http_url)?;
    Some(files.and_then(|files| build_volume(&files).map_err(|error| error.to_string())))
}

/// The files of that drive.
pub(crate) fn config_drive_files(
    node: &Node,
    http_url: Option<&str>,
) -> Option<Result<Files, String>> {
    let deployment = node.deployment.as_ref()?;
    let files = files_of(&node.label(), deployment.id, deployment.spec.config_drive.as_ref()?);
    Some(files.and_then(|mut files| {
        if let Some(url) = http_url.filter(|_| deployment.spec.boot_timeout_seconds.is_some()) {
            crate::boot_report::add_to(&mut files, url, node.id, deployment.id)?;
        }
        Ok(files)
    }))
}

/// A complete volume keeps its files as they are, unless its metadata lacks the `uuid` that cloud-init requires.
fn files_of(label: &str, deployment: CommandId, drive: &ConfigDrive) -> Result<Files, String> {
    let mut given = Files::new();
    for file in &drive.files {
        let content: Arc<[u8]> = decode(&file.file_content)?.into();
        given.extend(file.paths.iter().map(|path| (path.clone(), Arc::clone(&content))));
    }
    let Some(meta_data) = given.get(META_DATA) else {
        let documents = Documents {
            meta_data: with_identity(drive.meta_data.clone(), label, deployment),
            network_data: drive.network_data.clone(),
            user_data: decode(drive.user_data.as_deref().unwrap_or_default())?,
            vendor_data: drive.vendor_data.clone(),
        };
        return Ok(documents.files().into_iter().chain(given).collect());
    };
    let meta_data: JsonMap = serde_json::from_slice(meta_data).map_err(|error| {
        format!("{META_DATA} of the config drive is not a JSON object: {error}")
    })?;
    if !meta_data.contains_key("uuid") {
        let completed = Value::Object(with_identity(meta_data, label, deployment));
        given.insert(META_DATA.to_owned(), completed.to_string().into_bytes().into());
    }
    Ok(given)
}

/// Adds the identity that cloud-init needs, where the request gives none.
fn with_identity(mut meta_data: JsonMap, label: &str, deployment: CommandId) -> JsonMap {
    // cloud-init takes `hostname` before `local-hostname`, which Metal3 gives.
    let hostname =
        meta_data.get("local-hostname").and_then(Value::as_str).unwrap_or(label).to_owned();
    for (key, value) in
        [("uuid", deployment.to_string()), ("name", label.to_owned()), ("hostname", hostname)]
    {
        meta_data.entry(key).or_insert_with(|| value.into());
    }
    meta_data
}

fn decode(text: &str) -> Result<Vec<u8>, String> {
    BASE64
        .decode(text)
        .map_err(|error| format!("a file of the config drive is not base64: {error}"))
}
