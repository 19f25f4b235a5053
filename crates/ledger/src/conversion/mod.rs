//! Converts the data of an earlier release, once for the whole cluster.
//!
//! A member with such data votes and stores entries, but applies none. Raft elects a leader, which
//! therefore has every committed entry:
//!
//! 1. The leader fetches the events that it lacks from the other members ([`leader`]).
//! 2. It folds them into its snapshot, converts the state, and settles the tail ([`local`]).
//! 3. It stores the result beside its data ([`staged`]), and proposes an entry with the digest. Each
//!    follower receives the result before that entry, so a committed entry's result is on a majority.
//! 4. Each member installs the result when it applies the entry, takes a snapshot, and purges the old
//!    entries. A member that returns later gets that snapshot.
//!
//! Until the entry is in its log, a member's data is unchanged for the earlier release. Every step
//! can therefore be interrupted and repeated.

mod leader;
pub(crate) mod local;
pub(crate) mod staged;

use bessemer_domain::migrate::Reader;
use bessemer_domain::{FeatureLevel, Revision, State, Subject, Tip};
use serde::{Deserialize, Serialize};

pub(crate) use self::leader::Converter;
pub use self::staged::UNAPPLIED_FILE;
pub(crate) use self::staged::install;
use crate::StoreError;
use crate::entry::{Batch, Conversion};
use crate::raft::{Entry, EntryPayload, LogId};
use crate::store::{Store, interrupted};

/// How a member's stored events end.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct StoredEnd {
    tip: Tip,
    /// Whether the member may have answered a command whose events it has not stored.
    is_interrupted: bool,
}

impl StoredEnd {
    pub(crate) fn of(store: &Store) -> Self {
        Self { tip: store.tip(), is_interrupted: interrupted::is_marked(store.dir()) }
    }
}

/// The entry's conversion, if it gives today's level. One that was made in an earlier term is void,
/// because the log may have grown since.
pub(crate) fn counting(batch: &Batch, log_id: LogId) -> Option<Conversion> {
    batch
        .conversion()
        .filter(|it| it.level == FeatureLevel::CURRENT && it.term == log_id.leader_id.term)
}

pub(crate) fn of_entry(entry: &Entry) -> Option<Conversion> {
    let EntryPayload::Normal(batch) = &entry.payload else { return None };
    counting(batch, entry.log_id)
}

/// The level of the rules by which the log after this snapshot was decided.
pub(crate) fn level_of(store: &Store, snapshot: &Reader) -> Result<FeatureLevel, StoreError> {
    if snapshot.tip() != Tip::default() || store.dropped() != Tip::default() {
        return Ok(snapshot.level());
    }
    let mut reader = Reader::default();
    for event in store.events(Revision(0), store.tip().revision, 1)? {
        reader.fold(&store.decode(&event)?, event.hash);
    }
    Ok(reader.level())
}

/// The cluster without its nodes, from which a waiting member takes its settings and tokens.
pub(crate) fn site_of(store: &Store, mut reader: Reader) -> Result<State, StoreError> {
    let mut sequence = reader.version_of(&Subject::Cluster);
    loop {
        let events =
            store.subject_events(&Subject::Cluster, sequence, store.tip().revision, usize::MAX)?;
        if events.is_empty() {
            return Ok(reader.into_state().part([Subject::Cluster]));
        }
        for event in events {
            let record = store.decode(&event)?;
            reader.fold(&record, event.hash);
            sequence = record.sequence;
        }
    }
}
