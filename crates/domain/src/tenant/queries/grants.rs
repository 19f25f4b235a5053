//! Refuses a project the deploy interfaces and steps that the site has not granted to it.

use uuid::Uuid;

use super::{Refusal, denied};
use crate::deployment::DeploymentSpec;
use crate::machine::State;
use crate::model::ids::PlanId;
use crate::node::{Node, NodeSpec};
use crate::order::Action;
use crate::plan::{Plan, Step};
use crate::site::grants::DEPLOY_RAMDISK;
use crate::site::settings::{Key, PROJECT_INTERFACES, PROJECT_SOURCES, PROJECT_STEPS};
use crate::tenant::rules::grants::{
    RAMDISK_KEYS, Risk, is_in_template, risk_of_interface, risk_of_step,
};

/// The sources that only the site can read.
const PRIVATE_SOURCES: [&str; 2] = ["file:///bessemer-uploads/", "s3://"];

/// A project's request for a node.
struct Request<'a> {
    state: &'a State,
    project: &'a str,
    node: &'a Node,
}

impl Request<'_> {
    fn require(
        &self,
        key: Key<String>,
        value: &str,
        action: &str,
        risk: Risk,
    ) -> Result<(), Refusal> {
        let Self { state, project, node } = *self;
        if state.site().grants(key, project, value) {
            return Ok(());
        }
        let alternative = if key.name == PROJECT_STEPS.name {
            ", or offer it in a runbook or template"
        } else {
            ""
        };
        let reason = format!(
            "{}; an admin can add `{project}:{value}` to the site setting {key}{alternative}",
            risk.describe()
        );
        Err(denied(Some(project), action, node, &reason))
    }

    fn check_step(&self, step: &Step) -> Result<(), Refusal> {
        let Some(risk) = risk_of_step(step) else { return Ok(()) };
        if is_in_template(self.state, self.project, self.node, step) {
            return Ok(());
        }
        let name = step.asked().map_or_else(|| step.to_string(), |it| it.step.clone());
        self.require(PROJECT_STEPS, &name, &format!("run the step `{name}` on"), risk)
    }

    /// The image cache matches the prefixes, but only once the node has left `active`. A project
    /// without any is sure to be refused there.
    fn check_rebuild(&self, spec: &DeploymentSpec) -> Result<(), Refusal> {
        let Self { state, project, node } = *self;
        let source = spec.image.as_ref().map_or("", |it| &it.source);
        let is_private = PRIVATE_SOURCES.iter().any(|it| source.starts_with(it));
        if is_private && state.site().granted_sources(project).is_empty() {
            let reason = format!(
                "its image is an upload or an S3 object; name another image, or have an admin add \
                 `{project}:PREFIX` to the site setting {PROJECT_SOURCES}"
            );
            return Err(denied(Some(project), "rebuild", node, &reason));
        }
        self.check_deployment(spec)
    }

    fn check_deployment(&self, spec: &DeploymentSpec) -> Result<(), Refusal> {
        let spec = spec.detected();
        let name = spec.deploy_interface.into_str();
        let risk = risk_of_interface(spec.deploy_interface);
        if let Some(risk) = risk.filter(|_| self.node.spec.separates_tenants()) {
            let action = format!("use the deploy interface `{name}` on");
            self.require(PROJECT_INTERFACES, name, &action, risk)?;
        }
        let plan = Plan::deploy(PlanId::new(Uuid::nil()), &spec);
        plan.steps.iter().try_for_each(|planned| self.check_step(&planned.step))
    }
}

/// Refuses a deployment whose interface or steps the caller's project may not use.
///
/// # Errors
/// The [`Refusal`], which names the setting.
pub fn check_granted(
    project: Option<&str>,
    state: &State,
    node: &Node,
    spec: &DeploymentSpec,
) -> Result<(), Refusal> {
    project.map_or(Ok(()), |project| Request { state, project, node }.check_deployment(spec))
}

/// Checks all that an order would run, with the parts that a rebuild inherits.
pub(super) fn check_order(
    project: &str,
    state: &State,
    node: &Node,
    action: &Action,
) -> Result<(), Refusal> {
    let request = Request { state, project, node };
    match action {
        // A later rebuild runs what an adoption has stored.
        Action::Deploy(order) | Action::ProvideAndDeploy(order) | Action::Adopt(order) => {
            request.check_deployment(&order.spec)
        }
        Action::Rebuild(order) => request.check_rebuild(&order.spec),
        Action::Clean(steps) => {
            steps.iter().try_for_each(|step| request.check_step(&step.on(node)))
        }
        Action::Service(steps) => {
            steps.iter().try_for_each(|step| request.check_step(&Step::asked_for(step.clone())))
        }
        Action::Manage
        | Action::Inspect
        | Action::Provide
        | Action::Undeploy
        | Action::Abort
        | Action::Rescue { .. }
        | Action::Unrescue
        | Action::Stage(_)
        | Action::Power { .. }
        | Action::Management(_)
        | Action::Unhold => Ok(()),
    }
}

/// Checks an owner's choice of the deploy ramdisk. A local file is fetched with the site's rights.
pub(super) fn check_ramdisk(
    project: &str,
    state: &State,
    node: &Node,
    new: &NodeSpec,
) -> Result<(), Refusal> {
    let needs_grant = |key: &&str| {
        let value = new.driver_info.get(*key);
        let is_local = value.and_then(|it| it.as_str()).is_some_and(|it| it.starts_with("file:"));
        value.is_some()
            && value != node.spec.driver_info.get(*key)
            && (is_local || node.spec.separates_tenants())
    };
    let Some(key) = RAMDISK_KEYS.into_iter().find(needs_grant) else { return Ok(()) };
    let action = format!("set the driver_info.{key} of");
    let request = Request { state, project, node };
    request.require(PROJECT_INTERFACES, DEPLOY_RAMDISK, &action, Risk::RunsCallersCode)
}
