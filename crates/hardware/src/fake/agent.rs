//! Runs a real agent, as a process or a task, while a simulated machine is booted into the ramdisk.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use tokio_util::sync::CancellationToken;

use super::io;
use crate::HardwareError;

/// Timeout for a killed agent to exit. The kernel needs at most the time of one large disk write.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// An agent's boot parameters.
#[derive(Debug, Clone)]
pub struct AgentBoot {
    /// The members' URLs, for the node lookup.
    pub api_urls: Vec<String>,
    /// The CA certificate that an agent trusts, if it uses TLS.
    pub ca_file: Option<PathBuf>,
    /// The machine's network interfaces.
    pub mac_addresses: Vec<String>,
    /// The file that is the machine's disk.
    pub disk: PathBuf,
    /// Simulates the machine's memory, so it does not survive a power cycle.
    pub state_dir: PathBuf,
    /// Overrides the agent's plug-in directory.
    pub steps_dir: Option<PathBuf>,
}

/// Starts and stops agents.
#[derive(Debug, Clone)]
pub enum AgentRunner {
    /// A process of its own, which outlives this one.
    Program(PathBuf),
    /// A task in this process.
    InProcess(InProcessAgents),
}

/// Runs one agent until it is cancelled.
pub type RunAgent = dyn Fn(AgentBoot, CancellationToken) -> BoxFuture<'static, ()> + Send + Sync;

/// The agents that run as tasks, by state directory.
#[derive(Clone)]
pub struct InProcessAgents {
    run: Arc<RunAgent>,
    running: Arc<Mutex<HashMap<PathBuf, Running>>>,
}

struct Running {
    cancel: CancellationToken,
    task: tokio::task::JoinHandle<()>,
}

impl std::fmt::Debug for InProcessAgents {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("InProcessAgents").finish_non_exhaustive()
    }
}

impl InProcessAgents {
    /// `run` is called for each agent that is started.
    #[must_use]
    pub fn new(run: Arc<RunAgent>) -> Self {
        Self { run, running: Arc::default() }
    }

    fn start(&self, boot: AgentBoot) {
        let cancel = CancellationToken::new();
        let machine = boot.state_dir.clone();
        let task = tokio::spawn((self.run)(boot, cancel.clone()));
        self.running.lock().insert(machine, Running { cancel, task });
    }

    async fn stop(&self, boot: &AgentBoot) {
        let running = self.running.lock().remove(&boot.state_dir);
        if let Some(Running { cancel, task }) = running {
            cancel.cancel();
            task.abort();
            // An aborted task returns an error; either way it has ended.
            task.await.ok();
        }
    }
}

impl AgentRunner {
    pub(super) fn start(&self, machine: &Path, boot: AgentBoot) -> Result<(), HardwareError> {
        match self {
            Self::Program(program) => spawn(program, machine, &boot),
            Self::InProcess(agents) => {
                agents.start(boot);
                Ok(())
            }
        }
    }

    pub(super) async fn stop(&self, boot: &AgentBoot) -> Result<(), HardwareError> {
        match self {
            Self::Program(_) => kill(boot).await,
            Self::InProcess(agents) => {
                agents.stop(boot).await;
                Ok(())
            }
        }
    }
}

fn spawn(program: &Path, machine: &Path, boot: &AgentBoot) -> Result<(), HardwareError> {
    let log_path = machine.join("agent.log");
    let log = fs::OpenOptions::new()
        .create(true)
        .append(true)
        .open(&log_path)
        .map_err(io("open", &log_path))?;
    let mut command = tokio::process::Command::new(program);
    for url in &boot.api_urls {
        command.arg("--api-url").arg(url);
    }
    if let Some(ca_file) = &boot.ca_file {
        command.arg("--ca-file").arg(ca_file);
    }
    for address in &boot.mac_addresses {
        command.arg("--mac").arg(address);
    }
    command.arg("--disk").arg(&boot.disk).arg("--state-dir").arg(&boot.state_dir);
    if let Some(steps_dir) = &boot.steps_dir {
        command.arg("--steps-dir").arg(steps_dir);
    }
    // The machine is simulated on this host, so rescue must not enable a login.
    command.arg("--rescue-program").arg("/bin/true");
    // A separate process group, so that signals for the conductor do not reach the agent.
    command.process_group(0).stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    let agent = command.spawn().map_err(io("start", program))?;
    // `spawn` can return just before /proc shows the arguments by which the agent is found later.
    while let Some(pid) = agent.id()
        && fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.is_empty())
        && !is_zombie(pid)
    {
        std::thread::yield_now();
    }
    Ok(())
}

/// Whether a process has exited, even if it has not been reaped yet.
fn is_zombie(pid: u32) -> bool {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_none_or(|(_, rest)| rest.starts_with('Z'))
}

async fn kill(boot: &AgentBoot) -> Result<(), HardwareError> {
    let deadline = tokio::time::Instant::now() + EXIT_TIMEOUT;
    loop {
        let agents = agents_of(boot)?;
        if agents.is_empty() {
            return Ok(());
        }
        if tokio::time::Instant::now() > deadline {
            let source = std::io::Error::from(std::io::ErrorKind::TimedOut);
            let path = boot.disk.clone();
            return Err(HardwareError::Io { action: "kill the agent that writes", path, source });
        }
        for agent in agents {
            // The process may have exited already.
            kill_process(agent, Signal::KILL).ok();
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// The machine's agents and their plug-ins, all of which a power-off must kill. Agents are
/// identified by the state directory on their command line, which is visible before `spawn`
/// returns. A list of PIDs could miss one if this process died while writing it.
fn agents_of(boot: &AgentBoot) -> Result<Vec<Pid>, HardwareError> {
    let proc = Path::new("/proc");
    let state_dir = boot.state_dir.as_os_str().as_encoded_bytes();
    let mut agents = Vec::new();
    for entry in fs::read_dir(proc).map_err(io("list", proc))?.flatten() {
        let pid = entry.file_name().to_str().and_then(|name| name.parse().ok());
        let Some(pid) = pid.and_then(Pid::from_raw) else { continue };
        // A process that ended meanwhile has no command line.
        let Ok(line) = fs::read(entry.path().join("cmdline")) else { continue };
        let words: Vec<_> = line.split(|byte| *byte == 0).collect();
        let is_agent = words.windows(2).any(|it| it[0] == b"--state-dir" && it[1] == state_dir);
        if is_agent || is_started_by_agent(&entry.path(), state_dir) {
            agents.push(pid);
        }
    }
    Ok(agents)
}

/// Whether a process belongs to a plug-in, judging by the state directory that the agent puts in
/// its environment.
fn is_started_by_agent(process: &Path, state_dir: &[u8]) -> bool {
    let environment = fs::read(process.join("environ")).unwrap_or_default();
    environment
        .split(|byte| *byte == 0)
        .any(|it| it.strip_prefix(b"BESSEMER_AGENT_STATE_DIR=") == Some(state_dir))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn starts_and_kills_agent_process() {
        let home = tempfile::tempdir().unwrap();
        let program = home.path().join("agent");
        fs::write(&program, "#!/bin/sh\nwhile :; do sleep 1; done\n").unwrap();
        fs::set_permissions(&program, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        let boot = AgentBoot {
            api_urls: vec!["http://127.0.0.1:1".to_owned()],
            ca_file: None,
            mac_addresses: Vec::new(),
            disk: home.path().join("disk"),
            state_dir: home.path().join("memory"),
            steps_dir: None,
        };
        let runner = AgentRunner::Program(program);
        runner.start(home.path(), boot.clone()).unwrap();
        assert!(!agents_of(&boot).unwrap().is_empty());
        for _ in 0..2 {
            runner.stop(&boot).await.unwrap();
            assert!(agents_of(&boot).unwrap().is_empty());
        }
    }
}
