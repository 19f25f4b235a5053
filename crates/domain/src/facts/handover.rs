//! The deployment, plan and errors that a node had when its lessee changed. The new lessee must not
//! see them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Facts;
use crate::State;
use crate::event::Event;
use crate::ids::{CommandId, PlanId};
use crate::node::{JsonMap, Node, NodeSpec, PlanKind, StepStatus};

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Handover {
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
}

impl Handover {
    pub(super) fn is_empty(&self) -> bool {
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
    pub(super) fn fold_handover(&mut self, node: &Node, event: &Event) {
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
            };
        } else if let Event::DeploymentRequested { deployment: new } = event
            && let Some(old) = &node.deployment
            && let Some(user) = self.handover.deployments.get(&old.id).cloned()
        {
            // A rebuild keeps whatever it does not replace.
            let keeps_drive = old.spec.config_drive.is_some() && new.spec.config_drive.is_some();
            if keeps_drive || new.source() == old.source() {
                self.handover.deployments.insert(new.id, user);
            }
        } else if matches!(event, Event::DeploymentCleared {}) {
            self.handover.deployments.clear();
        }
    }
}

impl State {
    /// The origin of the node's deployment, if that was not made for its present lessee.
    #[must_use]
    pub fn inherited(&self, node: &Node) -> Option<Inherited> {
        match self.facts(node.id).handover.deployments.get(&node.deployment.as_ref()?.id)? {
            user if *user == node.spec.lessee => None,
            user if user.is_empty() => Some(Inherited::FromOwner),
            _ => Some(Inherited::FromLessee),
        }
    }

    /// The project whose system the node runs or is to run. A deployment stays that of its lessee.
    pub(crate) fn user_of<'a>(&'a self, node: &'a Node) -> &'a str {
        let earlier = node
            .deployment
            .as_ref()
            .and_then(|it| self.facts(node.id).handover.deployments.get(&it.id));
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
