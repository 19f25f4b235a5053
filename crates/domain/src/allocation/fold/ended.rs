//! Forgets ended allocations, of which a scheduler makes thousands.
//!
//! An ended allocation stays a subject, whose publisher checks its events at every start, until one
//! event of the cluster forgets a batch. A conductor publishes that event only after the events of
//! the allocations in it. A stream that has the cluster's events therefore has theirs too, even if
//! it was lost and filled again.
//!
//! A client may use an id again, as Metal3 does, and its history then continues. Members keep the
//! last sequence for that. Ids of UUID version 7, which members generate, are dropped oldest first.

use uuid::Version;

use crate::machine::{Event, State, Subject};
use crate::model::ids::AllocationId;

const BATCH_MIN: usize = 64;
const BATCH_MAX: usize = 2000;
const GENERATED_IDS_MAX: usize = 10_000;

impl State {
    /// The event that follows a command which ends an allocation, if enough have ended before it.
    pub(crate) fn forgetting(&self, events: &[(Subject, Event)]) -> Option<(Subject, Event)> {
        let is_due =  self.deleted_allocations.len() >= BATCH_MIN
            && events.iter().any(|it| matches!(it.1, Event::AllocationDeleted {}))
            // It may use one of the ended ids again.
            && !events.iter().any(|it| matches!(it.0, Subject::Allocation(id) if self.deleted_allocations.contains_key(&id)));
        is_due.then(|| {
            let ended = self.deleted_allocations.iter().take(BATCH_MAX);
            (
                Subject::Cluster,
                Event::AllocationsForgotten {
                    allocations: ended.map(|(id, last)| (*id, *last)).collect(),
                },
            )
        })
    }

    pub(crate) fn forget_allocations(&mut self, allocations: &[(AllocationId, u64)]) {
        for (id, last) in allocations {
            self.deleted_allocations.remove(id);
            self.forgotten_allocations.insert(*id, *last);
        }
        let newest_first = self.forgotten_allocations.keys().rev().copied();
        let generated =
            newest_first.filter(|id| id.as_uuid().get_version() == Some(Version::SortRand));
        for id in generated.skip(GENERATED_IDS_MAX).collect::<Vec<_>>() {
            self.forgotten_allocations.remove(&id);
        }
    }
}

#[cfg(test)]
mod tests {
    use uuid::{Builder, Uuid};

    use super::*;

    #[test]
    fn only_the_oldest_generated_ids_lose_their_sequence() {
        let generated = |time| Builder::from_unix_timestamp_millis(time, &[0; 10]).into_uuid();
        let ids = (0..=GENERATED_IDS_MAX as u64).map(generated).chain([Uuid::nil()]);
        let mut state = State::default();
        state.forget_allocations(&ids.map(|id| (id.into(), 2)).collect::<Vec<_>>());
        let versions = [generated(0), generated(1), Uuid::nil()]
            .map(|id| state.version_of(&Subject::Allocation(id.into())));
        assert_eq!(versions, [0, 2, 2]);
    }
}
