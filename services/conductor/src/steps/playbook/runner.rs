//! Runs `ansible-playbook` against the machine of an agent.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use bessemer_domain::Reason;
use bessemer_domain::model::JsonMap;
use bessemer_domain::plan::Step;
use bessemer_process::Cut;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_proto::v1::{PlaybookAccessReport, PlaybookAccessTask, Progress};
use serde_json::{Value, json};
use tokio::process::Command;
use tokio::time::Instant;
use uuid::Uuid;

use super::directory::{Directory, has_ironic_form};
use super::files::{Files, KEY, inert};
use super::output::Output;
use super::variables;
use crate::steps::agent::{agent_task, boot_agent};
use crate::steps::common::context::{Context, deployment_of};
use crate::steps::common::job::{AttemptError, Failure, Job};

/// The time in which a ramdisk must start its SSH server.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(300);

/// Ironic's playbooks erase every entry of `ansible_devices`, so it must list no other disk.
const ALLOWED_DEVICES: &str = "{{ ansible_facts.devices | dict2items \
                               | selectattr('key', 'in', bessemer_disks) | items2dict }}";

pub(super) struct Run<'a> {
    pub(super) directory: &'a Directory<'a>,
    pub(super) playbook: PathBuf,
    pub(super) tags: Vec<String>,
    /// More fields of the variable `ironic`.
    pub(super) variables: JsonMap,
    pub(super) config_drive: Option<String>,
    pub(super) unreachable_since: OnceLock<Instant>,
}

impl std::fmt::Display for Run<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "playbook {}", self.playbook.file_name().unwrap_or_default().display())
    }
}

/// Ends the processes of earlier runs, and reads the disks. `None` if the agent can do neither.
pub(super) async fn close_login(
    context: &Context,
    job: &Job,
) -> Result<Option<PlaybookAccessReport>, Failure> {
    Box::pin(access(context, job, PlaybookAccessTask::default())).await
}

async fn access(
    context: &Context,
    job: &Job,
    mut task: PlaybookAccessTask,
) -> Result<Option<PlaybookAccessReport>, Failure> {
    if !boot_agent::connected(context, job, context.settings.limits.silence()).await?.kind.is_own()
    {
        return Ok(None);
    }
    if job.step == Step::RunPlaybook {
        task.root_device.extend(deployment_of(context, job)?.spec.root_device);
    }
    let mut job = job.clone();
    job.task_suffix = format!("-access-{}", Uuid::new_v4().simple());
    match agent_task::perform(context, &job, false, Task::PlaybookAccess(task)).await? {
        Some(TaskResult::PlaybookAccess(report)) => Ok(Some(report)),
        other => Err(agent_task::unexpected(&job, other.as_ref())),
    }
}

impl<'a> Run<'a> {
    pub(super) fn new(directory: &'a Directory<'a>, playbook: PathBuf) -> Self {
        Self {
            directory,
            playbook,
            tags: Vec::new(),
            variables: JsonMap::new(),
            config_drive: None,
            unreachable_since: OnceLock::new(),
        }
    }

    /// Runs the playbook, and retries while the machine is unreachable.
    pub(super) async fn complete(&self, context: &Context, job: &Job) -> Result<Output, Failure> {
        let output = job.retry(|| Box::pin(self.attempt(context, job))).await?;
        if output.tasks() == 0 {
            return Err(Failure::new(
                Reason::PlaybookHadNoEffect,
                format!("{self} ran no task on the node"),
            ));
        }
        Ok(output)
    }

    pub(super) async fn attempt(
        &self,
        context: &Context,
        job: &Job,
    ) -> Result<Output, AttemptError> {
        let session =
            boot_agent::connected(context, job, context.settings.limits.silence()).await?;
        let unknown = || {
            Failure::new(
                Reason::NoAddress,
                "the agent's session does not report the machine's address",
            )
        };
        let address = session.address.ok_or_else(unknown)?.to_string();
        let files = Files::new()?;
        let mut task = PlaybookAccessTask::default();
        if session.has_ssh_login {
            task.public_key = files.generate_key().await?;
            task.user = self.directory.user().into();
            task.port = self.directory.config.port.into();
        }
        let report = Box::pin(access(context, job, task)).await?;
        let command = self.command(&files, &address, report.as_ref())?;
        self.execute(context, job, command).await
    }

    fn command(
        &self,
        files: &Files,
        address: &str,
        report: Option<&PlaybookAccessReport>,
    ) -> Result<Command, AttemptError> {
        let Directory { config, path, .. } = self.directory;
        let host_key = report.map_or("", |it| &it.host_key);
        let mut inventory = inert(self.inventory(files, address, host_key)?)?;
        let mut command = Command::new(&config.ansible_playbook);
        let mut config_file = config.config_file.clone();
        if has_ironic_form(&self.playbook) {
            let local = json!({"ansible_connection": "local", "ansible_python_interpreter": "{{ ansible_playbook_python }}"});
            inventory["all"] = json!({"hosts": {"conductor": local}});
            if path.join("inventory").exists() {
                command.arg("--inventory").arg(path.join("inventory"));
            }
            config_file =
                config_file.or_else(|| Some(path.join("ansible.cfg")).filter(|it| it.exists()));
            // They have conditions that are text, which ansible-core rejects from 2.19 on.
            command.env("ANSIBLE_ALLOW_BROKEN_CONDITIONALS", "True");
        }
        let variables = files
            .write("variables.json", &self.all_variables(files, address, report)?.to_string())?;
        command
            .arg("--inventory")
            .arg(files.write("inventory.json", &inventory.to_string())?)
            .arg("--extra-vars")
            .arg(format!("@{}", variables.display()))
            .args(self.tags.iter().map(|tag| format!("--tags={tag}")))
            .arg(&self.playbook)
            .current_dir(files.path(""))
            .envs(config_file.map(|file| ("ANSIBLE_CONFIG", file)))
            .env("ANSIBLE_HOME", files.path("home"))
            .env("ANSIBLE_LOCAL_TEMP", files.path("tmp"))
            .env("ANSIBLE_HOST_KEY_CHECKING", if host_key.is_empty() { "False" } else { "True" })
            // A shared connection would outlive the run.
            .env("ANSIBLE_SSH_ARGS", "-o ControlMaster=no")
            .env("ANSIBLE_PIPELINING", "True")
            // `Output` reads this format.
            .env("ANSIBLE_STDOUT_CALLBACK", "default")
            .env("ANSIBLE_DISPLAY_OK_HOSTS", "True")
            .env("ANSIBLE_FORCE_COLOR", "False")
            .env("ANSIBLE_NOCOLOR", "True")
            .env("ANSIBLE_DEPRECATION_WARNINGS", "False")
            .env("LC_ALL", "C.UTF-8")
            .env("PYTHONUNBUFFERED", "1");
        Ok(command)
    }

    /// The host key ties the address to the agent's machine. Other ramdisks report none.
    fn inventory(
        &self,
        files: &Files,
        address: &str,
        host_key: &str,
    ) -> Result<Value, AttemptError> {
        let directory = self.directory;
        let mut host = json!({"ansible_host": address, "ansible_port": directory.config.port, "ansible_user": directory.user()});
        let (key, options) = if host_key.is_empty() {
            let key = directory
                .setting("ansible_key_file")
                .map(PathBuf::from)
                .or_else(|| directory.config.key_file.clone());
            (key, "-o UserKnownHostsFile=/dev/null -o StrictHostKeyChecking=no".to_owned())
        } else {
            host["ansible_python_interpreter"] = "/usr/bin/python3".into();
            let known = files.write("known_hosts", &format!("ramdisk {host_key}\n"))?;
            let options =
                "-o HostKeyAlias=ramdisk -o StrictHostKeyChecking=yes -o IdentitiesOnly=yes";
            (Some(files.path(KEY)), format!("{options} -o UserKnownHostsFile={}", known.display()))
        };
        host["ansible_ssh_common_args"] = format!("{options} -o LogLevel=ERROR").into();
        if let Some(key) = key {
            host["ansible_ssh_private_key_file"] = json!(key);
        }
        if let Some(interpreter) = directory.setting("ansible_python_interpreter") {
            host["ansible_python_interpreter"] = interpreter.into();
        }
        host["ironic_extra"] = json!(directory.node.spec.extra);
        Ok(json!({"ironic": {"hosts": {(directory.node.id.to_string()): host}}}))
    }

    fn all_variables(
        &self,
        files: &Files,
        address: &str,
        report: Option<&PlaybookAccessReport>,
    ) -> Result<Value, AttemptError> {
        let mut ironic = variables::of_node(self.directory, address);
        ironic.extend(self.variables.clone());
        // Without `partition_info`, Ironic's script overwrites a config drive on any disk, even a
        // protected one. The agent writes ours after the playbook in any case.
        let is_safe = ironic.contains_key("partition_info")
            || report.is_none_or(|it| !it.has_other_config_drive);
        if let Some(drive) = self.config_drive.as_ref().filter(|_| is_safe) {
            ironic.insert(
                "configdrive".into(),
                json!({"type": "file", "location": files.write("configdrive", drive)?}),
            );
        }
        // Our tool set has no udev, which Ironic's modules need for serial numbers and WWNs.
        if let Some(report) =
            report.filter(|it| !it.host_key.is_empty() && !it.root_device.is_empty())
        {
            ironic.insert("root_device_hints".into(), json!({"name": report.root_device}));
        }
        let mut all = inert(json!({"ironic": ironic}))?;
        if let Some(report) = report {
            let names =
                report.disks.iter().filter_map(|it| Path::new(&it.name).file_name()?.to_str());
            all["bessemer_disks"] = inert(names.collect())?;
            if has_ironic_form(&self.playbook) {
                all["ansible_devices"] = ALLOWED_DEVICES.into();
            }
        }
        Ok(all)
    }

    async fn execute(
        &self,
        context: &Context,
        job: &Job,
        command: Command,
    ) -> Result<Output, AttemptError> {
        let program = self.directory.config.ansible_playbook.display();
        let image = self.variables.get("image").unwrap_or(&Value::Null);
        let mut output = Output::for_host(job.node.to_string()).hiding(image);
        let mut on_line = |line: &[u8]| {
            if let Some(task) = output.read_line(&String::from_utf8_lossy(line)) {
                context.progress.note(
                    job.node,
                    Progress {
                        step: job.step.to_string(),
                        message: task.to_owned(),
                        ..Progress::default()
                    },
                );
            }
        };
        let entitled = Box::pin(context.cluster.entitled(job.node, job.epoch));
        let ended =
            context.programs.run_playbook(command, job.step.limit(), entitled, &mut on_line).await;
        let ended = ended.map_err(|error| {
            Failure::new(Reason::AnsibleNotFound, format!("cannot run {program}: {error}"))
        })?;
        let (status, errors) = ended.map_err(|cut| match cut {
            Cut::Io(error) => {
                AttemptError::Transient(format!("cannot wait for {program}: {error}"))
            }
            Cut::Stopped | Cut::TimedOut => AttemptError::Transient(format!("{program} timed out")),
        })?;
        // After a failed task, the standard error has only warnings.
        let cause = if output.error.is_empty() {
            output.masked(&errors.as_reason())
        } else {
            output.error.clone()
        };
        let mut message = format!("{self} ended with {status}{cause}");
        match status.code() {
            Some(0) => return Ok(output),
            // It is killed when this conductor stalls, and may have lost the node.
            None => return Err(AttemptError::Transient(message)),
            Some(127) => return Err(Failure::new(Reason::AnsibleNotFound, message).into()),
            // The exit status is the same as for a syntax error.
            Some(_) if output.is_unreachable => {
                if self.unreachable_since.get_or_init(Instant::now).elapsed() < LOGIN_TIMEOUT {
                    return Err(AttemptError::Transient(message));
                }
                message += "; `deploy/ramdisk/build --ansible` builds a ramdisk with an SSH login";
            }
            Some(_) => {}
        }
        Err(Failure::new(Reason::PlaybookFailed, message).into())
    }
}
