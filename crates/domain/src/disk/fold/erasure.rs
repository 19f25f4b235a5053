//! The erasures of the machine's disks.

use serde::{Deserialize, Serialize};

use crate::disk::erasure::ChainedReport;
use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::model::json::is_default;
use crate::node::{Node, Trigger, Verb};
use crate::plan::PlanKind;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Erasures {
    /// The last report. It is kept in the state, so that it outlives event retention.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) last: Option<ChainedReport>,
    /// The caller whose order has led to the cleaning in progress.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) ordered_by: Option<String>,
}

impl Erasures {
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    pub(crate) fn fold(&mut self, node: &Node, change: &NodeChange<'_>) {
        match change.event() {
            Event::ErasureRecorded { .. } => self.last = change.record.erase_report(change.hash),
            Event::ProvisionStateChanged {
                trigger: Trigger::Verb(Verb::Provide | Verb::Clean | Verb::Undeploy),
                ..
            } => self.ordered_by = Some(change.record.actor.clone()),
            Event::ProvisionStateChanged { to, .. } if !to.is_transient() => self.ordered_by = None,
            Event::MachineAccepted { .. } => self.mark_outdated(),
            Event::PlanStarted { plan }
                if plan.kind == PlanKind::Deploy && plan.awaits_erasure() =>
            {
                self.ordered_by = Some(change.record.actor.clone());
            }
            // A deployment goes on after its erasure.
            Event::StepStarted { index, .. }
                if node.plan.as_ref().is_some_and(|plan| {
                    plan.kind == PlanKind::Deploy
                        && plan.last_erasure().is_some_and(|it| it < *index)
                }) =>
            {
                self.ordered_by = None;
                self.mark_outdated();
            }
            Event::PlanStarted { plan }
                if [PlanKind::Deploy, PlanKind::Adopt, PlanKind::Stage].contains(&plan.kind) =>
            {
                self.mark_outdated();
            }
            _ => {}
        }
    }

    pub(crate) fn mark_outdated(&mut self) {
        self.last.iter_mut().for_each(|report| report.is_outdated = true);
    }
}
