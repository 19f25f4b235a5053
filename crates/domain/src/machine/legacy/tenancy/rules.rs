//! The answers that the record gives to `decide` and to the checks of access.

use super::record::{Tenancy, keeps_drive};
use crate::machine::State;
use crate::machine::rules::network::{USED_BEFORE, shared_vlans, tenant_settings};
use crate::machine::rules::tenancy::{Inherited, Past, TenancyRecord};
use crate::model::json::JsonMap;
use crate::model::network::{Usage, Vif};
use crate::model::node::{Deployment, Node, NodeSpec, PlanKind, PowerState, StepStatus};
use crate::model::order::Terms;
use crate::model::site::settings::SHARED_VLANS;
use crate::model::tenure::Item;
use crate::model::{FeatureLevel, Problem, Reason, Revision};

/// The user of the node's deployment, if the node has changed hands since it was made.
pub(super) fn recorded_user<'a>(state: &'a State, node: &Node) -> Option<&'a str> {
    state.parts(node.id).tenancy.recorded_user(node, state.storage(node.id).previous_deployment())
}

impl Tenancy {
    /// An owner has access to the systems of its own lessees, because it controls the BMC.
    fn inherited_by(&self, state: &State, node: &Node, project: &str) -> Option<Inherited> {
        if project != node.spec.owner {
            return self.inherited(state, node);
        }
        let is_older = recorded_user(state, node).is_some_and(|it| self.before_owner.contains(it));
        is_older.then_some(Inherited::FromLessee)
    }

    fn is_partial(&self, state: &State, node: &Node, project: &str) -> bool {
        project != node.spec.owner
            || self.inherited_by(state, node, project).is_some()
            || self.is_uncleaned_for(node, project)
    }

    fn without_earlier_data(&self, node: &Node, hides_deployment: bool) -> Node {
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
            Some(plan.id) == self.plan || (deployment.is_some() && plan.kind == PlanKind::Deploy)
        });
        let mut steps = plan.iter().flat_map(|plan| &plan.steps);
        let has_failed = steps.any(|it| matches!(it.status, StepStatus::Failed { .. }));
        seen.last_error.take_if(|it| has_failed || self.last_error.as_ref() == Some(it));
        seen.management.virtual_media.take_if(|it| self.virtual_media.as_ref() == Some(it));
        seen.management.failure.take_if(|it| self.media_error.as_ref() == Some(it));
        seen
    }
}

impl TenancyRecord for Tenancy {
    fn admits(&self, state: &State, node: &Node, project: &str, item: &Item) -> bool {
        let inherited = self.inherited_by(state, node, project);
        match item {
            Item::Disks => !self.is_uncleaned_for(node, project),
            _ if inherited == Some(Inherited::FromLessee) => false,
            Item::Switchport(id) => {
                let last = state.attachment(node.id).latest().and_then(|it| it.usage.as_ref());
                let is_left_over = last.zip(state.ports().get(*id)).is_some_and(|(usage, port)| {
                    !["", &node.spec.owner, &node.spec.lessee].contains(&usage.project.as_str())
                        && usage.ports.contains_key(&port.spec.address.to_string())
                });
                !(self.is_partial(state, node, project) && is_left_over)
            }
            _ => item.is_of_system() || inherited.is_none(),
        }
    }

    fn seen_by(&self, state: &State, node: &Node, project: &str) -> Node {
        if !self.is_partial(state, node, project) {
            return node.clone();
        }
        self.without_earlier_data(node, self.inherited_by(state, node, project).is_some())
    }

    fn since_handover(&self, state: &State, node: &Node) -> Node {
        self.without_earlier_data(node, self.inherited(state, node).is_some())
    }

    fn past(&self, _: &str, revision: Revision) -> Past {
        if Some(revision) <= self.owner_changed_at {
            Past::Hidden
        } else if Some(revision) <= self.earlier_system_until {
            Past::Partial
        } else {
            Past::Whole
        }
    }

    fn inherited(&self, state: &State, node: &Node) -> Option<Inherited> {
        let of_request = node.deployment.as_ref().and_then(|it| self.deployments.get(&it.id));
        // A rebuild for another lessee may have failed before the node came back to this one.
        if state.feature_level >= FeatureLevel::ISOLATES_TENANTS
            && of_request.is_some_and(|it| !it.is_empty() && *it != node.spec.lessee)
        {
            return Some(Inherited::FromLessee);
        }
        match recorded_user(state, node)? {
            user if user == node.spec.lessee => None,
            "" => Some(Inherited::FromOwner),
            _ => Some(Inherited::FromLessee),
        }
    }

    fn user_of(&self, deployment: &Deployment, _: &Node) -> Option<&str> {
        self.deployments.get(&deployment.id).map(String::as_str).filter(|it| !it.is_empty())
    }

    fn former_user<'a>(&'a self, state: &'a State, node: &Node) -> Option<&'a str> {
        recorded_user(state, node).filter(|it| !it.is_empty() && *it != node.spec.tenant())
    }

    /// A system that the owner hands to a lessee takes its VLANs along.
    fn holder<'a>(&self, state: &'a State, node: &'a Node, recorded: &'a str) -> &'a str {
        let is_handed_over = recorded == node.spec.owner && state.inherited(node).is_some();
        if recorded.is_empty() || is_handed_over { state.user_of(node) } else { recorded }
    }

    fn has_remains(&self, _: &Node) -> bool {
        self.uncleaned.is_some()
    }

    fn awaits_cleaning(&self, node: &Node) -> bool {
        self.uncleaned.as_ref().is_some_and(|it| *it != node.spec.lessee)
    }

    fn is_uncleaned_for(&self, node: &Node, project: &str) -> bool {
        if project == node.spec.owner {
            return self.uncleaned.as_ref().is_some_and(|it| self.before_owner.contains(it));
        }
        self.awaits_cleaning(node)
    }

    fn is_cleaning_due(&self) -> bool {
        self.has_unfinished_cleaning
    }

    fn may_run_remains(&self, node: &Node) -> bool {
        self.may_run_medium && node.power.state != Some(PowerState::Off)
    }

    fn handover_warning(
        &self,
        state: &State,
        node: &Node,
        new: &Deployment,
        _: &Terms,
    ) -> Option<String> {
        let is_handed_over =
            state.inherited(node) == Some(Inherited::FromLessee) && !node.spec.lessee.is_empty();
        let old = state.storage(node.id).previous_deployment().or(node.deployment.as_deref());
        let old = old.filter(|_| is_handed_over)?;
        let drive = if keeps_drive(old, new) { ", and keeps its config drive" } else { "" };
        Some(format!(
            "the deployment replaces an earlier lessee's system without cleaning its data{drive}; \
             undeploy a node before you hand it over"
        ))
    }

    fn is_left_over(&self, _: &State, node: &Node, vif: &Vif) -> bool {
        vif.is_left_over(&node.spec)
    }

    fn check_switchports(&self, state: &State, node: &Node) -> Result<(), Problem> {
        let tenant = state.user_of(node);
        let last = state.attachment(node.id).latest().and_then(|it| it.usage.as_ref());
        let is_of_another = |usage: &&Usage| {
            let project = self.holder(state, node, &usage.project);
            !tenant.is_empty() && !project.is_empty() && project != tenant
        };
        let Some(last) = last.filter(is_of_another) else { return Ok(()) };
        let shared = shared_vlans(state);
        for (address, setting) in tenant_settings(state, node) {
            if last.ports.get(&address) == Some(&setting)
                && let Some(vlan) = setting.vlans().find(|vlan| !shared.contains(vlan))
            {
                // After a restore, no edit of a port is recorded until the ports have moved.
                let message = if state.attachment(node.id).is_stale || state.is_held(node.id) {
                    format!(
                        "port {address} has VLAN {vlan}, which an earlier tenant used before the \
                         restore; an operator must give another VLAN or, if this one is the present \
                         tenant's, add it to {SHARED_VLANS} until the node is active"
                    )
                } else {
                    format!("port {address} has VLAN {vlan}, {USED_BEFORE}")
                };
                return Err(Problem { reason: Reason::NetworkOfAnother, message });
            }
        }
        Ok(())
    }
}
