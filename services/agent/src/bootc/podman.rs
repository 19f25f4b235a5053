//! Runs podman for one task, and keeps the end of its output.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use bessemer_domain::deployment::INSTALL_LOG_BYTES_MAX;
use bessemer_process::{Cut, Process};
use bessemer_proto::v1::PinnedContainer;
use serde_json::json;
use tokio::process::Command;
use tokio_util::sync::CancellationToken;

use crate::machine::Machine;
use crate::task::{Meter, TaskError};

/// Longer than any installation. The conductor enforces the step's real timeout.
const LIMIT: Duration = Duration::from_secs(6 * 3600);

const QUERY_TIMEOUT: Duration = Duration::from_secs(600);

/// podman, as one task uses it.
pub(super) struct Podman<'a> {
    program: &'a Path,
    name: String,
    log: Log,
    meter: &'a Meter,
    stop: &'a CancellationToken,
}

impl<'a> Podman<'a> {
    pub(super) fn new(
        program: &'a Path,
        task_id: &str,
        meter: &'a Meter,
        stop: &'a CancellationToken,
    ) -> Self {
        let name =
            format!("bessemer-{}", task_id.replace(|it: char| !it.is_ascii_alphanumeric(), "-"));
        Self { program, name, log: Log::default(), meter, stop }
    }

    /// The name of the task's container.
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// The end of the output so far.
    pub(super) fn log(&self) -> String {
        self.log.text()
    }

    /// Adds a line of the agent's own to the output.
    pub(super) fn note(&mut self, line: &str) {
        tracing::info!(line, "bootc installation");
        self.log.push_line(line);
    }

    /// The standard output of a short command; empty if it fails.
    pub(super) async fn output(&mut self, arguments: Vec<String>) -> Result<String, TaskError> {
        let mut command = Command::new(self.program);
        let output = tokio::time::timeout(
            QUERY_TIMEOUT,
            command.args(arguments).kill_on_drop(true).output(),
        );
        let output = self.stop.run_until_cancelled(output).await.ok_or(TaskError::Cancelled)?;
        let message =
            || format!("the container did not answer within {} s", QUERY_TIMEOUT.as_secs());
        let output = output
            .map_err(|_| TaskError::ContainerFailed { message: message() })?
            .map_err(|error| self.not_run(&error))?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
        }
        String::from_utf8_lossy(&output.stderr).lines().for_each(|line| self.note(line));
        Ok(String::new())
    }

    /// Pulls the container. The credentials are deleted before any of its code runs.
    pub(super) async fn pull(
        &mut self,
        machine: &Machine,
        container: &PinnedContainer,
        pull_secret: &str,
    ) -> Result<(), TaskError> {
        let mut arguments = vec!["pull".to_owned()];
        if container.insecure {
            arguments.push("--tls-verify=false".to_owned());
        }
        let host = container.reference.split('/').next().unwrap_or_default();
        let login = match pull_secret {
            "" => None,
            secret => {
                let logins = json!({ "auths": { host: { "auth": secret } } }).to_string();
                Some(machine.keep_secret("registry-login", &logins)?)
            }
        };
        arguments.extend(login.iter().map(|path| format!("--authfile={}", path.display())));
        arguments.push(container.reference.clone());
        let ended = self.run("podman pull", arguments).await;
        login.iter().for_each(|path| drop(std::fs::remove_file(path)));
        ended
    }

    /// Removes a leftover container of this task, killing its processes.
    pub(super) async fn remove(&self) -> Result<(), TaskError> {
        let mut command = Command::new(self.program);
        command.args(["rm", "--force", "--ignore", "--time=0", &self.name]);
        let ended =
            command.kill_on_drop(true).output().await.map_err(|error| self.not_run(&error))?;
        if ended.status.success() {
            return Ok(());
        }
        let said = String::from_utf8_lossy(&ended.stderr);
        let message =
            format!("podman rm of {} ended with {}: {}", self.name, ended.status, said.trim());
        Err(TaskError::ContainerFailed { message })
    }

    pub(super) async fn run(
        &mut self,
        what: &str,
        arguments: Vec<String>,
    ) -> Result<(), TaskError> {
        self.meter.set_message(what);
        // podman reports progress on stderr and the container uses both streams. Merge them to keep
        // the order.
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "exec \"$@\" 2>&1", "sh"]).arg(self.program).args(arguments);
        let process = Process::spawn(command).map_err(|error| self.not_run(&error))?;
        let (log, meter) = (&mut self.log, self.meter);
        let push_line = |line: &[u8]| {
            let line = String::from_utf8_lossy(line);
            let line = line.trim_end();
            if !line.is_empty() {
                tracing::info!(line, "container prints");
                meter.set_message(line);
                log.push_line(line);
            }
        };
        let ended = process.finish(Vec::new(), LIMIT, self.stop, push_line).await;
        let failed = |how: String| TaskError::ContainerFailed {
            message: format!("{what} {how}; last output:\n{}", log.text()),
        };
        match ended {
            Ok((status, _)) if status.success() => Ok(()),
            Ok((status, _)) => Err(failed(format!("ended with {status}"))),
            Err(Cut::Stopped) => Err(TaskError::Cancelled),
            Err(Cut::TimedOut) => Err(failed(format!("was killed after {} s", LIMIT.as_secs()))),
            Err(Cut::Io(error)) => Err(failed(format!("cannot be waited for: {error}"))),
        }
    }

    fn not_run(&self, error: &std::io::Error) -> TaskError {
        let program = self.program.to_owned();
        match error.kind() {
            ErrorKind::NotFound => TaskError::NoPodman { program },
            _ => TaskError::ContainerFailed {
                message: format!("{} cannot be run: {error}", program.display()),
            },
        }
    }
}

/// The tail of the output.
#[derive(Debug, Default)]
struct Log {
    lines: VecDeque<String>,
    bytes: usize,
}

impl Log {
    fn push_line(&mut self, line: &str) {
        let line: String = line.chars().take(1024).collect();
        self.bytes += line.len() + 1;
        self.lines.push_back(line);
        while self.bytes > INSTALL_LOG_BYTES_MAX {
            let Some(first) = self.lines.pop_front() else { break };
            self.bytes -= first.len() + 1;
        }
    }

    fn text(&self) -> String {
        self.lines.iter().map(String::as_str).collect::<Vec<_>>().join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_keeps_only_its_end() {
        let mut log = Log::default();
        (0..10_000).for_each(|number| log.push_line(&format!("line {number}")));
        let text = log.text();
        assert!(text.len() <= INSTALL_LOG_BYTES_MAX && text.ends_with("line 9999"));
    }
}
