//! Folds the events of an allocation.

mod ended;

use crate::allocation::{Allocation, AllocationOutcome};
use crate::machine::{Event, EventRecord, State};
use crate::model::ids::AllocationId;

impl State {
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events only count as a change")]
    pub(crate) fn fold_allocation(&mut self, id: AllocationId, record: &EventRecord) {
        if let Event::AllocationCreated { spec, outcome, failed_condition } = &record.event {
            self.deleted_allocations.remove(&id);
            self.forgotten_allocations.remove(&id);
            let created = Allocation {
                id,
                version: record.sequence,
                spec: (**spec).clone(),
                outcome: outcome.clone(),
                created_at: record.at,
                updated_at: record.at,
                failed_condition: failed_condition.clone(),
                membership: None,
                expiry: None,
                moved_from: None,
            };
            self.allocations.insert(id, created);
        }
        let Some(allocation) = self.allocations.get_mut(&id) else { return };
        self.indexes.remove_allocation(allocation);
        match &record.event {
            Event::AllocationUpdated { spec } => allocation.spec = (**spec).clone(),
            Event::AllocationGrouped { membership } => {
                allocation.membership = Some((**membership).clone());
            }
            Event::AllocationMoved { from, to } => {
                allocation.outcome = AllocationOutcome::Active(*to);
                allocation.moved_from = Some(*from);
            }
            Event::AllocationExpiryChanged { expiry } => allocation.expiry = *expiry,
            Event::AllocationDeleted {} => {
                self.allocations.remove(&id);
                self.deleted_allocations.insert(id, record.sequence);
                return;
            }
            _ => {}
        }
        allocation.version = record.sequence;
        allocation.updated_at = record.at;
        self.indexes.add_allocation(allocation);
    }
}
