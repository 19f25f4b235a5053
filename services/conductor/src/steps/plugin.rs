//! Steps that the agent's plug-ins implement.

use bessemer_domain::agent::check_offered;
use bessemer_domain::deployment::{ConfigDrive, DeployInterface};
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::Node;
use bessemer_domain::plan::queries::begun;
use bessemer_domain::plan::{
    AGENT_PRIORITIES, Plan, PlanKind, RequestedStep, STEP_ARGS_BYTES_MAX, StepResult, StepStatus,
};
use bessemer_domain::{CommandBody, Reason};
use bessemer_proto::v1::PluginTask;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_succeeded::Result as TaskResult;
use bessemer_secrets::{Section, opened_step};
use serde_json::{Value, json};

use super::agent::agent_task::{follow, start, unexpected};
use super::agent::boot_agent;
use super::common::context::{Context, deploy_plan, node_of, values_of};
use super::common::job::{Failure, Job};
use super::{config_drive, playbook};
use crate::agent::sessions::Session;

/// Checks that the agent offers the plan's steps as requested.
pub(super) fn check_offered_by(
    context: &Context,
    session: &Session,
    node: &Node,
) -> Result<(), Failure> {
    let plans = [node.plan.clone(), deploy_plan(node)];
    let requested = plans.iter().flatten().flat_map(Plan::plugin_steps);
    let by_playbook = playbook::clean::offered(context, node)?;
    let requested = requested.filter(|step| by_playbook.iter().all(|it| it.name != step.step));
    let opened = requested.map(|step| opened(context, node, step));
    let requested = opened.collect::<Result<Vec<_>, _>>()?;
    check_offered(&requested, &session.steps).map_err(|mut problem| {
        for fault in &*session.plugin_faults {
            problem.message += &format!("; unusable plug-in: {fault}");
        }
        problem.into()
    })
}

/// Adds the agent's own steps to a `custom-agent` deployment whose request names none: those with a
/// priority at which the agent runs, as in Ironic.
pub(super) async fn add_agent_steps(
    context: &Context,
    job: &Job,
    session: &Session,
    node: &Node,
) -> Result<(), Failure> {
    if !node.deployment.as_ref().is_some_and(|deployment| deployment.spec.runs_agent_steps()) {
        return Ok(());
    }
    let steps = agent_steps(session)?;
    let extend =
        CommandBody::ExtendPlan { node: job.node, epoch: job.epoch.0, plan: job.plan, steps };
    context
        .cluster
        .propose(extend)
        .await
        .map_err(|rejection| Failure::new(Reason::StepsRefused, rejection.to_string()))
}

/// The agent's own deploy steps, of which there must be one.
pub(super) fn agent_steps(session: &Session) -> Result<Vec<RequestedStep>, Failure> {
    let own = session.steps.iter().filter(|step| AGENT_PRIORITIES.contains(&step.priority));
    let steps: Vec<_> = own
        .map(|step| RequestedStep {
            step: step.name.clone(),
            args: JsonMap::new(),
            priority: step.priority,
            limit_seconds: None,
        })
        .collect();
    if steps.is_empty() {
        let faults: String = session.plugin_faults.iter().flat_map(|fault| ["; ", fault]).collect();
        let message = format!(
            "nothing would write the disk: the agent has no deploy step with a priority from {} to {}, and deploy_steps names none{faults}",
            AGENT_PRIORITIES.start(),
            AGENT_PRIORITIES.end()
        );
        return Err(Failure::new(Reason::NoDeploySteps, message));
    }
    check_offered(&steps, &session.steps)?;
    Ok(steps)
}

/// Runs the step on the agent once, across lost sessions. The result is stored on the machine, and
/// the agent is informed if the machine has rebooted since the step began.
pub(super) async fn run(
    context: &Context,
    job: &Job,
    step: &RequestedStep,
) -> Result<StepResult, Failure> {
    if playbook::clean::run(context, job).await? {
        return Ok(StepResult::Done);
    }
    loop {
        let session =
            boot_agent::connected(context, job, context.settings.limits.silence()).await?;
        let node = node_of(context, job)?;
        check_offered_by(context, &session, &node)?;
        let task = Task::Plugin(task(context, &node, &opened(context, &node, step)?)?);
        if let Some(updates) = start(context, job, &session, began_before_boot(&node), task).await?
            && let Some(end) = follow(context, job, updates).await
        {
            return result(job, end?.as_ref());
        }
        job.note_retry("the agent's session ended; waiting for it to come back".to_owned());
    }
}

/// The step with its secrets unsealed. They are sent to the agent and never stored.
pub(super) fn opened(
    context: &Context,
    node: &Node,
    step: &RequestedStep,
) -> Result<RequestedStep, Failure> {
    opened_step(context.settings.keys.as_ref(), node.id, step)
        .map_err(|error| Failure::new(Reason::SecretNotOpened, error.to_string()))
}

/// Whether the step began before the agent was booted. Otherwise the agent knows its outcome.
fn began_before_boot(node: &Node) -> bool {
    let Some((.., planned)) = node.current_step() else { return true };
    match (&planned.status, &node.agent) {
        (StepStatus::Running { started_at, .. }, Some(agent)) => agent.at > *started_at,
        _ => true,
    }
}

fn task(context: &Context, node: &Node, step: &RequestedStep) -> Result<PluginTask, Failure> {
    let driver_info =
        values_of(context, node, Section::DriverInfo, |key| key.starts_with(FOR_AGENT))?;
    let mut input = input(node, &driver_info, step);
    if node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Deploy)
        && node
            .deployment
            .as_ref()
            .is_some_and(|it| it.spec.deploy_interface == DeployInterface::CustomAgent)
    {
        add_instance(context, node, &mut input)?;
    }
    let left = begun(node, context.cluster.now()).map(|begun| begun.left);
    let root_device = node.deployment.iter().flat_map(|it| it.spec.root_device.clone());
    Ok(PluginTask {
        step: step.step.clone(),
        input: input.to_string(),
        limit: left.and_then(|left| left.try_into().ok()),
        root_device: root_device.collect(),
        disk_policy: None,
    })
}

/// Adds what an installer needs: `instance_info`, and the config drive as a volume and in parts.
fn add_instance(context: &Context, node: &Node, input: &mut Value) -> Result<(), Failure> {
    let mut info = values_of(context, node, Section::InstanceInfo, |key| key != "configdrive")?;
    info.extend(
        config_drive::encoded(context, node)?.map(|drive| ("configdrive".to_owned(), drive.into())),
    );
    input["deployment"]["config_drive"] = json!(
        config_drive::opened(context, node)?
            .deployment
            .and_then(|it| it.spec.config_drive)
            .map(|it| ConfigDrive { files: Vec::new(), ..it })
    );
    input["node"]["instance_info"] = info.into();
    Ok(())
}

/// The prefix of the `driver_info` keys that are passed to the agent, as in Ironic.
const FOR_AGENT: &str = "agent_";

/// The plug-in's input, except for the fields that the agent adds.
fn input(node: &Node, driver_info: &JsonMap, step: &RequestedStep) -> Value {
    let deployment = node.deployment.as_ref().map(|deployment| {
        json!({
            "id": deployment.id,
            "deploy_interface": deployment.spec.deploy_interface,
            "image": deployment.spec.image,
            "root_device_hints": deployment.spec.root_device,
        })
    });
    json!({
        "step": step.step,
        "args": step.args,
        "node": {
            "id": node.id,
            "name": node.name,
            "driver_info": driver_info,
            "properties": node.spec.properties,
            "extra": node.spec.extra,
        },
        "deployment": deployment,
    })
}

fn result(job: &Job, result: Option<&TaskResult>) -> Result<StepResult, Failure> {
    let Some(TaskResult::Plugin(report)) = result else { return Err(unexpected(job, result)) };
    let object: Option<JsonMap> = Some(&report.result)
        .filter(|json| json.len() <= STEP_ARGS_BYTES_MAX)
        .and_then(|json| serde_json::from_str(json).ok());
    let wrong = || {
        let message = format!("the agent's result of {} is not a valid JSON object", job.step);
        Failure::new(Reason::AgentProtocol, message)
    };
    object.map(StepResult::Plugin).ok_or_else(wrong)
}
