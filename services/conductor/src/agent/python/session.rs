//! The session of one ironic-python-agent, whose tasks become its commands.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::agent::{Argument, ArgumentType, OfferedStep};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::process::task::TaskEnd;
use bessemer_domain::{Reason, State};
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::v1::{AgentHello, Inventory, Progress, TaskFailed, TaskSucceeded};
use bessemer_runtime::chain;
use bessemer_session::{Agent, RunningTask, Sessions, Wanted, step_of};
use bessemer_wire::python_agent::awaits_inventory;
use bessemer_wire::{inventory, step};
use futures::StreamExt;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::task::JoinHandle;
use tokio::time::{interval, timeout};
use tokio_stream::wrappers::ReceiverStream;

use super::commands::{CommandError, Commands};
use super::work::{self, Refusal};
use crate::agent::sessions::PYTHON_AGENT;
use crate::cluster::replica::Replica;
use crate::http::config_drives::DriveSettings;

/// Pause before a session is opened again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How long the replica may lag behind the member that relayed a request.
const REPLICA_LAG_MAX: Duration = Duration::from_secs(5);

/// An agent that fails `FAILED_PROBES_MAX` consecutive probes is considered gone.
const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const FAILED_PROBES_MAX: u32 = 3;

/// The conductor in which the adapters run.
pub(super) struct Host {
    pub(super) sessions: crate::agent::sessions::Sessions,
    pub(super) drives: DriveSettings,
}

/// Runs until the agent is gone or replaced, or another conductor has its node.
pub(super) async fn run(host: Arc<Host>, node: NodeId, token: String, commands: Commands) {
    tokio::select! {
        () = serve(&host, node, &token, &commands) => {}
        error = until_gone(&commands) => {
            let error = chain(&error);
            tracing::warn!(node.id = %node, error, "cannot reach ironic-python-agent's callback_url");
        }
    }
}

/// Holds a session for an agent that takes no commands yet, until the inspection has its inventory.
pub(super) async fn report_inventory(
    host: Arc<Host>,
    node: NodeId,
    token: String,
    inventory: Inventory,
) {
    let hello = AgentHello { inventory: Some(inventory), ..hello(node, &token) };
    let recorded = host
        .sessions
        .cluster
        .replica
        .until(|state| (!state.node(node).is_some_and(awaits_inventory)).then_some(()));
    tokio::select! {
        () = hold_sessions(&host, node, hello, None) => {}
        () = recorded => {}
    }
}

async fn until_gone(commands: &Commands) -> CommandError {
    let mut probes = interval(PROBE_INTERVAL);
    let mut failed = 0;
    loop {
        probes.tick().await;
        match commands.look().await {
            Ok(()) => failed = 0,
            Err(error) if failed + 1 == FAILED_PROBES_MAX => return error,
            Err(_) => failed += 1,
        }
    }
}

async fn serve(host: &Host, node: NodeId, token: &str, commands: &Commands) {
    let (steps, plugin_faults) = match offered(&host.sessions.cluster.replica, node, commands).await
    {
        Ok(steps) => (steps, Vec::new()),
        Err(error) => {
            let error = chain(&error);
            tracing::warn!(node.id = %node, error, "cannot list the steps of ironic-python-agent");
            (Vec::new(), vec![format!("cannot list its steps: {error}")])
        }
    };
    let steps = steps.iter().map(step::offered_to_proto).collect();
    let hello = AgentHello { steps, plugin_faults, ..hello(node, token) };
    hold_sessions(host, node, hello, Some(commands.clone())).await;
}

fn hello(node: NodeId, token: &str) -> AgentHello {
    AgentHello {
        node_id: node.to_string(),
        token: token.to_owned(),
        agent_version: PYTHON_AGENT.to_owned(),

        ..AgentHello::default()
    }
}

/// Opens one session after another, for as long as the token is the node's and the node is this
/// conductor's.
async fn hold_sessions(host: &Host, node: NodeId, hello: AgentHello, commands: Option<Commands>) {
    let mut sessions = Sessions::new(
        PythonAgent {
            drives: host.drives.clone(),
            replica: host.sessions.cluster.replica.clone(),
            node,
            commands,
        },
        0,
    );
    let digest = hex::encode(Sha256::digest(&hello.token));
    let recorded_inventory = |state: &State| {
        let node = state.node(node)?;
        let is_ours = node.agent.as_ref()?.token_digest == digest
            && state.owner(node)? == &host.sessions.cluster.own.id;
        // The agent sends an inventory only for an inspection, which must not get an earlier one.
        is_ours.then(|| {
            node.inventory.as_deref().filter(|_| !awaits_inventory(node)).map(inventory::to_proto)
        })
    };
    while let Ok(recorded) =
        timeout(REPLICA_LAG_MAX, host.sessions.cluster.replica.until(recorded_inventory)).await
    {
        let mut hello = hello.clone();
        hello.inventory = hello.inventory.or(recorded);
        let open = |messages: ReceiverStream<_>| async {
            Ok(host.sessions.open(None, messages.map(Ok)).await?)
        };
        let Err(end) = sessions.serve_with(open, hello, &mut false).await;
        tracing::info!(node.id = %node, reason = %end, "session of ironic-python-agent ended");
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// The steps of the agent's hardware managers.
async fn offered(
    replica: &Replica,
    node: NodeId,
    commands: &Commands,
) -> Result<Vec<OfferedStep>, CommandError> {
    let mut by_name = BTreeMap::new();
    for (command, key) in
        [("clean.get_clean_steps", "clean_steps"), ("deploy.get_deploy_steps", "deploy_steps")]
    {
        let listed = commands.run(command, work::node_and_ports(replica, node)).await?;
        let managers = listed[key].as_object().into_iter().flatten();
        let steps = managers.flat_map(|(_, steps)| steps.as_array().into_iter().flatten());
        for mut step in steps.filter_map(offered_step) {
            // A priority makes a step part of a `custom-agent` deployment, which a clean step must
            // never be.
            if key == "clean_steps" {
                step.priority = 0;
            }
            by_name.insert(step.name.clone(), step);
        }
    }
    Ok(by_name.into_values().collect())
}

fn offered_step(step: &Value) -> Option<OfferedStep> {
    let argument = |(name, facts): (&String, &Value)| {
        let argument = Argument {
            kind: ArgumentType::Any,
            required: facts["required"] == true,
            description: facts["description"].as_str().unwrap_or_default().to_owned(),
        };
        (name.clone(), argument)
    };
    let args = step["argsinfo"].as_object().into_iter().flatten();
    Some(OfferedStep {
        name: step["step"].as_str()?.to_owned(),
        priority: step["priority"].as_u64().and_then(|it| it.try_into().ok()).unwrap_or_default(),
        args: args.map(argument).collect(),
        ..OfferedStep::default()
    })
}

/// The session's backend for an ironic-python-agent.
struct PythonAgent {
    drives: DriveSettings,
    replica: Replica,
    node: NodeId,
    /// `None` until the agent has reported its callback URL.
    commands: Option<Commands>,
}

/// A task that runs as an agent command. The agent reports no progress, and cannot cancel it.
struct CommandTask {
    task_id: String,
    step: String,
    work: JoinHandle<Result<TaskSucceeded, Refusal>>,
}

impl Agent for PythonAgent {
    type Running = CommandTask;

    fn begin(&mut self, wanted: Wanted) -> CommandTask {
        let step = step_of(wanted.task.as_ref());
        tracing::info!(node.id = %self.node, task.id = wanted.task_id, step, "sent to ironic-python-agent");
        let (replica, node, commands) = (self.replica.clone(), self.node, self.commands.clone());
        let task = wanted.task;
        let drives = self.drives.clone();
        let work = tokio::spawn(async move {
            let message = "ironic-python-agent has not reported its callback URL yet".to_owned();
            let commands = commands.ok_or(Refusal { reason: Reason::AgentSilent, message })?;
            work::perform(&replica, &drives, node, &commands, task).await
        });
        CommandTask { task_id: wanted.task_id, step, work }
    }

    /// The epoch need not be stored: each boot of the agent has a new token and a new adapter.
    fn keep_epoch(&mut self, _epoch: u64) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(())
    }

    /// The agent does not report its memory use.
    fn resident_bytes(&self) -> u64 {
        0
    }
}

impl RunningTask for CommandTask {
    fn task_id(&self) -> &str {
        &self.task_id
    }

    fn progress(&mut self) -> Progress {
        let message = "ironic-python-agent is working, and does not report progress".to_owned();
        Progress { step: self.step.clone(), message, ..Progress::default() }
    }

    /// Task updates do not matter: the agent's URL names the content, whichever pack holds it.
    fn tell(&self, _task: Option<&Task>) -> bool {
        true
    }

    fn stop(&self) {
        self.work.abort();
    }

    async fn ended(&mut self) -> TaskEnd<Update> {
        let failed = |reason: Reason, message: String| {
            Update::Failed(TaskFailed { reason: reason.as_str().to_owned(), message })
        };
        match (&mut self.work).await {
            Ok(Ok(done)) => TaskEnd::Final(Update::Succeeded(done)),
            Ok(Err(Refusal { reason, message })) => TaskEnd::Final(failed(reason, message)),
            Err(_stopped) => {
                TaskEnd::Cancelled(failed(Reason::Cancelled, "it was stopped".to_owned()))
            }
        }
    }
}

impl Drop for CommandTask {
    fn drop(&mut self) {
        self.work.abort();
    }
}
