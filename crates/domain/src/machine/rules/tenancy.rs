//! The deployment, plan and errors that a node had when its lessee changed. The new lessee must not
//! see them.

use crate::machine::State;
use crate::machine::record::keeps_drive;
use crate::model::FeatureLevel;
use crate::model::json::JsonMap;
use crate::model::node::{
    Deployment, Node, NodeSpec, PlanKind, PowerState, ProvisionState, StepStatus,
};

/// The origin of a deployment that is older than the node's lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Inherited {
    /// The owner or an operator made it. The lessee may use the system.
    FromOwner,
    /// The system holds the data of another lessee, or of a former owner.
    FromLessee,
}

impl State {
    /// The origin of the node's deployment, if that was not made for its present lessee.
    #[must_use]
    pub fn inherited(&self, node: &Node) -> Option<Inherited> {
        let users = &self.parts(node.id).tenancy.deployments;
        let of_request = node.deployment.as_ref().and_then(|it| users.get(&it.id));
        // A rebuild for another lessee may have failed before the node came back to this one.
        if self.feature_level >= FeatureLevel::ISOLATES_TENANTS
            && of_request.is_some_and(|it| !it.is_empty() && *it != node.spec.lessee)
        {
            return Some(Inherited::FromLessee);
        }
        match self.recorded_user(node)? {
            user if user == node.spec.lessee => None,
            "" => Some(Inherited::FromOwner),
            _ => Some(Inherited::FromLessee),
        }
    }

    /// The user of the node's deployment, if the node has changed hands since it was made.
    pub(crate) fn recorded_user(&self, node: &Node) -> Option<&str> {
        let parts = self.parts(node.id);
        parts.tenancy.recorded_user(node, self.storage(node.id).previous_deployment())
    }

    /// The project whose system is on the machine, if that is no longer the node's tenant.
    pub(crate) fn former_user(&self, node: &Node) -> Option<&str> {
        self.recorded_user(node).filter(|it| !it.is_empty() && *it != node.spec.tenant())
    }

    /// Whether the node has the system of a project that had lost it when its owner got it.
    pub(crate) fn has_system_from_before_owner(&self, node: &Node) -> bool {
        let earlier = &self.parts(node.id).tenancy.before_owner;
        self.recorded_user(node).is_some_and(|it| earlier.contains(it))
    }

    /// Whether such a project's data awaits its cleaning.
    pub(crate) fn awaits_cleaning_for_owner(&self, node: &Node) -> bool {
        let tenancy = &self.parts(node.id).tenancy;
        tenancy.uncleaned.as_ref().is_some_and(|it| tenancy.before_owner.contains(it))
    }

    /// Whether another lessee's deployment has ended, and no cleaning has succeeded since.
    #[must_use]
    pub fn awaits_cleaning_for_lessee(&self, node: &Node) -> bool {
        self.parts(node.id).tenancy.uncleaned.as_ref().is_some_and(|it| *it != node.spec.lessee)
    }

    /// Whether `provide` would leave the machine running from a tenant's medium.
    pub(crate) fn needs_power_off(&self, node: &Node) -> bool {
        self.parts(node.id).tenancy.may_run_medium
            && node.power.state != Some(PowerState::Off)
            && !super::cleaning::is_cleaned(self, node)
    }

    /// The reason for which an uncleaned node is refused, with the verbs that open it.
    pub(crate) fn uncleaned_reason(&self, node: &Node) -> String {
        let verb = match node.deployment {
            Some(_) => "undeploy",
            None if node.provision.state == ProvisionState::Available => "manage and provide",
            None => "provide",
        };
        let remedy = if self.needs_power_off(node) {
            format!("power it off, and then {verb} it")
        } else {
            format!("{verb} it first")
        };
        format!("has not been cleaned since an earlier tenant had it; {remedy}")
    }

    /// Whether a project could not deploy the node before a cleaning.
    pub(crate) fn is_uncleaned_for(&self, node: &Node, project: &str) -> bool {
        if project == node.spec.owner {
            return !project.is_empty() && self.awaits_cleaning_for_owner(node);
        }
        !project.is_empty() && self.awaits_cleaning_for_lessee(node)
    }

    /// The warning for a deployment that replaces the system of an earlier lessee.
    pub(crate) fn handover_warning(&self, node: &Node, new: &Deployment) -> Option<String> {
        let is_handed_over =
            self.inherited(node) == Some(Inherited::FromLessee) && !node.spec.lessee.is_empty();
        let old = self.storage(node.id).previous_deployment().or(node.deployment.as_deref());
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
        let intact = self
            .storage(node.id)
            .previous_deployment()
            .filter(|_| self.has_failed_before_writing(node));
        let deployment = intact.or(node.deployment.as_deref());
        let earlier = deployment.and_then(|it| parts.tenancy.deployments.get(&it.id));
        earlier.filter(|it| !it.is_empty()).map_or_else(|| node.spec.tenant(), String::as_str)
    }

    /// The node with the data from before its current lease removed.
    #[must_use]
    pub fn since_handover(&self, node: &Node) -> Node {
        self.without_earlier_data(node, self.inherited(node).is_some())
    }

    pub(crate) fn without_earlier_data(&self, node: &Node, hides_deployment: bool) -> Node {
        let handover = &self.parts(node.id).tenancy;
        let mut seen = node.clone();
        let deployment = seen.deployment.take_if(|_| hides_deployment);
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
