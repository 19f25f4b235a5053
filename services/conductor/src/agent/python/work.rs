//! Translates tasks to commands of ironic-python-agent. An unsupported task fails with an error
//! that names it.

use std::time::Instant;

use bessemer_domain::Reason;
use bessemer_domain::boot::BootMode;
use bessemer_domain::boot::queries::boot_mode;
use bessemer_domain::deployment::Deployment;
use bessemer_domain::disk::queries::for_python_agent;
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::plan::PlanKind;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as Done;
use bessemer_proto::v1::write_image_task::Source;
use bessemer_proto::v1::{
    ConfigDriveReport, EraseReport, PluginReport, SyncReport, TaskSucceeded, WriteImageTask,
    WriteReport,
};
use bessemer_runtime::chain;
use bessemer_wire::mask;
use bessemer_wire::python_agent::node_json;
use serde_json::{Value, json};

use super::commands::{CommandError, Commands};
use crate::cluster::replica::Replica;
use crate::http::boot_report::report_urls;
use crate::http::config_drives::{DriveSettings, encoded_config_drive};

/// Steps in which the agent writes to disks that `skip_block_devices` names.
const STEPS_IGNORING_SKIPPED_DISKS: [&str; 4] =
    ["burnin_disk", "apply_configuration", "create_configuration", "delete_configuration"];

#[derive(Debug)]
pub(super) struct Refusal {
    pub(super) reason: Reason,
    pub(super) message: String,
}

impl From<CommandError> for Refusal {
    fn from(error: CommandError) -> Self {
        let reason = match error {
            CommandError::Silent(_) => Reason::AgentSilent,
            CommandError::Refused(_) => Reason::AgentRefused,
        };
        Self { reason, message: chain(&error) }
    }
}

/// The node and its ports in the format of the agent's hardware managers.
pub(super) fn node_and_ports(replica: &Replica, node: NodeId) -> Value {
    replica.look(|state| {
        let ports = state.ports().of(node);
        let ports: Vec<_> = ports
            .map(|port| json!({ "uuid": port.id, "address": port.spec.address.to_string() }))
            .collect();
        let node = state.node(node).map(|it| node_json(&for_python_agent(state, it)));
        json!({ "node": node, "ports": ports })
    })
}

/// Runs a task on the agent.
pub(super) async fn perform(
    replica: &Replica,
    drives: &DriveSettings,
    node: NodeId,
    commands: &Commands,
    task: Option<Task>,
) -> Result<TaskSucceeded, Refusal> {
    let done = match task {
        Some(Task::WriteImage(task)) => {
            let image = image_info(replica, node, &task)?;
            let params =
                json!({ "image_info": image, "configdrive": config_drive(replica, drives, node)? });
            // The agent takes the root device hints from the node that it has got last, which may
            // have been for the cleaning before this deployment.
            commands.run("deploy.get_deploy_steps", node_and_ports(replica, node)).await?;
            let began = Instant::now();
            let response = commands.run("standby.prepare_image", params).await?;
            let report = written(replica, node, &response, began);
            add_boot_entry(replica, node, commands).await?;
            Done::WriteImage(report)
        }
        // The agent has no command for it. It got the drive with the image, or its deploy steps
        // did.
        Some(Task::WriteConfigDrive(_)) => Done::ConfigDrive(ConfigDriveReport::default()),
        Some(Task::Sync(_)) => {
            commands.run("standby.sync", json!({})).await?;
            Done::Sync(SyncReport {})
        }
        Some(Task::EraseDevicesMetadata(task)) => {
            let mut skipped = task.disk_policy.iter().flat_map(|policy| &policy.skip);
            if skipped.any(|skip| skip.hints.contains_key("name")) {
                let message = "ironic-python-agent erases the partitions of a disk that properties.skip_block_devices gives \
                               by name; give its serial or wwn, or use Bessemer's deploy ramdisk";
                return Err(Refusal { reason: Reason::NotSupported, message: message.to_owned() });
            }
            step(replica, node, commands, "erase_devices_metadata", Value::Null).await?;
            Done::Erase(EraseReport {
                tool: "ironic-python-agent".to_owned(),
                ..EraseReport::default()
            })
        }
        Some(Task::EraseDevices(_)) => {
            step(replica, node, commands, "erase_devices", Value::Null).await?;
            Done::Erase(EraseReport {
                tool: "ironic-python-agent".to_owned(),
                ..EraseReport::default()
            })
        }
        Some(Task::Plugin(task)) => {
            let skips_disks =
                task.disk_policy.as_ref().is_some_and(|policy| !policy.skip.is_empty());
            if skips_disks
                && STEPS_IGNORING_SKIPPED_DISKS.iter().any(|step| task.step.ends_with(step))
            {
                let message = format!(
                    "ironic-python-agent ignores properties.skip_block_devices in {}; use Bessemer's deploy ramdisk",
                    task.step
                );
                return Err(Refusal { reason: Reason::NotSupported, message });
            }
            let input: Value = serde_json::from_str(&task.input).unwrap_or_default();
            let args = input["args"].clone();
            let deploys = replica.look(|state| {
                state
                    .node(node)
                    .and_then(|node| node.plan.as_ref())
                    .is_some_and(|plan| plan.kind == PlanKind::Deploy)
            });
            let result = if deploys {
                deploy_step(replica, drives, node, commands, &task.step, args).await?["deploy_result"]
                    .take()
            } else {
                step(replica, node, commands, &task.step, args).await?["clean_result"].take()
            };
            let result = json!({ "result": result }).to_string();
            Done::Plugin(PluginReport { result })
        }
        other => {
            let what = bessemer_session::step_of(other.as_ref());
            let message = format!(
                "ironic-python-agent does not support {what}; use Bessemer's deploy ramdisk"
            );
            return Err(Refusal { reason: Reason::NotSupported, message });
        }
    };
    Ok(TaskSucceeded { result: Some(done) })
}

/// Has the agent make the UEFI boot entry for the disk that it has written. It does nothing if it
/// has booted by BIOS, so a machine whose mode is unknown gets the command too.
async fn add_boot_entry(
    replica: &Replica,
    node: NodeId,
    commands: &Commands,
) -> Result<(), Refusal> {
    if replica.look(|state| boot_mode::known(state.node(node)?)) == Some(BootMode::Bios) {
        return Ok(());
    }
    // With a root file system, the agent would install GRUB into the image.
    let params = json!({ "root_uuid": null, "target_boot_mode": "uefi" });
    commands.run("image.install_bootloader", params).await?;
    Ok(())
}

/// A step of the agent's hardware managers.
async fn step(
    replica: &Replica,
    node: NodeId,
    commands: &Commands,
    name: &str,
    args: Value,
) -> Result<Value, Refusal> {
    let mut params = node_and_ports(replica, node);
    params["step"] = json!({ "interface": "deploy", "step": name, "args": args, "priority": 1 });
    Ok(commands.run("clean.execute_clean_step", params).await?)
}

/// An in-band deploy step. It gets the node's `instance_info`, from which such steps read their
/// image.
async fn deploy_step(
    replica: &Replica,
    drives: &DriveSettings,
    node: NodeId,
    commands: &Commands,
    name: &str,
    args: Value,
) -> Result<Value, Refusal> {
    let mut params = node_and_ports(replica, node);
    params["node"]["instance_info"] =
        replica.look(|state| state.node(node).map(instance_info).unwrap_or_default()).into();
    params["node"]["instance_info"]["configdrive"] = config_drive(replica, drives, node)?.into();
    params["step"] = json!({ "interface": "deploy", "step": name, "args": args, "priority": 1 });
    Ok(commands.run("deploy.execute_deploy_step", params).await?)
}

/// The node's `instance_info` without its secrets, and with the deployment's image.
fn instance_info(node: &Node) -> JsonMap {
    let mut info = node.spec.instance_info.clone();
    info.retain(|key, _| !mask::may_be_sealed(key));
    if let Some(image) =
        node.deployment.as_ref().and_then(|deployment| deployment.spec.image.as_ref())
    {
        info.insert("image_source".to_owned(), image.source.clone().into());
    }
    info
}

/// The agent's `image_info`. It streams raw bytes from an image cache, and downloads other sources
/// itself.
fn image_info(replica: &Replica, node: NodeId, task: &WriteImageTask) -> Result<Value, Refusal> {
    if task.partitions.is_some() {
        let message =
            "ironic-python-agent supports only whole-disk images; use Bessemer's deploy ramdisk";
        return Err(Refusal { reason: Reason::NotSupported, message: message.to_owned() });
    }
    let deployment = deployment(replica, node)?;
    let mut image = json!({
        "id": deployment.id,
        "node_uuid": node,
        "disk_format": "raw",
        "stream_raw_images": true,
        "image_type": "whole-disk",
    });
    match &task.source {
        Some(Source::Pack(pack)) => {
            image["urls"] = pack.urls.iter().map(|url| format!("{url}/raw")).collect();
            image["os_hash_algo"] = pack.raw_hash_algo.as_str().into();
            image["os_hash_value"] = pack.raw_hash_value.as_str().into();
        }
        Some(Source::Raw(raw)) => {
            image["urls"] = json!([raw.url]);
            image["os_hash_algo"] = raw.hash_algo.as_str().into();
            image["os_hash_value"] = raw.hash_value.as_str().into();
            // The agent streams a raw image unchecked. It finds out the format only of an image
            // that it has downloaded.
            image["stream_raw_images"] = (raw.disk_format == "raw").into();
            image["disk_format"] =
                Some(raw.disk_format.as_str()).filter(|format| !format.is_empty()).into();
        }
        None => {
            let message = "the task has no source".to_owned();
            return Err(Refusal { reason: Reason::InvalidTask, message });
        }
    }
    Ok(image)
}

/// Builds the write report from the agent's result.
fn written(replica: &Replica, node: NodeId, said: &Value, began: Instant) -> WriteReport {
    // `prepare_image: image (…) written to device /dev/sda root_uuid=…`
    let words = said["result"].as_str().unwrap_or_default();
    let device = words.split("written to device ").nth(1).and_then(|it| it.split(' ').next());
    let size_bytes = replica
        .look(|state| Some(state.node(node)?.deployment.as_ref()?.image.as_ref()?.raw_size_bytes));
    WriteReport {
        device: device.unwrap_or_default().to_owned(),
        image_bytes: size_bytes.unwrap_or_default(),
        // The whole image is transferred, including zeros.
        wire_bytes: size_bytes.unwrap_or_default(),
        duration: began.elapsed().try_into().ok(),
        ..WriteReport::default()
    }
}

fn deployment(replica: &Replica, node: NodeId) -> Result<Deployment, Refusal> {
    let held =
        replica.look(|state| Some(Deployment::clone(state.node(node)?.deployment.as_ref()?)));
    held.ok_or_else(|| Refusal {
        reason: Reason::DeploymentMissing,
        message: "the node holds no deployment".to_owned(),
    })
}

/// The deployment's config drive as Ironic sends it: an ISO, gzipped and in base64.
fn config_drive(
    replica: &Replica,
    drives: &DriveSettings,
    node: NodeId,
) -> Result<Option<String>, Refusal> {
    let failed = |message| Refusal { reason: Reason::ConfigDrive, message };
    let Some(node) = replica.look(|state| state.node(node).cloned()) else { return Ok(None) };
    encoded_config_drive(
        drives.keys.as_ref(),
        &node,
        &report_urls(replica, &node, &replica.url_secrets(node.id), drives.http_url.as_deref()),
    )
    .map_err(|it| failed(it.to_string()))
}
