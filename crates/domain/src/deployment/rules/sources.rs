//! The project with whose rights the images, boot media and firmware of an order are fetched.

use crate::deployment::DeploymentSpec;
use crate::machine::{Event, State, Subject};
use crate::model::ids::NodeId;
use crate::node::{Node, Verb};
use crate::order::operation::{OperationKind, SourceRights};
use crate::plan::{Plan, PlanKind, Step};
use crate::tenant::rules::grants::is_in_template;

/// The rights for the order that has these events. An operator who repeats a project's deployment
/// does not lend it the site's logins.
pub(crate) fn of_order(
    state: &State,
    node: NodeId,
    kind: &OperationKind,
    project: Option<&str>,
    events: &[(Subject, Event)],
) -> Option<SourceRights> {
    let node = state.node(node)?;
    let mut deployment = None;
    let mut steps = Vec::new();
    for (_, event) in events {
        if let Event::DeploymentRequested { deployment: new } = event {
            deployment = Some(new);
            steps.extend(Plan::deploy(new.id, &new.spec).steps);
        } else if let Event::PlanStarted { plan } = event
            && [PlanKind::ManualClean, PlanKind::Service].contains(&plan.kind)
        {
            steps.extend(plan.steps.iter().cloned());
        }
    }
    let rebuilt = deployment.zip(node.deployment.as_ref());
    let rebuilt = rebuilt.filter(|_| *kind == OperationKind::Provision(Verb::Rebuild));
    let earlier = rebuilt.and_then(|(_, old)| state.parts(node.id).source_rights.get(&old.id));
    let author = earlier.filter(|it| !it.repeats_site).map(|it| it.project.as_str());
    let is_repeat = rebuilt.is_some_and(|(new, old)| new.source() == old.source());
    let project = project.or_else(|| author.filter(|_| is_repeat))?;
    let repeats_site = author.is_none()
        && rebuilt.is_some_and(|(new, old)| has_same_sources(&new.spec, &old.spec));
    let is_update = |step: &&Step| step.asked().is_some_and(|it| it.step == "firmware.update");
    let update = steps.iter().map(|it| &it.step).find(is_update);
    let has_site_firmware = update.is_some_and(|step| is_in_template(state, project, node, step));
    let has_sources = deployment.is_some() || update.is_some() || *kind == OperationKind::Stage;
    has_sources.then(|| SourceRights {
        project: project.to_owned(),
        has_site_firmware,
        repeats_site,
    })
}

fn has_same_sources(new: &DeploymentSpec, old: &DeploymentSpec) -> bool {
    new.image == old.image
        && new.boot_iso == old.boot_iso
        && new.network_boot == old.network_boot
        && new.installation == old.installation
        && new.deploy_steps == old.deploy_steps
}

impl State {
    /// The project that has named the sources of the node's deployment. `None` stands for the site.
    #[must_use]
    pub fn project_of_sources(&self, node: &Node) -> Option<&str> {
        let rights = self.parts(node.id).source_rights.get(&node.deployment.as_ref()?.id)?;
        Some(&rights.project)
    }

    /// The project that has named the firmware of the node's plan. `None` stands for the site.
    #[must_use]
    pub fn project_of_firmware(&self, node: &Node) -> Option<&str> {
        let plan = node.plan.as_ref()?;
        let id = if plan.kind == PlanKind::Deploy {
            node.deployment.as_ref()?.id
        } else {
            // An automated cleaning has the id of the order that led to it, and the site's steps.
            (plan.kind != PlanKind::Clean).then_some(plan.id)?
        };
        let rights = self.parts(node.id).source_rights.get(&id)?;
        (!rights.has_site_firmware).then_some(&rights.project)
    }
}
