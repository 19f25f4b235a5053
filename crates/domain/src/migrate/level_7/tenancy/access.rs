//! What these levels showed to each project. The conversion gives no project more.

use crate::migrate::level_7::{LEVEL_7, Old};
use crate::model::ids::PortId;
use crate::model::json::JsonMap;
use crate::node::{Node, NodeSpec, ProvisionState};
use crate::plan::{PlanKind, StepStatus};
use crate::tenant::rules::Inherited;

impl<'a> Old<'a> {
    /// The user of the node's deployment, if the node has changed hands since it was made.
    pub(super) fn recorded_user(self) -> Option<&'a str> {
        self.tenancy.recorded_user(self.node, self.storage.previous_deployment())
    }

    pub(in crate::migrate::level_7) fn inherited(self) -> Option<Inherited> {
        let Self { node, tenancy, level, .. } = self;
        let of_request = node.deployment.as_ref().and_then(|it| tenancy.deployments.get(&it.id));
        // A rebuild for another lessee may have failed before the node came back to this one.
        if level >= LEVEL_7
            && of_request.is_some_and(|it| !it.is_empty() && *it != node.spec.lessee)
        {
            return Some(Inherited::FromLessee);
        }
        match self.recorded_user()? {
            user if user == node.spec.lessee => None,
            "" => Some(Inherited::FromOwner),
            _ => Some(Inherited::FromLessee),
        }
    }

    /// An owner has access to the systems of its own lessees, because it controls the BMC.
    fn inherited_by(self, project: &str) -> Option<Inherited> {
        if project != self.node.spec.owner {
            return self.inherited();
        }
        let is_older =
            self.recorded_user().is_some_and(|it| self.tenancy.before_owner.contains(it));
        is_older.then_some(Inherited::FromLessee)
    }

    fn is_partial(self, project: &str) -> bool {
        let Self { node, tenancy, .. } = self;
        project != node.spec.owner
            || self.inherited_by(project).is_some()
            || tenancy.uncleaned.as_ref().is_some_and(|it| tenancy.before_owner.contains(it))
    }

    pub(super) fn shows_switchport(self, project: &str, port: PortId) -> bool {
        let Self { state, node, .. } = self;
        let last = state.attachment(node.id).latest().and_then(|it| it.usage.as_ref());
        let is_left_over = last.zip(state.ports().get(port)).is_some_and(|(usage, port)| {
            !["", &node.spec.owner, &node.spec.lessee].contains(&usage.project.as_str())
                && usage.ports.get(&port.spec.address.to_string()).is_some()
        });
        self.inherited_by(project) != Some(Inherited::FromLessee)
            && !(self.is_partial(project) && is_left_over)
    }

    pub(super) fn seen_by(self, project: &str) -> Node {
        if !self.is_partial(project) {
            return self.node.clone();
        }
        self.without_earlier_data(self.inherited_by(project).is_some())
    }

    pub(super) fn since_handover(self) -> Node {
        self.without_earlier_data(self.inherited().is_some())
    }

    fn without_earlier_data(self, hides_deployment: bool) -> Node {
        let Self { node, tenancy, .. } = self;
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
            Some(plan.id) == tenancy.plan || (deployment.is_some() && plan.kind == PlanKind::Deploy)
        });
        let mut steps = plan.iter().flat_map(|plan| &plan.steps);
        let has_failed = steps.any(|it| matches!(it.status, StepStatus::Failed { .. }));
        seen.last_error.take_if(|it| has_failed || tenancy.last_error.as_ref() == Some(it));
        seen.management.virtual_media.take_if(|it| tenancy.virtual_media.as_ref() == Some(it));
        seen.management.failure.take_if(|it| tenancy.media_error.as_ref() == Some(it));
        seen
    }

    /// The project that has the VLANs which a move has recorded for `recorded`. A system that the
    /// owner hands to a lessee takes its VLANs along.
    pub(super) fn holder(self, recorded: &'a str) -> &'a str {
        let is_handed_over = recorded == self.node.spec.owner && self.inherited().is_some();
        if recorded.is_empty() || is_handed_over { self.user() } else { recorded }
    }

    /// The project whose system the node runs or is to run.
    fn user(self) -> &'a str {
        let Self { node, storage, tenancy, .. } = self;
        let has_failed =
            [ProvisionState::DeployFailed, ProvisionState::Error].contains(&node.provision.state);
        let intact = storage.previous_deployment().filter(|_| has_failed);
        let deployment = intact.or(node.deployment.as_deref());
        let user = deployment.and_then(|it| tenancy.deployments.get(&it.id));
        user.filter(|it| !it.is_empty()).map_or_else(|| node.spec.tenant(), String::as_str)
    }
}
