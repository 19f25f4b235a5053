//! Event retention. The oldest events are deleted as whole files. The revision and hash of the last
//! dropped event remain, so that the rest of the chain can be verified.

use bessemer_domain::{EventRecord, Timestamp, Tip};
use parking_lot::RwLockReadGuard;

use super::Store;
use super::checkpoint::Checkpoint;
use crate::StoreError;

impl Store {
    /// The last event that retention has dropped; the default if there is none.
    pub(crate) fn dropped(&self) -> Tip {
        *self.hold()
    }

    /// As [`Self::dropped`], and blocks retention while the guard is held.
    pub(super) fn hold(&self) -> RwLockReadGuard<'_, Tip> {
        self.dropped.read()
    }

    /// Deletes the oldest files whose events all precede `before` and are covered by the latest
    /// snapshot, but never the newest file. Reads and appends continue meanwhile.
    pub(crate) fn drop_events(&self, before: Timestamp) -> Result<(), StoreError> {
        let _adopting = self.adopting.lock();
        let Some(snapshot) = self.snapshot()? else { return Ok(()) };
        let mut dropped = None;
        for last in self.history.ends_of_files() {
            if last > snapshot.record.tip.revision {
                break;
            }
            let event = self.event(last)?;
            let record = EventRecord::decode(&event.record)
                .map_err(|error| self.tree().corrupt(format!("event {last}"), error.to_string()))?;
            // A wrong clock has stamped it, so the next file decides.
            if record.at > before.max(bessemer_runtime::clock::now().into()) {
                continue;
            }
            // Event times never decrease.
            if record.at >= before {
                break;
            }
            dropped = Some(Tip { revision: last, hash: event.hash });
        }
        let Some(dropped) = dropped else { return Ok(()) };
        self.begin_after(dropped)?;
        tracing::info!(revision = %dropped.revision, "events up to this one are no longer retained");
        Ok(())
    }

    /// Drops the events up to `dropped`. The boundary is stored first, so that opening the store
    /// completes the deletion after a crash.
    pub(super) fn begin_after(&self, dropped: Tip) -> Result<(), StoreError> {
        Checkpoint { dropped, ..Checkpoint::of(self.tree())? }.write(self.tree())?;
        self.tree().set_dropped(dropped)?;
        // From here on, no reader accesses older events.
        *self.dropped.write() = dropped;
        self.history.remove_upto(dropped.revision)?;
        self.tree().remove_runs(dropped.revision)
    }
}

#[cfg(test)]
mod tests {
    use bessemer_domain::{Revision, Subject};

    use super::*;
    use crate::raft::SnapshotMeta;
    use crate::store::directory::Released;
    use crate::store::fixture::{CACHE_BYTES, count_files, filled, history, open, tip};
    use crate::store::tree::Tree;

    #[test]
    fn drops_oldest_files_and_keeps_rest_readable() {
        let dir = tempfile::tempdir().unwrap();
        let (state, events) = history(6);
        let store = filled(dir.path(), &events);
        store.drop_events(Timestamp::from_micros(99)).unwrap();
        assert_eq!(store.dropped(), Tip::default(), "no snapshot has them");
        store.write_snapshot(&state, SnapshotMeta::default()).unwrap();
        // The bound is exclusive.
        store.drop_events(Timestamp::from_micros(4)).unwrap();
        assert_eq!(store.dropped(), tip(&events[2]));

        let check = |store: &Store| {
            let newest = Revision(6);
            assert_eq!(store.events(Revision(3), newest, 9).unwrap(), events[3..]);
            let refused = store.events(Revision(2), newest, 9).unwrap_err();
            assert!(matches!(refused, StoreError::Dropped { first: Revision(4), .. }), "{refused}");
            for (sequence, first) in [(0, 3), (3, 3), (4, 4)] {
                let of_cluster = store.subject_events(&Subject::Cluster, sequence, newest, 2);
                assert_eq!(of_cluster.unwrap(), events[first..first + 2]);
            }
            assert_eq!((store.tip(), count_files(dir.path())), (tip(&events[5]), 3));
        };
        check(&store);
        drop(store);
        let store = open(dir.path());
        check(&store);

        store.drop_events(Timestamp::from_micros(99)).unwrap();
        assert_eq!((store.dropped(), count_files(dir.path())), (tip(&events[4]), 1));
        store.expect_tip(state.tip()).unwrap();
    }

    #[test]
    fn open_completes_interrupted_deletion() {
        let dir = tempfile::tempdir().unwrap();
        let (state, events) = history(5);
        let store = filled(dir.path(), &events);
        store.write_snapshot(&state, SnapshotMeta::default()).unwrap();
        drop(store);
        let free = Released::of(dir.path());
        Tree::open(dir.path(), CACHE_BYTES).unwrap().set_dropped(tip(&events[2])).unwrap();
        drop(free);

        let store = open(dir.path());
        assert_eq!((store.dropped(), count_files(dir.path())), (tip(&events[2]), 2));
        assert_eq!(store.events(Revision(3), Revision(5), 9).unwrap(), events[3..]);
        let of_cluster = store.subject_events(&Subject::Cluster, 0, Revision(5), 9).unwrap();
        assert_eq!(of_cluster, events[3..]);
    }
}
