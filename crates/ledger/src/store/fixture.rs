//! Histories and stores for tests.

use std::path::Path;

use bessemer_domain::model::ids::RestorationId;
use bessemer_domain::{SealedEvent, State, Timestamp, Tip};
use uuid::Uuid;

use super::{Store, StoredEvent};

pub(super) const CACHE_BYTES: u64 = 1 << 20;

/// A history's first events, one in each microsecond, and the state that they lead to.
pub(super) fn history(count: u64) -> (State, Vec<StoredEvent>) {
    let mut state = State::default();
    let restoration = RestorationId::new(Uuid::nil());
    let events = (1..=count)
        .map(|n| {
            let sealed =
                state.restore(restoration, state.tip().revision, Timestamp::from_micros(n), "test");
            let SealedEvent { record, bytes, hash } = sealed;
            StoredEvent { revision: record.revision, record: bytes.into(), hash }
        })
        .collect();
    (state, events)
}

/// A store that starts a new file for each write.
pub(super) fn open(dir: &Path) -> Store {
    Store::open(dir, CACHE_BYTES, 1).unwrap()
}

/// A store that has each event in a file of its own.
pub(super) fn filled(dir: &Path, events: &[StoredEvent]) -> Store {
    let store = open(dir);
    for event in events.chunks(1) {
        store.add_received(event).unwrap();
        store.recent.all_written().unwrap();
    }
    store
}

pub(super) fn tip(event: &StoredEvent) -> Tip {
    Tip { revision: event.revision, hash: event.hash }
}

pub(super) fn count_files(dir: &Path) -> usize {
    std::fs::read_dir(dir.join("events")).unwrap().count()
}
