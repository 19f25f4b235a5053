//! The deployment, plan and errors that a node had when its lessee changed. The new lessee must not
//! see them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::machine::{Event, Facts, State};
use crate::model::Topic;
use crate::model::ids::{CommandId, PlanId};
use crate::model::node::{
    Deployment, JsonMap, Node, NodeSpec, PlanKind, ProvisionState, StepStatus,
};

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Handover {
    /// The lessee for which each deployment was made. Empty for one of the owner or an operator.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    deployments: BTreeMap<CommandId, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    plan: Option<PlanId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    virtual_media: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    media_error: Option<String>,
    /// The lessee whose deployment has ended, until the node is `available` or `active` again.
    #[serde(skip_serializing_if = "Option::is_none")]
    uncleaned: Option<String>,
}

impl Handover {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The origin of a deployment that is older than the node's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Inherited {
    /// The owner or an operator made it. The lessee may use the system.
    FromOwner,
    /// It was made for another lessee, whose data it holds.
    FromLessee,
}

impl Facts {
    /// `node` is as it was before the event.
    pub(crate) fn fold_handover(&mut self, node: &Node, event: &Event) {
        if let Event::NodeUpdated { spec, .. } = event
            && spec.lessee != node.spec.lessee
        {
            let held = node.deployment.as_deref().into_iter().chain(self.previous_deployment());
            let user = |id| self.handover.deployments.get(&id).unwrap_or(&node.spec.lessee).clone();
            let is_routine =
                |kind| [PlanKind::Verify, PlanKind::Inspect, PlanKind::Clean].contains(&kind);
            let plan =
                node.plan.as_ref().filter(|it| !is_routine(it.kind) || node.last_error.is_some());
            self.handover = Handover {
                deployments: held.map(|it| (it.id, user(it.id))).collect(),
                plan: plan.map(|plan| plan.id),
                last_error: node.last_error.clone(),
                virtual_media: node.management.virtual_media.clone(),
                media_error: node.management.failure.clone(),
                uncleaned: self.handover.uncleaned.take(),
            };
        } else if let Event::DeploymentRequested { deployment: new } = event
            && let Some(old) = &node.deployment
            && let Some(user) = self.handover.deployments.get(&old.id).cloned()
        {
            if continues(old, new) {
                self.handover.deployments.insert(new.id, user);
            }
        } else if matches!(event, Event::DeploymentCleared {}) {
            if let Some(old) = &node.deployment {
                let user = self.handover.deployments.get(&old.id).unwrap_or(&node.spec.lessee);
                let user = Some(user.clone()).filter(|it| !it.is_empty());
                self.handover.uncleaned = self.handover.uncleaned.take().or(user);
            }
            self.handover.deployments.clear();
        } else if let Event::ProvisionStateChanged { to, .. } = event
            && [ProvisionState::Available, ProvisionState::Active].contains(to)
        {
            self.handover.uncleaned = None;
        }
        if matches!(event, Event::DeploymentCleared {} | Event::DeploymentReverted {}) {
            self.warnings.remove(&Topic::Handover);
        }
    }
}

/// Whether a rebuild is for the user of the old deployment. A config drive that is entirely new
/// admits somebody else, whatever the image.
fn continues(old: &Deployment, new: &Deployment) -> bool {
    if drive_contents(new).is_empty() {
        new.source() == old.source()
    } else {
        keeps_drive(old, new)
    }
}

fn keeps_drive(old: &Deployment, new: &Deployment) -> bool {
    let kept = drive_contents(new);
    drive_contents(old).iter().any(|part| kept.contains(part))
}

/// The parts of a config drive that a rebuild keeps separately, except for the machine's names.
fn drive_contents(deployment: &Deployment) -> Vec<Value> {
    const NAMES: [&str; 5] = ["uuid", "name", "hostname", "local-hostname", "local_hostname"];
    let Some(drive) = &deployment.spec.config_drive else { return Vec::new() };
    let meta_data = drive.meta_data.iter().filter(|(key, _)| !NAMES.contains(&key.as_str()));
    let documents = [json!(drive.user_data), json!(drive.network_data), json!(drive.vendor_data)];
    meta_data
        .map(|entry| json!(entry))
        .chain(documents.into_iter().filter(|document| !document.is_null()))
        .chain(drive.files.iter().map(|file| json!(file)))
        .collect()
}

impl State {
    /// The origin of the node's deployment, if that was not made for its present lessee.
    #[must_use]
    pub fn inherited(&self, node: &Node) -> Option<Inherited> {
        let facts = self.facts(node.id);
        // Until a rebuild writes, the machine has the previous system.
        let mut held = facts.previous_deployment().into_iter().chain(node.deployment.as_deref());
        match held.find_map(|it| facts.handover.deployments.get(&it.id))? {
            user if *user == node.spec.lessee => None,
            user if user.is_empty() => Some(Inherited::FromOwner),
            _ => Some(Inherited::FromLessee),
        }
    }

    /// Whether another lessee's deployment has ended, and no cleaning has succeeded since.
    #[must_use]
    pub fn awaits_cleaning_for_lessee(&self, node: &Node) -> bool {
        self.facts(node.id).handover.uncleaned.as_ref().is_some_and(|it| *it != node.spec.lessee)
    }

    /// The warning for a deployment that replaces the system of an earlier lessee.
    pub(crate) fn handover_warning(&self, node: &Node, new: &Deployment) -> Option<String> {
        let is_handed_over =
            self.inherited(node) == Some(Inherited::FromLessee) && !node.spec.lessee.is_empty();
        let old = self.facts(node.id).previous_deployment().or(node.deployment.as_deref());
        let old = old.filter(|_| is_handed_over)?;
        let drive = if keeps_drive(old, new) { ", and keeps its config drive" } else { "" };
        Some(format!(
            "the deployment replaces an earlier lessee's system without cleaning its data{drive}; \
             undeploy a node before you hand it over"
        ))
    }

    /// The project whose system the node runs or is to run. A deployment stays that of its lessee.
    pub(crate) fn user_of<'a>(&'a self, node: &'a Node) -> &'a str {
        let facts = self.facts(node.id);
        let intact = facts.previous_deployment().filter(|_| self.can_revert(node));
        let deployment = intact.or(node.deployment.as_deref());
        let earlier = deployment.and_then(|it| facts.handover.deployments.get(&it.id));
        earlier.filter(|it| !it.is_empty()).map_or_else(|| node.spec.tenant(), String::as_str)
    }

    /// The node without what it held before its lessee had it.
    #[must_use]
    pub fn since_handover(&self, node: &Node) -> Node {
        let handover = &self.facts(node.id).handover;
        let mut seen = node.clone();
        let deployment = seen.deployment.take_if(|_| self.inherited(node).is_some());
        if deployment.is_some() {
            seen.allocation = None;
            let spec = NodeSpec::clone(&node.spec);
            seen.spec =
                NodeSpec { instance_info: JsonMap::new(), instance_name: String::new(), ..spec }
                    .into();
        }
        let plan = seen.plan.take_if(|plan| {
            Some(plan.id) == handover.plan
                || (deployment.is_some() && plan.kind == PlanKind::Deploy)
        });
        let mut steps = plan.iter().flat_map(|plan| &plan.steps);
        let has_failed = steps.any(|it| matches!(it.status, StepStatus::Failed { .. }));
        seen.last_error.take_if(|it| has_failed || handover.last_error.as_ref() == Some(it));
        seen.management.virtual_media.take_if(|it| handover.virtual_media.as_ref() == Some(it));
        seen.management.failure.take_if(|it| handover.media_error.as_ref() == Some(it));
        seen
    }
}
