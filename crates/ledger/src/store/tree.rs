//! The sled tree, which holds the event indexes and the record of the latest snapshot.
//!
//! | key | value |
//! |---|---|
//! | `b` revision | location of the block of events that begins with it |
//! | `s` subject, a zero byte, sequence | revisions of the subject's events from that sequence on |
//! | `indexed` | the last revision that the `s` keys cover |
//! | `format`, `snapshot` | version of this layout; the latest snapshot |
//! | `dropped` | revision and hash of the last event that retention has dropped |
//!
//! Numbers are big endian, so that keys sort in history order. Values stay far under 128 KiB: sled
//! moves larger pages into separate files, which it does not sync.

use std::fs::File;
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use bessemer_domain::{Revision, Subject, Tip};
use bytes::{Buf, BufMut};
use sled::{Batch, Db, IVec};

use super::directory::remove_unfinished;
use super::files::Location;
use super::index::{IndexBuffer, Run};
use crate::StoreError;

/// Version of the layout above, and of the blocks of events. Up to 3, events were in the tree itself.
const FORMAT: u8 = 5;

/// Its directory, beside that of the events.
pub(super) const DIR: &str = "index";

const FORMAT_KEY: &[u8] = b"format";
const SNAPSHOT_KEY: &[u8] = b"snapshot";
const INDEXED_KEY: &[u8] = b"indexed";
const DROPPED_KEY: &[u8] = b"dropped";

/// The batch size of removals. A batch blocks readers.
const KEYS_AT_ONCE: usize = 1000;

/// The index. Writes are durable only after a flush.
#[derive(Debug)]
pub(super) struct Tree {
    dir: PathBuf,
    db: Db,
}

/// The result of opening a tree.
pub(super) enum Opened {
    Whole(Tree),
    /// The reason that it cannot be read.
    Damaged(String),
}

impl Tree {
    pub(super) fn open(dir: &Path, cache_bytes: u64) -> Result<Self, StoreError> {
        match Self::open_checked(dir, cache_bytes)? {
            Opened::Whole(tree) => Ok(tree),
            Opened::Damaged(reason) => {
                Err(StoreError::Corrupt { path: dir.to_owned(), record: DIR.to_owned(), reason })
            }
        }
    }

    /// Opens the tree and reads all of it: sled checks a page only when it is read.
    pub(super) fn open_checked(dir: &Path, cache_bytes: u64) -> Result<Opened, StoreError> {
        remove_unfinished(dir)
            .map_err(|error| io(dir, "cannot remove an unfinished file", &error))?;
        let open = || {
            // Synced when a snapshot is taken; until then the log can rebuild everything.
            let db = sled::Config::new()
                .path(dir.join(DIR))
                .cache_capacity(cache_bytes)
                .flush_every_ms(None)
                .open()?;
            db.iter().try_for_each(|pair| pair.map(drop)).map(|()| db)
        };
        // sled can panic on corrupt data.
        let db = match std::panic::catch_unwind(open) {
            Ok(Ok(db)) => db,
            Ok(Err(sled::Error::Io(error)))
                if !matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::InvalidData) =>
            {
                return Err(io(dir, "cannot open the index of events", &error));
            }
            Ok(Err(error)) => return Ok(Opened::Damaged(error.to_string())),
            Err(_) => return Ok(Opened::Damaged("it is inconsistent".to_owned())),
        };
        let tree = Self { dir: dir.to_owned(), db };
        tree.check_format()?;
        Ok(Opened::Whole(tree))
    }

    fn check_format(&self) -> Result<(), StoreError> {
        let format = self.get(FORMAT_KEY)?;
        // Layouts that stored events in the tree had it in `events/`.
        let is_older = self.dir.join("events").join("db").exists()
            || format.as_deref().is_some_and(|format| format < [FORMAT].as_slice());
        match format {
            _ if is_older => Err(self.corrupt(
                "its layout",
                "an older version wrote it, which this one cannot read".to_owned(),
            )),
            Some(format) if format.as_ref() == [FORMAT] => Ok(()),
            Some(format) => Err(self.corrupt(
                "the format record",
                format!(
                    "layout {format:?} is unknown, {FORMAT} is known; upgrade this API service"
                ),
            )),
            None => self.put(FORMAT_KEY, &[FORMAT]),
        }
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn io(&self, action: &'static str, error: &dyn std::error::Error) -> StoreError {
        io(&self.dir, action, error)
    }

    pub(super) fn corrupt(&self, record: impl Into<String>, reason: String) -> StoreError {
        StoreError::Corrupt { path: self.dir.clone(), record: record.into(), reason }
    }

    /// Records the locations of blocks.
    pub(super) fn put_locations(
        &self,
        locations: impl Iterator<Item = (Revision, Location)>,
    ) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        for (first, location) in locations {
            let mut value = Vec::with_capacity(20);
            value.put_u64(location.file.0);
            value.put_u64(location.offset_bytes);
            value.put_u32(location.length_bytes);
            batch.insert(&block_key(first), value);
        }
        self.apply(batch)
    }

    /// Removes the locations of the blocks that start in this range.
    pub(super) fn remove_locations(
        &self,
        first: RangeInclusive<Revision>,
    ) -> Result<(), StoreError> {
        let (mut batch, mut count) = (Batch::default(), 0_usize);
        for pair in self.db.range(block_key(*first.start())..=block_key(*first.end())) {
            let (key, _) = pair.map_err(|error| self.io("cannot read", &error))?;
            batch.remove(key);
            count += 1;
            if count % KEYS_AT_ONCE == 0 {
                self.apply(std::mem::take(&mut batch))?;
            }
        }
        self.apply(batch)
    }

    /// The locations of the blocks with the events `first..=last`, in order.
    pub(super) fn locations(
        &self,
        first: Revision,
        last: Revision,
    ) -> impl Iterator<Item = Result<Location, StoreError>> {
        let wanted = block_key(first);
        let block_with_first = self.db.range(block_key(Revision(0))..=wanted).next_back();
        let later_blocks = self.db.range(after_key(&wanted)..=block_key(last).to_vec());
        block_with_first.into_iter().chain(later_blocks).map(|pair| {
            let (key, value) = pair.map_err(|error| self.io("cannot read", &error))?;
            location(&value).ok_or_else(|| self.malformed(&key))
        })
    }

    /// The location of the newest block.
    pub(super) fn last_location(&self) -> Result<Option<Location>, StoreError> {
        self.locations(Revision(u64::MAX), Revision(u64::MAX)).next().transpose()
    }

    /// The last revision that the subject index covers.
    pub(super) fn indexed(&self) -> Result<Revision, StoreError> {
        let Some(value) = self.get(INDEXED_KEY)? else { return Ok(Revision(0)) };
        let read = (&value[..]).try_get_u64().map(Revision);
        read.map_err(|_| self.malformed(INDEXED_KEY))
    }

    /// Adds the runs up to `upto`. That watermark is written last: after a crash, all runs are
    /// rewritten under the same keys.
    pub(super) fn put_runs(
        &self,
        gathered: &IndexBuffer,
        upto: Revision,
    ) -> Result<(), StoreError> {
        // Insert in key order. A batch would reorder the keys and block readers.
        for (subject, Run { first_sequence, revisions }) in gathered.runs() {
            let mut value = Vec::with_capacity(revisions.len() * size_of::<u64>());
            revisions.iter().for_each(|revision| value.put_u64(revision.0));
            self.put(&subject_key(subject, first_sequence), value)?;
        }
        self.put(INDEXED_KEY, &upto.0.to_be_bytes())
    }

    /// Removes the runs that end at or before `upto`.
    pub(super) fn remove_runs(&self, upto: Revision) -> Result<(), StoreError> {
        for pair in self.db.scan_prefix(b"s") {
            let (key, value) = pair.map_err(|error| self.io("cannot read", &error))?;
            let last = value.last_chunk().map(|revision| u64::from_be_bytes(*revision));
            if key[..] != *SNAPSHOT_KEY && last.is_some_and(|last| last <= upto.0) {
                // A run that was rewritten concurrently has later events, and must stay.
                let removed = self.db.compare_and_swap(key, Some(value), None::<IVec>);
                removed.map(drop).map_err(|error| self.io("cannot write", &error))?;
            }
        }
        Ok(())
    }

    /// The runs that have a subject's events from its `sequence` on, in order.
    pub(super) fn runs(
        &self,
        subject: &Subject,
        sequence: u64,
    ) -> impl Iterator<Item = Result<Run, StoreError>> {
        let wanted = subject_key(subject, sequence);
        let run_with_first = self.db.range(subject_key(subject, 0)..=wanted.clone()).next_back();
        let later_runs = self.db.range(after_key(&wanted)..=subject_key(subject, u64::MAX));
        run_with_first.into_iter().chain(later_runs).map(|pair| self.run(pair))
    }

    fn run(&self, pair: sled::Result<(IVec, IVec)>) -> Result<Run, StoreError> {
        let (key, value) = pair.map_err(|error| self.io("cannot read", &error))?;
        let first_sequence = key.last_chunk().map(|sequence| u64::from_be_bytes(*sequence));
        let (revisions, rest) = value.as_chunks();
        let revisions = revisions.iter().map(|bytes| Revision(u64::from_be_bytes(*bytes)));
        match first_sequence {
            Some(first_sequence) if rest.is_empty() => {
                Ok(Run { first_sequence, revisions: revisions.collect() })
            }
            _ => Err(self.malformed(&key)),
        }
    }

    /// The record of the newest snapshot.
    pub(super) fn snapshot(&self) -> Result<Option<IVec>, StoreError> {
        self.get(SNAPSHOT_KEY)
    }

    /// Stores the record of the latest snapshot, and syncs it with all earlier writes.
    pub(super) fn set_snapshot(&self, record: Vec<u8>) -> Result<(), StoreError> {
        self.put_durably(SNAPSHOT_KEY, record)
    }

    /// The last event that retention has dropped; the default if there is none.
    pub(super) fn dropped(&self) -> Result<Tip, StoreError> {
        let Some(value) = self.get(DROPPED_KEY)? else { return Ok(Tip::default()) };
        serde_json::from_slice(&value).map_err(|_| self.malformed(DROPPED_KEY))
    }

    /// Durably stores the last event that retention has dropped.
    pub(super) fn set_dropped(&self, dropped: Tip) -> Result<(), StoreError> {
        let value = serde_json::to_vec(&dropped);
        self.put_durably(DROPPED_KEY, value.map_err(|error| self.io("cannot encode", &error))?)
    }

    fn put(&self, key: &[u8], value: impl Into<IVec>) -> Result<(), StoreError> {
        self.db.insert(key, value).map(drop).map_err(|error| self.io("cannot write", &error))
    }

    fn put_durably(&self, key: &[u8], value: Vec<u8>) -> Result<(), StoreError> {
        self.put(key, value)?;
        self.db.flush().map_err(|error| self.io("cannot write", &error))?;
        // sled's own flush only hands pages to the kernel.
        File::open(self.dir.join(DIR).join("db"))
            .and_then(|file| file.sync_data())
            .map_err(|error| self.io("cannot sync", &error))
    }

    fn apply(&self, batch: Batch) -> Result<(), StoreError> {
        self.db.apply_batch(batch).map_err(|error| self.io("cannot write", &error))
    }

    fn get(&self, key: &[u8]) -> Result<Option<IVec>, StoreError> {
        self.db.get(key).map_err(|error| self.io("cannot read", &error))
    }

    fn malformed(&self, key: &[u8]) -> StoreError {
        let reason = "it is missing or malformed".to_owned();
        self.corrupt(format!("key {}", hex::encode(key)), reason)
    }
}

pub(super) fn io(dir: &Path, action: &'static str, error: &dyn std::error::Error) -> StoreError {
    StoreError::Io { action, path: dir.to_owned(), reason: error.to_string() }
}

fn location(mut value: &[u8]) -> Option<Location> {
    Some(Location {
        file: Revision(value.try_get_u64().ok()?),
        offset_bytes: value.try_get_u64().ok()?,
        length_bytes: value.try_get_u32().ok()?,
    })
}

fn block_key(first: Revision) -> [u8; 9] {
    let mut key = *b"b\0\0\0\0\0\0\0\0";
    key[1..].copy_from_slice(&first.0.to_be_bytes());
    key
}

/// The least key after `key`.
fn after_key(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

/// Names hold no zero byte, so no subject's keys lie among another's.
fn subject_key(subject: &Subject, sequence: u64) -> Vec<u8> {
    let mut key = format!("s{subject}\0").into_bytes();
    key.extend_from_slice(&sequence.to_be_bytes());
    key
}

#[cfg(test)]
mod tests {
    use bessemer_domain::model::ids::NodeId;
    use uuid::Uuid;

    use super::*;

    #[test]
    fn finds_runs_of_many_subjects() {
        let dir = tempfile::tempdir().unwrap();
        let tree = Tree::open(dir.path(), 1 << 20).unwrap();
        let subject = |n: u64| Subject::Node(NodeId::new(Uuid::from_u128(n.into())));
        let count = 2000;
        let mut gathered = IndexBuffer::default();
        (1..=count).for_each(|n| gathered.note(&subject(n), 1, Revision(n)));
        tree.put_runs(&gathered, Revision(count)).unwrap();
        assert_eq!(tree.indexed().unwrap(), Revision(count));
        for n in 1..=count {
            let runs: Vec<_> = tree.runs(&subject(n), 1).map(Result::unwrap).collect();
            assert_eq!(runs, [Run { first_sequence: 1, revisions: vec![Revision(n)] }]);
        }
    }
}
