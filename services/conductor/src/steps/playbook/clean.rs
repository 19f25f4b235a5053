//! The clean steps of an `ansible` node: tags of its clean playbook, listed in a file.

use bessemer_domain::deployment::DeployInterface;
use bessemer_domain::model::JsonMap;
use bessemer_domain::node::Node;
use bessemer_domain::plan::{PlanKind, RequestedStep, Step};
use bessemer_domain::{CommandBody, Reason};
use serde::Deserialize;
use serde_json::Value;

use super::directory::{Directory, has_ironic_form};
use super::runner::{Run, close_login};
use crate::steps::common::context::{Context, node_of};
use crate::steps::common::job::{Failure, Job};
use crate::steps::common::{checkpoint, read_back};

const PLAYBOOK: &str = "ansible_clean_playbook";
const STEPS: &str = "ansible_clean_steps_config";

/// An entry of Ironic's `clean_steps.yaml`.
#[derive(Deserialize)]
pub(crate) struct CleanStep {
    pub(crate) name: String,
    interface: String,
    #[serde(default)]
    priority: u32,
    #[serde(default)]
    args: Value,
}

/// The steps that playbooks offer for the node's present cleaning.
pub(crate) fn offered(context: &Context, node: &Node) -> Result<Vec<CleanStep>, Failure> {
    let cleans = node
        .plan
        .as_ref()
        .is_some_and(|it| [PlanKind::Clean, PlanKind::ManualClean].contains(&it.kind));
    let is_named = [PLAYBOOK, STEPS].iter().any(|key| node.spec.driver_info.contains_key(*key));
    if !cleans
        || node.spec.deploy_interface() != DeployInterface::Ansible
        || (context.settings.ansible.is_none() && !is_named)
    {
        return Ok(Vec::new());
    }
    let directory = Directory::of(context, node)?;
    let file = match directory.setting(PLAYBOOK) {
        None | Some("clean.yaml") => directory.optional(STEPS, "clean_steps.yaml")?,
        Some(_) => Some(directory.required(STEPS, "clean_steps.yaml")?),
    };
    let Some(file) = file else { return Ok(Vec::new()) };
    directory.required(PLAYBOOK, "clean.yaml")?;
    let unreadable = |error: &dyn std::error::Error| {
        Failure::new(Reason::NoPlaybook, format!("{}: {error}", file.display()))
    };
    let text = std::fs::read(&file)
        .and_then(|it| bessemer_runtime::text::decode(&it))
        .map_err(|it| unreadable(&it))?;
    let options = serde_saphyr::options! { with_snippet: false };
    let steps: Vec<CleanStep> =
        serde_saphyr::from_str_with_options(&text, options).map_err(|it| unreadable(&it))?;
    if let Some(step) = steps
        .iter()
        .find(|it| it.args["tags"]["required"] == true && it.args["tags"]["value"].is_null())
    {
        return Err(Failure::new(
            Reason::NoPlaybook,
            format!("{}: step `{}` needs args.tags.value", file.display(), step.name),
        ));
    }
    Ok(steps.into_iter().filter(|step| step.interface == "deploy").collect())
}

/// Adds the steps with a priority to an automated cleaning. The site decides on the erase steps.
pub(crate) async fn add_steps(context: &Context, job: &Job, node: &Node) -> Result<(), Failure> {
    let own = offered(context, node)?
        .into_iter()
        .filter(|it| it.priority > 0 && Step::clean_step(&it.name).is_err());
    let limit_seconds = Some(Step::RunPlaybook.limit().as_secs());
    let steps: Vec<_> = own
        .map(|it| RequestedStep {
            step: it.name,
            args: JsonMap::new(),
            priority: it.priority,
            limit_seconds,
        })
        .collect();
    if steps.is_empty() || node.plan.as_ref().is_none_or(|plan| plan.kind != PlanKind::Clean) {
        return Ok(());
    }
    let extend =
        CommandBody::ExtendPlan { node: job.node, epoch: job.epoch.0, plan: job.plan, steps };
    context
        .cluster
        .propose(extend)
        .await
        .map_err(|rejection| Failure::new(Reason::StepsRefused, rejection.to_string()))
}

/// Runs the clean playbook for the job's step. Returns whether it has that step.
pub(crate) async fn run(context: &Context, job: &Job) -> Result<bool, Failure> {
    let node = node_of(context, job)?;
    let Some(step) = offered(context, &node)?.into_iter().find(|it| it.name == job.step.name())
    else {
        return Ok(false);
    };
    checkpoint::once(context, job, "playbook", Box::pin(run_step(context, job, &node, &step)))
        .await?;
    Ok(true)
}

async fn run_step(
    context: &Context,
    job: &Job,
    node: &Node,
    step: &CleanStep,
) -> Result<(), Failure> {
    let directory = Directory::of(context, node)?;
    let mut run = Run::new(&directory, directory.required(PLAYBOOK, "clean.yaml")?);
    let mut args = job.step.requested().map(|it| it.args.clone()).unwrap_or_default();
    let tags = args.remove("tags").unwrap_or_else(|| step.args["tags"]["value"].clone());
    // Without tags the whole playbook runs, so wrong ones must not read as none.
    run.tags = match serde_json::from_value::<Option<Vec<String>>>(tags) {
        Ok(tags) if args.is_empty() => tags.unwrap_or_default(),
        _ => {
            return Err(Failure::new(
                Reason::StepArguments,
                format!("step `{}` takes one argument: `tags`, a list of text", step.name),
            ));
        }
    };
    let protects_disks =
        context.cluster.replica.look(|state| state.disk_policy(node))?.protects_disks();
    let is_unsafe = close_login(context, job).await?.map_or(protects_disks, |it| {
        it.has_other_disks
            && (directory.setting(PLAYBOOK).is_none() || !has_ironic_form(&run.playbook))
    });
    // Nothing can keep a playbook off a disk, so the operator has to vouch for it.
    if is_unsafe {
        let message = format!(
            "{run} was not run, because the machine has protected or remote disks; if it writes \
             only to `ansible_devices`, name it in driver_info.{PLAYBOOK}"
        );
        if job.step.requested().is_some() {
            return Err(Failure::new(Reason::ProtectedDiskAtRisk, message));
        }
        return read_back::note(context, job, message).await;
    }
    let output = run.complete(context, job).await?;
    close_login(context, job).await?;
    read_back::note(context, job, format!("{run}: {output}")).await
}
