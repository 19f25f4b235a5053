//! Deploy interface `ansible`: a playbook of the operator's, run here, which reaches the agent's machine by SSH.
//!
//! It is run again by a conductor that takes over, and when the machine could not be reached: that doing a thing twice
//! does no harm is what playbooks are written for.

use std::io::Write;
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use bessemer_domain::Reason;
use bessemer_domain::node::{
    Deployment, DeploymentSpec, ImageChecksum, ImageDownloadSource, ImageSpec, Node, StepResult,
};
use bessemer_image::permit::masked;
use bessemer_process::Cut;
use bessemer_proto::v1::Progress;
use serde_json::{Value, json};
use tokio::process::Command;

use super::boot_agent;
use super::context::{Context, node_of};
use super::image_request::prepare_request;
use super::job::{Failure, Job, Trouble};
use crate::config::AnsibleConfig;

/// Exit status of `ansible-playbook` when it could not reach a machine.
const UNREACHABLE: i32 = 4;

/// Longest line of a playbook that is repeated in an error.
const SHOWN_CHARACTERS_MAX: usize = 400;

/// Runs the node's playbook against the machine to its end.
pub(super) async fn run(context: &Context, job: &Job) -> Result<StepResult, Failure> {
    let node = node_of(context, job)?;
    let (ansible, playbook) = configured(context, &node)?;
    let image = image(context, job, &node).await?;
    job.persist(async || {
        let session =
            boot_agent::connected(context, job, context.settings.limits.silence()).await?;
        let Some(address) = session.address else {
            let message = "the agent's session does not report the machine's address";
            return Err(Trouble::Final(Failure::new(Reason::NoAddress, message)));
        };
        let address = address.to_string();
        let inventory = inert(inventory(ansible, &node, &address))?;
        let variables = inert(variables(ansible, &node, &address, &image))?;
        let files = Files::write(&inventory, &variables)
            .map_err(|error| Trouble::Passing(format!("cannot write the run's files: {error}")))?;
        once(context, job, ansible, &playbook, &files).await
    })
    .await?;
    Ok(StepResult::Done)
}

/// The conductor's settings for Ansible, and the node's playbook.
pub(super) fn configured<'a>(
    context: &'a Context,
    node: &Node,
) -> Result<(&'a AnsibleConfig, PathBuf), Failure> {
    let Some(ansible) = &context.settings.ansible else {
        let message = format!(
            "conductor {} runs no playbooks: its configuration has no [ansible]",
            context.cluster.own.id
        );
        return Err(Failure::new(Reason::AnsibleNotConfigured, message));
    };
    Ok((ansible, playbook(ansible, node)?))
}

/// The playbook that the node names, or the usual one. Only those in the directory may be named: whoever may change a
/// node must not run what they like here.
fn playbook(ansible: &AnsibleConfig, node: &Node) -> Result<PathBuf, Failure> {
    let name = setting(node, "ansible_deploy_playbook").unwrap_or(&ansible.deploy_playbook);
    let is_name = !name.is_empty() && !name.starts_with('.') && !name.contains('/');
    let path = ansible.playbooks_dir.join(name);
    if !is_name || !path.is_file() {
        let message = format!(
            "driver_info.ansible_deploy_playbook `{name}` is not a file in {}",
            ansible.playbooks_dir.display()
        );
        return Err(Failure::new(Reason::NoPlaybook, message));
    }
    Ok(path)
}

fn setting<'a>(node: &'a Node, key: &str) -> Option<&'a str> {
    node.spec.driver_info.get(key).and_then(Value::as_str).filter(|text| !text.is_empty())
}

/// What the playbook is told of the image: where the machine can read it, and how to know that it is right.
async fn image(context: &Context, job: &Job, node: &Node) -> Result<Value, Failure> {
    let Some(deployment) = &node.deployment else { return Ok(Value::Null) };
    let spec = &deployment.spec;
    let Some(image) = &spec.image else { return Ok(Value::Null) };
    match spec.image_download_source {
        ImageDownloadSource::Http => Ok(json!({
            "url": image.source,
            "source": image.source,
            "disk_format": image.disk_format,
            "checksum": checksum(image),
        })),
        ImageDownloadSource::Swift => {
            let source = super::image::raw_source(context, job, spec).await?;
            Ok(json!({
                "url": source.url,
                "source": image.source,
                "disk_format": image.disk_format,
                "checksum": format!("{}:{}", source.hash_algo, source.hash_value),
            }))
        }
        ImageDownloadSource::Local => {
            let request = prepare_request(context, node, image)?;
            let found = job
                .persist(async || context.images.prepare(job.trace(), &request, &|_| {}).await)
                .await?;
            let urls = context.images.urls_for(deployment.id, &found);
            let resolved = found.resolved.unwrap_or_default();
            Ok(json!({
                "url": urls.first().map(|url| format!("{url}/raw")),
                "source": image.source,
                "disk_format": "raw",
                "checksum": format!("{}:{}", resolved.raw_hash_algo, resolved.raw_hash_value),
                "size_bytes": resolved.raw_size_bytes,
            }))
        }
    }
}

/// As Ansible's `get_url` takes it.
fn checksum(image: &ImageSpec) -> Option<String> {
    match image.checksum.as_ref()? {
        ImageChecksum::Digest { algorithm, value } => Some(format!("{algorithm}:{value}")),
        ImageChecksum::File { url } => Some(format!("sha256:{url}")),
    }
}

/// What one run needs, in a directory that nobody else can look into and that goes with the run.
struct Files {
    directory: tempfile::TempDir,
}

impl Files {
    fn write(inventory: &Value, variables: &Value) -> std::io::Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix("bessemer-playbook-")
            .permissions(std::fs::Permissions::from_mode(0o700))
            .tempdir()?;
        let files = Self { directory };
        write(&files.inventory(), inventory)?;
        write(&files.variables(), variables)?;
        Ok(files)
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn inventory(&self) -> PathBuf {
        self.path().join("inventory.json")
    }

    fn variables(&self) -> PathBuf {
        self.path().join("variables.json")
    }
}

fn write(path: &Path, content: &Value) -> std::io::Result<()> {
    let mut file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(content.to_string().as_bytes())
}

/// The value with all its text marked as text. What Ansible reads from files are templates otherwise, and a template may run
/// commands on this host.
fn inert(value: Value) -> Result<Value, Failure> {
    Ok(match value {
        Value::String(text) => json!({"__ansible_unsafe": text}),
        Value::Array(values) => values.into_iter().map(inert).collect::<Result<Value, _>>()?,
        Value::Object(fields) => {
            let fields = fields.into_iter().map(|(key, value)| {
                if key.starts_with("__ansible_") {
                    let message = format!(
                        "the node has a key `{key}`; rename it, for Ansible has its own meaning for `__ansible_…`"
                    );
                    return Err(Failure::new(Reason::AnsibleKeyReserved, message));
                }
                Ok((key, inert(value)?))
            });
            Value::Object(fields.collect::<Result<_, _>>()?)
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value,
    })
}

fn user<'a>(ansible: &'a AnsibleConfig, node: &'a Node) -> &'a str {
    setting(node, "ansible_deploy_username").unwrap_or(&ansible.user)
}

/// One host, by the node's id. A ramdisk has another host key with every boot, so there is none to compare with.
fn inventory(ansible: &AnsibleConfig, node: &Node, address: &str) -> Value {
    let mut host = json!({
        "ansible_host": address,
        "ansible_port": ansible.port,
        "ansible_user": user(ansible, node),
        "ansible_ssh_common_args": "-o UserKnownHostsFile=/dev/null -o StrictHostKeyChecking=no -o LogLevel=ERROR",
    });
    if let Some(key_file) = &ansible.key_file {
        host["ansible_ssh_private_key_file"] = json!(key_file);
    }
    if let Some(interpreter) = setting(node, "ansible_python_interpreter") {
        host["ansible_python_interpreter"] = json!(interpreter);
    }
    json!({"all": {"hosts": {(node.id.to_string()): host}}})
}

/// Ironic's names, as far as there is such a thing here.
fn variables(ansible: &AnsibleConfig, node: &Node, address: &str, image: &Value) -> Value {
    let deployment = node.deployment.as_deref();
    let hints =
        deployment.map(|Deployment { spec: DeploymentSpec { root_device, .. }, .. }| root_device);
    let described = json!({
        "name": node.id,
        "ip": address,
        "user": user(ansible, node),
        "extra": node.spec.extra,
    });
    json!({"ironic": {
        "nodes": [described],
        "node": {
            "uuid": node.id,
            "name": node.name,
            "ip": address,
            "properties": node.spec.properties,
            "extra": node.spec.extra,
            "resource_class": node.spec.resource_class,
        },
        "deployment": {"id": deployment.map(|deployment| deployment.id)},
        "image": image,
        "root_device_hints": hints,
    }})
}

/// One run. A machine that cannot be reached may only not have started its SSH server yet.
async fn once(
    context: &Context,
    job: &Job,
    ansible: &AnsibleConfig,
    playbook: &Path,
    files: &Files,
) -> Result<(), Trouble> {
    let mut command = Command::new(&ansible.ansible_playbook);
    command
        .arg("--inventory")
        .arg(files.inventory())
        .arg("--extra-vars")
        .arg(format!("@{}", files.variables().display()))
        .arg(playbook)
        .current_dir(files.path())
        .env("ANSIBLE_HOME", files.path().join("home"))
        .env("ANSIBLE_LOCAL_TEMP", files.path().join("tmp"))
        .env("ANSIBLE_HOST_KEY_CHECKING", "False")
        // One connection to stay behind would be a process to stay behind.
        .env("ANSIBLE_SSH_ARGS", "-o ControlMaster=no")
        .env("ANSIBLE_PIPELINING", "True")
        .env("ANSIBLE_NOCOLOR", "True")
        .env("PYTHONUNBUFFERED", "1");
    if let Some(config_file) = &ansible.config_file {
        command.env("ANSIBLE_CONFIG", config_file);
    }
    let program = ansible.ansible_playbook.display();
    let mut story = Story::default();
    let mut hear = |line: &[u8]| {
        if let Some(task) = story.hear(&String::from_utf8_lossy(line)) {
            let (step, message) = (job.step.to_string(), task.to_owned());
            context.progress.note(job.node, Progress { step, message, ..Progress::default() });
        }
    };
    let entitled = Box::pin(context.cluster.entitled(job.node, job.epoch));
    let run = context.programs.run_playbook(command, job.step.limit(), entitled, &mut hear);
    let ended = run.await.map_err(|error| {
        Failure::new(Reason::AnsibleNotFound, format!("cannot run {program}: {error}"))
    })?;
    let (status, last_words) = ended.map_err(|cut| match cut {
        Cut::Io(error) => Trouble::Passing(format!("cannot wait for {program}: {error}")),
        Cut::Stopped | Cut::TimedOut => Trouble::Passing(format!("{program} took too long")),
    })?;
    if status.success() {
        return Ok(());
    }
    let name = playbook.file_name().unwrap_or_default().to_string_lossy();
    let message =
        format!("playbook {name} ended with {status}{}{}", story.reason(), last_words.as_reason());
    match status.code() {
        // Killed: this conductor stood still for a while, and nobody could know whether it still drives the machine.
        Some(UNREACHABLE) | None => Err(Trouble::Passing(message)),
        // It is not installed.
        Some(127) => Err(Trouble::Final(Failure::new(Reason::AnsibleNotFound, message))),
        _ => Err(Trouble::Final(Failure::new(Reason::PlaybookFailed, message))),
    }
}

/// What a playbook's output tells: where it is, and what went wrong.
#[derive(Debug, Default)]
struct Story {
    task: String,
    fault: Option<String>,
}

impl Story {
    /// Hears a line of `ansible-playbook`'s usual output; the task, when it begins another one.
    fn hear(&mut self, line: &str) -> Option<&str> {
        let line = masked(line);
        tracing::info!(line, "playbook says");
        if let Some(rest) = line.strip_prefix("TASK [") {
            rest.rsplit_once(']').map_or(rest, |(task, _)| task).clone_into(&mut self.task);
            return Some(&self.task);
        }
        // What was to be ignored is told by the next line only.
        let is_fault = ["fatal: ", "failed: "].iter().any(|start| line.starts_with(start));
        if is_fault {
            let shown: String = line.chars().take(SHOWN_CHARACTERS_MAX).collect();
            self.fault = Some(format!(" at task `{}`: {shown}", self.task));
        } else if line.starts_with("...ignoring") {
            self.fault = None;
        }
        None
    }

    fn reason(&self) -> String {
        self.fault.clone().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_marked_wherever_it_is_and_nobody_else_can_mark_anything() {
        let told = json!({"a": ["{{ 1 }}", 2, null], "b": {"c": true, "d": ""}});
        let marked = json!({
            "a": [{"__ansible_unsafe": "{{ 1 }}"}, 2, null],
            "b": {"c": true, "d": {"__ansible_unsafe": ""}},
        });
        assert_eq!(inert(told).unwrap(), marked);
        // Ansible would read the file by other rules, without the marks.
        let refused = inert(json!({"a": [{"__ansible_vault": 1}]})).unwrap_err();
        assert!(refused.message.contains("`__ansible_vault`"), "{}", refused.message);
    }

    #[test]
    fn the_failing_task_is_found_and_an_ignored_one_is_not() {
        let mut story = Story::default();
        assert_eq!(story.hear("TASK [look] *********"), Some("look"));
        assert_eq!(story.hear("fatal: [n1]: FAILED! => {\"rc\": 1}"), None);
        assert_eq!(story.hear("...ignoring"), None);
        assert_eq!(story.reason(), "");
        assert_eq!(story.hear("TASK [write : image [1]] ****"), Some("write : image [1]"));
        story.hear("fatal: [n1]: FAILED! => {\"msg\": \"no disk\"}");
        let reason = " at task `write : image [1]`: fatal: [n1]: FAILED! => {\"msg\": \"no disk\"}";
        assert_eq!(story.reason(), reason);
    }
}
