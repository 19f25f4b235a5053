//! Health checks that run an operator's program, which the rollout names. The core ensures that the
//! name is a plain file name, and the conductor runs programs from only one directory.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_domain::State;
use bessemer_domain::model::ids::{NodeId, RolloutId};
use bessemer_process::{Cut, Process};
use tokio::process::Command;
use tokio::sync::Semaphore;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::error::Unhealthy;
use crate::cluster::Cluster;
use crate::config::HealthChecksConfig;

/// A program that exceeds this timeout is killed and retried.
const RUN_LIMIT: Duration = Duration::from_secs(60);

/// Delay before a retry for the same machine, because a process costs more than an HTTP request.
const PAUSE: Duration = Duration::from_secs(5);

/// Maximum number of concurrent programs.
const AT_ONCE: usize = 16;

/// Maximum length of the output line that an error quotes.
const SHOWN_CHARACTERS_MAX: usize = 400;

pub(super) struct Programs {
    dir: Option<PathBuf>,
    places: Semaphore,
}

impl Programs {
    pub(super) fn new(config: Option<HealthChecksConfig>) -> Self {
        let dir = config.map(|config| config.commands_dir);
        Self { dir, places: Semaphore::new(AT_ONCE) }
    }

    /// Runs a program for a machine. A failure is returned after [`PAUSE`].
    ///
    /// # Errors
    /// A message that describes how the program failed.
    pub(super) async fn run(
        &self,
        cluster: &Cluster,
        name: &str,
        rollout: RolloutId,
        node: NodeId,
    ) -> Result<(), Unhealthy> {
        let Some(dir) = &self.dir else {
            let conductor = &cluster.own.id;
            return Err(Unhealthy::NoCommands { conductor: conductor.to_string() });
        };
        let place = self.places.acquire().await;
        let Some(command) = command(&dir.join(name), &cluster.replica.state(), rollout, node)
        else {
            return Err(Unhealthy::Deleted);
        };
        let found = once(name, command).await;
        drop(place);
        if found.is_err() {
            sleep(PAUSE).await;
        }
        found
    }
}

/// The command, with the machine's details in its environment. `None` if the node was deleted.
fn command(program: &Path, state: &State, rollout: RolloutId, node: NodeId) -> Option<Command> {
    let node = state.node(node)?;
    let ports = state.ports().of(node.id).map(|port| port.spec.address.to_string());
    let interfaces = node.inventory.iter().flat_map(|inventory| &inventory.interfaces);
    let addresses = interfaces.flat_map(|interface| interface.addresses.iter().cloned());
    let instance = node.allocation.map(|allocation| allocation.to_string());
    let mut command = Command::new(program);
    command
        .env("BESSEMER_ROLLOUT_ID", rollout.to_string())
        .env("BESSEMER_NODE_ID", node.id.to_string())
        .env("BESSEMER_NODE_NAME", node.label())
        .env("BESSEMER_NODE_MAC_ADDRESSES", ports.collect::<Vec<_>>().join(" "))
        .env("BESSEMER_NODE_IP_ADDRESSES", addresses.collect::<Vec<_>>().join(" "))
        .env("BESSEMER_INSTANCE_UUID", instance.unwrap_or_default());
    Some(command)
}

async fn once(name: &str, command: Command) -> Result<(), Unhealthy> {
    let process = Process::spawn_watched(command)
        .map_err(|error| Unhealthy::Spawn { name: name.to_string(), error })?;
    let mut last_line = String::new();
    let hear = |line: &[u8]| {
        let line = String::from_utf8_lossy(line);
        if !line.trim().is_empty() {
            last_line = line.trim().chars().take(SHOWN_CHARACTERS_MAX).collect();
        }
    };
    let ended = process.finish(Vec::new(), RUN_LIMIT, &CancellationToken::new(), hear).await;
    let (how, last_line) = match &ended {
        Ok((status, _)) if status.success() => return Ok(()),
        // Prefer standard error, if the program has written to it.
        Ok((status, last_words)) => {
            (format!("ended with {status}"), last_words.last().unwrap_or(&last_line))
        }
        Err(Cut::Io(error)) => {
            return Err(Unhealthy::Wait { name: name.to_string(), error: error.to_string() });
        }
        Err(Cut::Stopped | Cut::TimedOut) => {
            (format!("was killed after {} s", RUN_LIMIT.as_secs()), last_line.as_str())
        }
    };
    let said = if last_line.is_empty() { String::new() } else { format!(": {last_line}") };
    Err(Unhealthy::Failed { name: name.to_string(), how, said })
}
