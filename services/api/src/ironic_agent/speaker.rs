//! Speaking for an agent: a session with whichever conductor drives its node, whose tasks are commands to the agent.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::ids::NodeId;
use bessemer_domain::node::{Argument, ArgumentType, Node, OfferedStep, Step};
use bessemer_domain::task::Ending;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::v1::{AgentHello, Inventory, Progress, TaskFailed, TaskSucceeded};
use bessemer_runtime::chain;
use bessemer_session::{Agent, RunningTask, Sessions, Wanted, step_of};
use bessemer_wire::{inventory, step};
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio::time::interval;

use super::commands::{CommandError, Commands};
use super::work::{self, Refusal};
use crate::api::Api;

/// Between two sessions.
const PAUSE: Duration = Duration::from_secs(1);

/// How often the agent is asked whether it is there, and how often in vain until it counts as gone.
const LOOK_EVERY: Duration = Duration::from_secs(5);
const LOOKS_MAX: u32 = 3;

/// Speaks for the agent until it is gone, or another one is the node's.
pub(super) async fn speak(api: Arc<Api>, node: NodeId, token: String, commands: Commands) {
    let serving = serve(&api, node, &token, &commands);
    tokio::select! {
        () = serving => {}
        error = until_gone(&commands) => {
            let error = chain(&error);
            tracing::warn!(node.id = %node, error, "no way to ironic-python-agent's callback_url");
        }
    }
}

/// Whether the node's inspection waits for an agent to say what the machine is made of.
pub(super) fn awaits_inventory(node: &Node) -> bool {
    node.current_step().is_some_and(|(.., planned)| planned.step == Step::PrepareInspection)
}

/// Speaks for an agent that has told its inventory and takes no commands yet, until the inspection has that.
pub(super) async fn tell_inventory(
    api: Arc<Api>,
    node: NodeId,
    token: String,
    inventory: Inventory,
) {
    let hello = AgentHello { inventory: Some(inventory), ..hello(node, &token) };
    let mut applied = api.ledger.applied();
    let taken = async {
        let is_awaited = || api.ledger.look(|state| state.node(node).is_some_and(awaits_inventory));
        while is_awaited() && applied.changed().await.is_ok() {}
    };
    tokio::select! {
        () = attend(&api, node, hello, None) => {}
        () = taken => {}
    }
}

async fn until_gone(commands: &Commands) -> CommandError {
    let mut looks = interval(LOOK_EVERY);
    let mut in_vain = 0;
    loop {
        looks.tick().await;
        match commands.look().await {
            Ok(()) => in_vain = 0,
            Err(error) if in_vain + 1 == LOOKS_MAX => return error,
            Err(_) => in_vain += 1,
        }
    }
}

async fn serve(api: &Arc<Api>, node: NodeId, token: &str, commands: &Commands) {
    let (steps, plugin_faults) = match offered(api, node, commands).await {
        Ok(steps) => (steps, Vec::new()),
        Err(error) => {
            let error = chain(&error);
            tracing::warn!(node.id = %node, error, "steps of ironic-python-agent not known");
            (Vec::new(), vec![format!("its steps are not known: {error}")])
        }
    };
    let steps = steps.iter().map(step::offered_to_proto).collect();
    let hello = AgentHello { steps, plugin_faults, ..hello(node, token) };
    attend(api, node, hello, Some(commands.clone())).await;
}

fn hello(node: NodeId, token: &str) -> AgentHello {
    AgentHello {
        node_id: node.to_string(),
        token: token.to_owned(),
        agent_version: "ironic-python-agent".to_owned(),
        // It reads `skip_block_devices` from the node's properties.
        honours_disk_policy: true,
        ..AgentHello::default()
    }
}

/// Holds sessions with whichever conductor drives the node, for as long as that has an agent.
async fn attend(api: &Arc<Api>, node: NodeId, hello: AgentHello, commands: Option<Commands>) {
    let mut sessions = Sessions::new(PythonAgent { api: Arc::clone(api), node, commands }, 0);
    // Whose agent it is, and who drives the node, may change at any time.
    while let Some((address, recorded)) = api.ledger.look(|state| {
        let known = state.node(node)?;
        known.agent.as_ref()?;
        let conductor = state.conductor(state.owner(known)?)?;
        // It tells what the machine is made of only when it inspects; what an earlier one found is no inspection's result.
        let recorded = known.inventory.as_deref().filter(|_| !awaits_inventory(known));
        Some((conductor.registration.address.clone(), recorded.map(inventory::to_proto)))
    }) {
        let mut hello = hello.clone();
        hello.inventory = hello.inventory.or(recorded);
        let transport = &api.ironic_agents.transport;
        let Err(end) = sessions.serve(transport, &address, hello, &mut false).await;
        tracing::info!(node.id = %node, conductor.address = address, reason = %end, "session ended");
        tokio::time::sleep(PAUSE).await;
    }
}

/// The steps of the agent's hardware managers.
async fn offered(
    api: &Api,
    node: NodeId,
    commands: &Commands,
) -> Result<Vec<OfferedStep>, CommandError> {
    let mut by_name = BTreeMap::new();
    for (command, key) in
        [("clean.get_clean_steps", "clean_steps"), ("deploy.get_deploy_steps", "deploy_steps")]
    {
        let listed = commands.run(command, work::node_and_ports(api, node)).await?;
        let managers = listed[key].as_object().into_iter().flatten();
        let steps = managers.flat_map(|(_, steps)| steps.as_array().into_iter().flatten());
        for mut step in steps.filter_map(offered_step) {
            // A priority makes a step part of a `custom-agent` deployment, which a clean step must never be.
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

/// An ironic-python-agent, as the session has it.
struct PythonAgent {
    api: Arc<Api>,
    node: NodeId,
    /// None before it has said where it takes them.
    commands: Option<Commands>,
}

/// A task that is a command to it. The agent knows no progress, and cannot be stopped.
struct Commanded {
    task_id: String,
    step: String,
    work: JoinHandle<Result<TaskSucceeded, Refusal>>,
}

impl Agent for PythonAgent {
    type Running = Commanded;

    fn begin(&mut self, wanted: Wanted) -> Commanded {
        let step = step_of(wanted.task.as_ref());
        tracing::info!(node.id = %self.node, task.id = wanted.task_id, step, "told to ironic-python-agent");
        let (api, node, commands) = (Arc::clone(&self.api), self.node, self.commands.clone());
        let task = wanted.task;
        let work = tokio::spawn(async move {
            let message = "ironic-python-agent has not said yet where it takes commands".to_owned();
            let commands = commands.ok_or(Refusal { reason: "AGENT_SILENT", message })?;
            work::perform(&api, node, &commands, task).await
        });
        Commanded { task_id: wanted.task_id, step, work }
    }

    /// Kept by the agent's boot: a new one has a new token, and is spoken for anew.
    fn keep_epoch(&mut self, _epoch: u64) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(())
    }

    /// It does not say.
    fn resident_bytes(&self) -> u64 {
        0
    }
}

impl RunningTask for Commanded {
    fn task_id(&self) -> &str {
        &self.task_id
    }

    fn progress(&mut self) -> Progress {
        let message = "ironic-python-agent is at work, and does not tell how far it is".to_owned();
        Progress { step: self.step.clone(), message, ..Progress::default() }
    }

    /// It was told a URL of the content, which any packing has.
    fn tell(&self, _task: Option<&Task>) -> bool {
        true
    }

    fn stop(&self) {
        self.work.abort();
    }

    async fn ended(&mut self) -> Ending<Update> {
        let failed = |reason: &str, message: String| {
            Update::Failed(TaskFailed { reason: reason.to_owned(), message })
        };
        match (&mut self.work).await {
            Ok(Ok(done)) => Ending::Final(Update::Succeeded(done)),
            Ok(Err(Refusal { reason, message })) => Ending::Final(failed(reason, message)),
            Err(_stopped) => Ending::Cancelled(failed("CANCELLED", "it was stopped".to_owned())),
        }
    }
}

impl Drop for Commanded {
    fn drop(&mut self) {
        self.work.abort();
    }
}
