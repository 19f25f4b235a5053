//! A node's erase policy, and the record of an erasure.

use std::sync::Arc;

use crate::disk::erasure::{ErasePolicy, EraseReport, Erasure};
use crate::identity::SystemIdentity;
use crate::machine::{Event, State};
use crate::model::Invalid;
use crate::model::ids::PlanId;
use crate::node::Node;
use crate::plan::{Step, StepStatus};
use crate::site::settings::MINIMUM_LEVEL;

impl State {
    /// The node's settings, with the site's minimum level if that is higher.
    ///
    /// # Errors
    /// [`Invalid`] naming the property.
    pub fn erase_policy(&self, node: &Node) -> Result<ErasePolicy, Invalid> {
        let mut policy = ErasePolicy::of(&node.spec)?;
        policy.minimum_level = policy.minimum_level.max(self.site.setting(MINIMUM_LEVEL));
        Ok(policy)
    }

    /// The event for the result of the running step. A repeat has none.
    pub(crate) fn record_erasure(
        &self,
        node: &Node,
        plan: PlanId,
        erasure: &Erasure,
    ) -> Option<Event> {
        let (.., planned) = node.current_step().filter(|it| it.0.id == plan)?;
        let StepStatus::Running { started_at, .. } = planned.status else { return None };
        let parts = self.parts(node.id);
        // The report of a full erasure is not replaced by that of the same plan's metadata step.
        let is_covered = |last: &EraseReport| {
            last.plan == plan
                && (last.erasure == *erasure
                    || (planned.step != Step::EraseDevices
                        && last.step != planned.step.to_string()))
        };
        if parts.erasure.last.as_ref().is_some_and(|it| is_covered(&it.report)) {
            return None;
        }
        let by_bmc = node.machine.model.as_ref().map(|it| format!("{} {}", it.vendor, it.product));
        let by_agent =
            node.inventory.as_ref().map(|it| format!("{} {}", it.system_vendor, it.system_product));
        let report = EraseReport {
            plan,
            step: planned.step.to_string(),
            node_name: node.label(),
            machine: by_bmc.or(by_agent).unwrap_or_default().trim().to_owned(),
            identity: Some(node.identity())
                .filter(|it| *it != SystemIdentity::default())
                .or_else(|| parts.identity.of_agent.clone())
                .unwrap_or_default(),
            ordered_by: parts.erasure.ordered_by.clone().unwrap_or_default(),
            conductor: node.claim.as_ref().map(|it| it.conductor.to_string()).unwrap_or_default(),
            started_at,
            previous: parts.erasure.last.as_ref().map(|it| it.revision),
            erasure: erasure.clone(),
        };
        Some(Event::ErasureRecorded { report: Arc::new(report) })
    }
}
