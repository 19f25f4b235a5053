//! The deployment, plan and errors that a node had when its lessee changed. The new lessee must not
//! see them.

use crate::machine::State;
use crate::machine::record::keeps_drive;
use crate::model::json::JsonMap;
use crate::model::node::{Deployment, Node, NodeSpec, PlanKind, StepStatus};

/// The origin of a deployment that is older than the node's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Inherited {
    /// The owner or an operator made it. The lessee may use the system.
    FromOwner,
    /// It was made for another lessee, whose data it holds.
    FromLessee,
}

impl State {
    /// The origin of the node's deployment, if that was not made for its present lessee.
    #[must_use]
    pub fn inherited(&self, node: &Node) -> Option<Inherited> {
        let parts = self.parts(node.id);
        // Until a rebuild writes, the machine has the previous system.
        let mut held =
            parts.system.previous_deployment().into_iter().chain(node.deployment.as_deref());
        match held.find_map(|it| parts.tenancy.deployments.get(&it.id))? {
            user if *user == node.spec.lessee => None,
            user if user.is_empty() => Some(Inherited::FromOwner),
            _ => Some(Inherited::FromLessee),
        }
    }

    /// Whether another lessee's deployment has ended, and no cleaning has succeeded since.
    #[must_use]
    pub fn awaits_cleaning_for_lessee(&self, node: &Node) -> bool {
        self.parts(node.id).tenancy.uncleaned.as_ref().is_some_and(|it| *it != node.spec.lessee)
    }

    /// The warning for a deployment that replaces the system of an earlier lessee.
    pub(crate) fn handover_warning(&self, node: &Node, new: &Deployment) -> Option<String> {
        let is_handed_over =
            self.inherited(node) == Some(Inherited::FromLessee) && !node.spec.lessee.is_empty();
        let old = self.parts(node.id).system.previous_deployment().or(node.deployment.as_deref());
        let old = old.filter(|_| is_handed_over)?;
        let drive = if keeps_drive(old, new) { ", and keeps its config drive" } else { "" };
        Some(format!(
            "the deployment replaces an earlier lessee's system without cleaning its data{drive}; \
             undeploy a node before you hand it over"
        ))
    }

    /// The project whose system the node runs or is to run. A deployment stays that of its lessee.
    pub(crate) fn user_of<'a>(&'a self, node: &'a Node) -> &'a str {
        let parts = self.parts(node.id);
        let intact = parts.system.previous_deployment().filter(|_| self.can_revert(node));
        let deployment = intact.or(node.deployment.as_deref());
        let earlier = deployment.and_then(|it| parts.tenancy.deployments.get(&it.id));
        earlier.filter(|it| !it.is_empty()).map_or_else(|| node.spec.tenant(), String::as_str)
    }

    /// The node with the data from before its current lease removed.
    #[must_use]
    pub fn since_handover(&self, node: &Node) -> Node {
        let handover = &self.parts(node.id).tenancy;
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
