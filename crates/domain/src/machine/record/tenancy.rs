//! The users of the node. Writes `allocation`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::NodeChange;
use crate::machine::Event;
use crate::model::ids::{CommandId, PlanId};
use crate::model::node::{Deployment, Node, PlanKind, ProvisionState};

/// The node's data when its lessee last changed. The new lessee must not see it. The names are
/// stored.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Tenancy {
    /// The lessee for which each deployment was made. Empty for one of the owner or an operator.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) deployments: BTreeMap<CommandId, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) plan: Option<PlanId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) last_error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) virtual_media: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) media_error: Option<String>,
    /// The lessee whose deployment has ended, until the node is `available` or `active` again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) uncleaned: Option<String>,
}

impl Tenancy {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn fold(
        &mut self,
        node: &mut Node,
        previous: Option<&Deployment>,
        change: &NodeChange<'_>,
    ) {
        match change.event() {
            Event::NodeAllocated { allocation } => node.allocation = Some(*allocation),
            Event::NodeReturned {} => node.allocation = None,
            Event::NodeUpdated { spec, .. } if spec.lessee != node.spec.lessee => {
                self.hand_over(node, previous);
            }
            Event::DeploymentRequested { deployment: new } => {
                if let Some(old) = node.deployment.as_ref().filter(|old| continues(old, new))
                    && let Some(user) = self.deployments.get(&old.id).cloned()
                {
                    self.deployments.insert(new.id, user);
                }
            }
            Event::DeploymentCleared {} => {
                let user = node.deployment.as_ref().map(|old| self.user_of(node, old));
                self.uncleaned = self.uncleaned.take().or_else(|| user.filter(|it| !it.is_empty()));
                self.deployments.clear();
            }
            Event::ProvisionStateChanged {
                to: ProvisionState::Available | ProvisionState::Active,
                ..
            } => self.uncleaned = None,
            _ => {}
        }
    }

    fn user_of(&self, node: &Node, deployment: &Deployment) -> String {
        self.deployments.get(&deployment.id).unwrap_or(&node.spec.lessee).clone()
    }

    fn hand_over(&mut self, node: &Node, previous: Option<&Deployment>) {
        let deployments = node.deployment.as_deref().into_iter().chain(previous);
        let is_routine =
            |kind| [PlanKind::Verify, PlanKind::Inspect, PlanKind::Clean].contains(&kind);
        let plan =
            node.plan.as_ref().filter(|it| !is_routine(it.kind) || node.last_error.is_some());
        *self = Self {
            deployments: deployments.map(|it| (it.id, self.user_of(node, it))).collect(),
            plan: plan.map(|plan| plan.id),
            last_error: node.last_error.clone(),
            virtual_media: node.management.virtual_media.clone(),
            media_error: node.management.failure.clone(),
            uncleaned: self.uncleaned.take(),
        };
    }
}

/// Whether a rebuild is for the user of the old deployment. An entirely new config drive gives
/// access to a different user, regardless of the image.
fn continues(old: &Deployment, new: &Deployment) -> bool {
    if drive_contents(new).is_empty() {
        new.source() == old.source()
    } else {
        keeps_drive(old, new)
    }
}

pub(crate) fn keeps_drive(old: &Deployment, new: &Deployment) -> bool {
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
