//! The data derived from the log: events, their index by subject, and the latest snapshot.
//!
//! New events are buffered in memory ([`recent`]) and written to files by a dedicated thread
//! ([`history`], [`files`]). A sled tree indexes them ([`tree`], [`index`]). The oldest can be
//! dropped ([`retention`]).

mod block;
mod checkpoint;
mod directory;
mod files;
#[cfg(test)]
mod fixture;
#[cfg(test)]
pub(crate) mod fuzz;
mod history;
mod index;
pub(crate) mod interrupted;
mod received;
mod recent;
mod retention;
mod snapshot;
mod tree;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bessemer_domain::{EventHash, Revision, SealedEvent, Subject, Tip};
use bytes::Bytes;
use parking_lot::{Mutex, RwLock};

use self::directory::Released;

pub(crate) use self::files::FILE_BYTES;
use self::history::History;
use self::recent::{Arena, Recent};
pub(crate) use self::snapshot::{IncomingSnapshot, SnapshotFile, SnapshotRecord};
use self::tree::Tree;
use crate::StoreError;

/// The size limit of one read, which bounds a reader's memory.
const READ_BYTES_MAX: usize = 1 << 20;

/// A capacity hint for the events of one call to `add`.
const ADDED_USUAL: usize = 16;

/// The event writer is off the request path, so it runs at a lower priority. It still gets a third
/// of the CPU time of the thread that applies commands, and needs less.
const WRITER_NICENESS: i32 = 5;

/// The longest time for which a written event is not synced. The log makes events durable for this
/// version, but a later one cannot decide its commands again.
const SYNC_DELAY: Duration = Duration::from_secs(1);

/// An event in its stored form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredEvent {
    pub revision: Revision,
    /// Its record: one JSON object.
    pub record: Bytes,
    /// Chained over the event before.
    pub hash: EventHash,
}

/// Events and snapshots of one member.
#[derive(Debug)]
pub(crate) struct Store {
    history: Arc<History>,
    recent: Arc<Recent>,
    /// Serializes appends: events can come from the log and from a snapshot transfer at once.
    adding: Mutex<Arena>,
    /// Serializes retention and the installation of snapshots: one may be built while another is
    /// received.
    adopting: Mutex<()>,
    /// The last event that retention has dropped. Read-locked while events are read.
    dropped: RwLock<Tip>,
    writer: Option<JoinHandle<()>>,
    /// Declared last, so that it is dropped after the tree.
    _lock: Released,
}

impl Drop for Store {
    /// Returns when all events are written and the files are free.
    fn drop(&mut self) {
        self.recent.close();
        if let Some(writer) = self.writer.take()
            && writer.join().is_err()
        {
            tracing::error!("the thread that writes events has panicked");
        }
    }
}

/// The single thread that writes new events to disk.
struct Writer {
    history: Arc<History>,
    recent: Arc<Recent>,
}

impl Writer {
    /// Runs until the store is closed or the disk fails.
    fn run(self) {
        // Only Linux has per-thread niceness. A failure to set it is harmless.
        if cfg!(target_os = "linux") {
            rustix::process::nice(WRITER_NICENESS).ok();
        }
        if let Err(failure) = self.write_all() {
            self.recent.fail(failure);
        }
    }

    fn write_all(&self) -> Result<(), StoreError> {
        let mut sync_at = None;
        while let Some(events) = self.recent.to_write(sync_at) {
            if !events.is_empty() {
                self.history.write(&events)?;
                self.recent.wrote(&events);
                sync_at.get_or_insert_with(|| Instant::now() + SYNC_DELAY);
            }
            if sync_at.take_if(|due| *due <= Instant::now()).is_some() {
                self.history.sync()?;
            }
        }
        self.history.sync()
    }
}

impl Drop for Writer {
    /// Fails all pending and future writes, so that no caller hangs even if the writer panicked.
    fn drop(&mut self) {
        let stopped = io::Error::other("the writer has stopped");
        self.recent.fail(self.history.tree().io("cannot write events", &stopped));
    }
}

impl Store {
    /// Opens the store in `dir`, which must exist. A new event file starts after `file_bytes`.
    pub(crate) fn open(dir: &Path, cache_bytes: u64, file_bytes: u64) -> Result<Self, StoreError> {
        let history = Arc::new(checkpoint::open_history(dir, cache_bytes, file_bytes)?);
        let dropped = RwLock::new(history.tree().dropped()?);
        let recent = Arc::new(Recent::new(history.tip()?));
        let writer = Writer { history: Arc::clone(&history), recent: Arc::clone(&recent) };
        let writer = std::thread::Builder::new()
            .name("events".to_owned())
            .spawn(move || writer.run())
            .map_err(|error| history.tree().io("cannot start a thread to write", &error))?;
        Ok(Self {
            history,
            recent,
            adding: Mutex::default(),
            adopting: Mutex::default(),
            dropped,
            writer: Some(writer),
            _lock: Released::of(dir),
        })
    }

    fn tree(&self) -> &Tree {
        self.history.tree()
    }

    /// The newest event that is stored; it may be ahead of the state after a restart.
    pub(crate) fn tip(&self) -> Tip {
        self.recent.tip()
    }

    /// Verifies that the event at a snapshot's `tip` is on disk with that hash, unless retention
    /// has dropped it.
    pub(crate) fn expect_tip(&self, tip: Tip) -> Result<(), StoreError> {
        self.recent.all_written()?;
        let dropped = self.hold();
        if tip == *dropped
            || tip.revision < dropped.revision
            || self.history.event(tip.revision)?.hash == tip.hash
        {
            return Ok(());
        }
        let reason = "its hash is not that of the snapshot".to_owned();
        Err(self.tree().corrupt(format!("event {}", tip.revision), reason))
    }

    /// Returns when all events are durable.
    pub(crate) fn sync(&self) -> Result<(), StoreError> {
        self.recent.all_written()?;
        self.history.sync()
    }

    /// Blocks while the backlog of unwritten events is over its limit.
    pub(crate) fn wait_for_room(&self) -> Result<(), StoreError> {
        self.recent.wait_for_room()
    }

    /// Appends consecutive events. They are readable at once, and written in the background. Events
    /// that are replayed after a restart must match the stored bytes, because applying is
    /// deterministic.
    pub(crate) fn add(
        &self,
        events: impl IntoIterator<Item = SealedEvent>,
    ) -> Result<(), StoreError> {
        let mut arena = self.adding.lock();
        let mut newest = self.tip().revision;
        let mut events = events.into_iter().peekable();
        let known = std::iter::from_fn(|| events.next_if(|event| event.record.revision <= newest));
        // Its hash covers those before it.
        if let Some(last) = known.last() {
            self.compare(&last)?;
        }
        let mut new = Vec::with_capacity(ADDED_USUAL);
        for event in events {
            let revision = event.record.revision;
            if revision != newest.next() {
                let reason = format!("event {revision} follows event {newest}");
                return Err(self.tree().corrupt("the newest event", reason));
            }
            newest = revision;
            new.push(arena.keep(event));
        }
        self.recent.push(new)
    }

    fn compare(&self, event: &SealedEvent) -> Result<(), StoreError> {
        let (revision, dropped) = (event.record.revision, self.hold());
        if revision <= dropped.revision {
            // Retention has dropped the stored event.
            return Ok(());
        }
        let stored = self.event(revision)?;
        if stored.hash == event.hash && stored.record == event.bytes {
            return Ok(());
        }
        let reason = "the event replayed from the log differs from the stored one".to_owned();
        Err(self.tree().corrupt(format!("event {revision}"), reason))
    }

    /// Up to `limit` events after `after` and not after `upto`; fewer, but at least one, if they
    /// are large. Fails if retention has dropped the first.
    pub(crate) fn events(
        &self,
        after: Revision,
        upto: Revision,
        limit: usize,
    ) -> Result<Vec<StoredEvent>, StoreError> {
        let dropped = self.hold();
        if after < dropped.revision {
            return Err(StoreError::Dropped { after, first: dropped.revision.next() });
        }
        if let Some(events) = self.recent.events(after, upto, limit) {
            return Ok(events);
        }
        // Events that are not in memory are on disk.
        let mut events = self.history.events(after, upto.min(self.recent.written()), limit)?;
        let last = events.last().map_or(after, |last| last.revision);
        let rest = self.recent.events(last, upto, limit - events.len());
        events.extend(rest.into_iter().flatten());
        Ok(events)
    }

    /// Up to `limit` events of a subject after its `sequence`, none after `upto`; fewer, but at least one, when they
    /// are large. Begins with the first that is kept.
    pub(crate) fn subject_events(
        &self,
        subject: &Subject,
        sequence: u64,
        upto: Revision,
        limit: usize,
    ) -> Result<Vec<StoredEvent>, StoreError> {
        let dropped = self.hold();
        // Read memory before the disk: a concurrent write then yields duplicates, which are
        // skipped, and no gap.
        let unwritten = self.recent.unwritten_of(subject, sequence, upto);
        let next = sequence.saturating_add(1);
        let mut wanted = self.history.index(subject, next, dropped.revision, limit)?;
        let next = wanted.last().map_or(sequence, |(last, _)| *last) + 1;
        let rest = unwritten.into_iter().skip_while(|(sequence, _)| *sequence < next);
        wanted.extend(rest);
        wanted.truncate(limit);
        let mut events = Vec::new();
        let mut bytes = 0;
        for (_, revision) in wanted.into_iter().take_while(|(_, revision)| *revision <= upto) {
            let event = self.event(revision)?;
            bytes += event.record.len();
            events.push(event);
            if bytes >= READ_BYTES_MAX {
                break;
            }
        }
        Ok(events)
    }

    fn event(&self, revision: Revision) -> Result<StoredEvent, StoreError> {
        let before = Revision(revision.0.saturating_sub(1));
        let recent = self.recent.events(before, revision, 1).and_then(|mut found| found.pop());
        recent.map_or_else(|| self.history.event(revision), Ok)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_events_after_writer_stops() {
        let dir = tempfile::tempdir().unwrap();
        let tree = Tree::open(dir.path(), 1 << 20).unwrap();
        let history = History::open(dir.path(), tree, Revision(0), FILE_BYTES).unwrap();
        let history = Arc::new(history);
        let recent = Arc::new(Recent::new(Tip::default()));
        drop(Writer { history, recent: Arc::clone(&recent) });
        let refused = recent.push(Vec::new()).unwrap_err().to_string();
        assert!(refused.contains("the writer has stopped"), "{refused}");
    }
}
