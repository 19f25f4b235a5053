//! A node's erase policy, and the record of an erasure.

use std::sync::Arc;

use crate::machine::{Event, EventRecord, Facts, State, Subject};
use crate::model::erasure::{ChainedReport, ErasePolicy, EraseReport, Erasure};
use crate::model::ids::PlanId;
use crate::model::node::{Node, PlanKind, Step, StepStatus, SystemIdentity, Trigger, Verb};
use crate::model::site::settings::MINIMUM_LEVEL;
use crate::model::{EventHash, FeatureLevel, Invalid};

impl State {
    /// The node's settings, with the site's minimum level if that is higher.
    ///
    /// # Errors
    /// [`Invalid`] naming the property.
    pub fn erase_policy(&self, node: &Node) -> Result<ErasePolicy, Invalid> {
        let mut policy = ErasePolicy::of(&node.spec)?;
        policy.minimum_level = policy.minimum_level.max(self.site.get(MINIMUM_LEVEL));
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
        let facts = self.facts(node.id);
        // The report of a full erasure is not replaced by that of the same plan's metadata step.
        let is_covered = |last: &EraseReport| {
            last.plan == plan
                && (last.erasure == *erasure
                    || (planned.step != Step::EraseDevices
                        && last.step != planned.step.to_string()))
        };
        if facts.last_erasure.as_ref().is_some_and(|it| is_covered(&it.report)) {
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
                .or_else(|| facts.agent_identity.clone())
                .unwrap_or_default(),
            ordered_by: facts.cleaning_ordered_by.clone().unwrap_or_default(),
            conductor: node.claim.as_ref().map(|it| it.conductor.to_string()).unwrap_or_default(),
            started_at,
            previous: facts.last_erasure.as_ref().map(|it| it.revision),
            erasure: erasure.clone(),
        };
        Some(Event::ErasureRecorded { report: Arc::new(report) })
    }

    /// Keeps a node's last report in the state, where event retention does not reach it.
    pub(crate) fn fold_erasure(&mut self, record: &EventRecord, hash: EventHash) {
        if let Subject::Node(id) = record.subject
            && self.feature_level >= FeatureLevel::OBSERVES_RESULTS
            && let Some(report) = ChainedReport::of(record, hash)
        {
            Arc::make_mut(self.facts.entry(id).or_default()).last_erasure = Some(report);
        }
    }
}

impl Facts {
    /// A copy for a conductor, which receives events without their hashes.
    pub(crate) fn without_hashes(self: &Arc<Self>) -> Arc<Self> {
        let mut copy = Arc::clone(self);
        if let Some(last) = self.last_erasure.clone() {
            Arc::make_mut(&mut copy).last_erasure =
                Some(ChainedReport { hash: EventHash::default(), ..last });
        }
        copy
    }

    pub(crate) fn fold_use_of_disks(&mut self, record: &EventRecord) {
        if let Event::ProvisionStateChanged { trigger, to, .. } = &record.event {
            if matches!(trigger, Trigger::Verb(Verb::Provide | Verb::Clean | Verb::Undeploy)) {
                self.cleaning_ordered_by = Some(record.actor.clone());
            } else if !to.is_transient() {
                self.cleaning_ordered_by = None;
            }
        }
        let writes = [PlanKind::Deploy, PlanKind::Adopt, PlanKind::Stage];
        if let Some(last) = &mut self.last_erasure {
            last.is_outdated |= matches!(record.event, Event::MachineAccepted { .. })
                || matches!(&record.event, Event::PlanStarted { plan } if writes.contains(&plan.kind));
        }
    }
}
