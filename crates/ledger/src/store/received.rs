//! Events that another member sends, ahead of a snapshot.

use bessemer_domain::{EventRecord, Revision, SealedEvent, Tip};

use super::{Store, StoredEvent};
use crate::StoreError;

impl Store {
    /// Restarts the history after `dropped`, where the sender's retained history begins, and drops
    /// the older local events. A no-op if this store has already reached that revision.
    pub(crate) fn skip_to(&self, dropped: Tip) -> Result<(), StoreError> {
        let _adopting = self.adopting.lock();
        let _adding = self.adding.lock();
        if self.tip().revision >= dropped.revision {
            return Ok(());
        }
        self.recent.all_written()?;
        self.begin_after(dropped)?;
        self.recent.skip_to(dropped);
        Ok(())
    }

    /// The next events after `after`, up to the end of a command. Empty only at the newest event.
    pub(crate) fn whole_commands(&self, after: Revision) -> Result<Vec<StoredEvent>, StoreError> {
        let tip = self.tip().revision;
        let mut events = self.events(after, tip, usize::MAX)?;
        let Some(last) = events.last() else { return Ok(events) };
        let command = self.decode(last)?.command_id;
        while let Some(next) = events.last().map(|it| it.revision.next()).filter(|it| *it <= tip) {
            let event = self.event(next)?;
            if self.decode(&event)?.command_id != command {
                break;
            }
            events.push(event);
        }
        Ok(events)
    }

    pub(crate) fn decode(&self, event: &StoredEvent) -> Result<EventRecord, StoreError> {
        EventRecord::decode(&event.record).map_err(|error| {
            self.tree().corrupt(format!("event {}", event.revision), error.to_string())
        })
    }

    /// Adds events that another member sent, after checking that they continue this member's history.
    pub(crate) fn add_received(&self, events: &[StoredEvent]) -> Result<(), StoreError> {
        let Some(first) = events.first() else { return Ok(()) };
        self.wait_for_room()?;
        // They may overlap the stored events, because the log is applied concurrently.
        let (before, dropped) = (Revision(first.revision.0.saturating_sub(1)), self.dropped());
        let mut hash =
            if before == dropped.revision { dropped.hash } else { self.event(before)?.hash };
        let mut sealed = Vec::with_capacity(events.len());
        for event in events {
            hash = hash.chain(&event.record);
            let refuse = |reason: String| {
                self.tree().corrupt(format!("received event {}", event.revision), reason)
            };
            if hash != event.hash {
                return Err(refuse("its hash does not continue the chain".to_owned()));
            }
            let record =
                EventRecord::decode(&event.record).map_err(|error| refuse(error.to_string()))?;
            if record.revision != event.revision {
                return Err(refuse(format!("its record has revision {}", record.revision)));
            }
            sealed.push(SealedEvent { record, bytes: event.record.to_vec(), hash });
        }
        self.add(sealed)
    }
}

#[cfg(test)]
mod tests {
    use bessemer_domain::Subject;

    use super::*;
    use crate::store::fixture::{count_files, filled, history, open, tip};

    #[test]
    fn accepts_events_that_overlap_applied_ones() {
        let dir = tempfile::tempdir().unwrap();
        let store = open(dir.path());
        let (_, events) = history(6);
        store.add_received(&events[..4]).unwrap();
        store.add_received(&events[2..]).unwrap();
        assert_eq!(store.events(Revision(0), Revision(6), 10).unwrap(), events);
        let swapped = [events[5].clone(), events[4].clone()];
        let refused = store.add_received(&swapped).unwrap_err().to_string();
        assert!(refused.contains("does not continue the chain"), "{refused}");
    }

    #[test]
    fn skips_to_start_of_senders_history() {
        let dir = tempfile::tempdir().unwrap();
        let (_, events) = history(9);
        let store = filled(dir.path(), &events[..2]);
        store.skip_to(tip(&events[4])).unwrap();
        assert_eq!((store.tip(), count_files(dir.path())), (tip(&events[4]), 0));
        store.add_received(&events[6..]).unwrap_err();
        store.add_received(&events[5..]).unwrap();
        // The store is already past this revision.
        store.skip_to(tip(&events[6])).unwrap();
        drop(store);

        // After an interrupted transfer, the member resumes from its own snapshot and replays older
        // events.
        let store = open(dir.path());
        store.expect_tip(tip(&events[1])).unwrap();
        let StoredEvent { record: bytes, hash, .. } = events[2].clone();
        let record = EventRecord::decode(&bytes).unwrap();
        store.add(vec![SealedEvent { record, bytes: bytes.to_vec(), hash }]).unwrap();
        assert_eq!(store.events(Revision(5), Revision(9), 9).unwrap(), events[5..]);
        let of_cluster = store.subject_events(&Subject::Cluster, 0, Revision(9), 9).unwrap();
        assert_eq!(of_cluster, events[5..]);
    }
}
