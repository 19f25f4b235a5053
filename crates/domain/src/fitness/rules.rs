//! Which nodes are fit and on offer.

use super::{Availability, PartCounts};
use crate::machine::State;
use crate::model::Timestamp;
use crate::model::ids::NodeId;
use crate::node::Node;
use crate::plan::PlanKind;
use crate::site::settings::EXCLUDE_CRITICAL;

impl State {
    /// The source of the critical alert that keeps the node from allocations and from deployments
    /// of several nodes.
    #[must_use]
    pub fn unfit_by<'a>(&self, node: &'a Node) -> Option<&'a str> {
        let source = node.critical_source()?;
        (self.site.setting(EXCLUDE_CRITICAL) == Some(true)).then_some(source)
    }

    /// The loss that keeps the node's running plan from installing a first system. An order that was
    /// given despite a critical alert goes on, and so does a rebuild.
    #[must_use]
    pub fn loss_before_deployment(&self, node: &Node, found: &PartCounts) -> Option<String> {
        let is_first = node.plan.as_ref()?.kind == PlanKind::Deploy && self.system(node).is_none();
        if !is_first
            || node.critical_source().is_some()
            || self.site.setting(EXCLUDE_CRITICAL) != Some(true)
        {
            return None;
        }
        let expected = self.parts(node.id).fitness.expected.as_deref()?;
        expected
            .lacking(found)
            .filter(|_| expected.is_from_python_agent == found.is_from_python_agent)
    }

    /// Where the node stands.
    #[must_use]
    pub fn availability(&self, node: &Node) -> Availability {
        let is_set_aside = || {
            self.is_held(node.id)
                || self.duplicate(node.id).is_some()
                || self.is_observe_only(&node.spec)
                || self.awaits_cleaning_for_lessee(node)
        };
        if self.unfit_by(node).is_some() {
            Availability::Unfit
        } else if !node.spec.lessee.is_empty()
            || node.allocation.is_some()
            || (node.deployment.is_some() && !node.is_staging())
        {
            Availability::Leased
        } else if node.is_offered() && !is_set_aside() {
            Availability::Free
        } else {
            Availability::Other
        }
    }

    /// The end of the last cleaning that has checked the machine's parts and health.
    #[must_use]
    pub fn fitness_checked_at(&self, node: NodeId) -> Option<Timestamp> {
        self.parts(node).fitness.checked_at
    }

    /// Whether an operator has taken the node off offer or out of a failure, and nobody has
    /// provided it since.
    #[must_use]
    pub fn is_withdrawn(&self, node: NodeId) -> bool {
        self.parts(node).fitness.is_withdrawn
    }
}
