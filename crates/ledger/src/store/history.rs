//! Events on disk, written in blocks and indexed by revision and by subject.
//!
//! Events and their index are synced up to the latest snapshot. Later events are scanned when the
//! store opens, and truncated at a torn write. Log replay regenerates the rest.

use std::path::Path;

use bessemer_domain::model::ids::CommandId;
use bessemer_domain::{Revision, Subject, Tip};
use parking_lot::{Mutex, RwLock};
use serde::Deserialize;

use super::files::{Files, Found, Location};
use super::index::IndexBuffer;
use super::recent::NewEvent;
use super::tree::Tree;
use super::{READ_BYTES_MAX, StoredEvent, block, interrupted};
use crate::StoreError;

/// The events that have been written to disk.
#[derive(Debug)]
pub(super) struct History {
    tree: Tree,
    files: Files,
    /// The part of the index by subject that is not in the tree yet.
    gathered: RwLock<IndexBuffer>,
    /// Caches the block of the last single-event read, because log replay reads events
    /// sequentially.
    unpacked: Mutex<Vec<StoredEvent>>,
}

/// The fields that opening needs. Decoding whole records would dominate the startup time.
#[derive(Deserialize)]
struct Envelope {
    subject: Subject,
    sequence: u64,
    command_id: CommandId,
}

impl History {
    /// Opens the history in `dir`. All retained events up to `synced` must exist.
    pub(super) fn open(
        dir: &Path,
        tree: Tree,
        synced: Revision,
        file_bytes: u64,
    ) -> Result<Self, StoreError> {
        let files = Files::open(dir.join("events"), file_bytes);
        let files = files.map_err(|error| tree.io("cannot open the events", &error))?;
        let dropped = tree.dropped()?.revision;
        let history = Self { tree, files, gathered: RwLock::default(), unpacked: Mutex::default() };
        // A crash may have left files that retention had dropped.
        history.remove_upto(dropped)?;
        history.find_end(dropped, synced.max(dropped))?;
        history.gather(dropped)?;
        Ok(history)
    }

    pub(super) const fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Finds the last intact event, and truncates everything after it.
    fn find_end(&self, dropped: Revision, synced: Revision) -> Result<(), StoreError> {
        let start = if synced == dropped {
            None
        } else {
            self.tree.locations(synced, synced).next().transpose()?
        };
        let (mut found, is_torn) =
            self.files.follow(start).map_err(|error| self.unreadable(&error))?;
        let end = found.last().map_or_else(|| dropped.next(), |last| last.end);
        if end <= synced {
            return Err(self.missing(if found.is_empty() && start.is_some() {
                synced
            } else {
                end
            }));
        }
        if self.files.names().first().is_some_and(|first| *first != dropped.next()) {
            return Err(self.missing(dropped.next()));
        }
        let first = found.first().map_or(Revision(0), |first| first.first);
        if is_torn || self.tree.last_location()? > found.last().map(|last| last.location) {
            interrupted::mark(self.tree.dir())
                .map_err(|error| self.tree.io("cannot write a file", &error))?;
        }
        if is_torn {
            self.drop_last_command(&mut found, synced)?;
        }
        self.tree.remove_locations(first..=Revision(u64::MAX))?;
        self.tree.put_locations(found.iter().map(|block| (block.first, block.location)))?;
        let last = found.last().map(|last| last.location);
        self.files.end_at(last).map_err(|error| self.tree.io("cannot write events", &error))
    }

    /// Drops the events of the last command, because a torn block may have held more of them. A
    /// snapshot never ends within a command, so those up to `synced` stay.
    fn drop_last_command(
        &self,
        found: &mut Vec<Found>,
        synced: Revision,
    ) -> Result<(), StoreError> {
        let mut last_command = None;
        while let Some(last) = found.pop() {
            let mut events = self.block(last.location)?;
            let count = events.len();
            while let Some(event) = events.last().filter(|it| it.revision > synced) {
                let command = self.envelope(event)?.command_id;
                if *last_command.get_or_insert(command) != command {
                    break;
                }
                events.pop();
            }
            if events.len() == count {
                found.push(last);
                break;
            }
            let shorter = block::pack(events.iter())
                .map_err(|error| self.tree.io("cannot compress", &error))?;
            if let Some(shorter) = shorter.first() {
                found.push(
                    self.files
                        .replace(last.location, shorter)
                        .map_err(|error| self.tree.io("cannot write events", &error))?,
                );
                break;
            }
        }
        Ok(())
    }

    fn envelope(&self, event: &StoredEvent) -> Result<Envelope, StoreError> {
        serde_json::from_slice(&event.record).map_err(|error| {
            self.tree.corrupt(format!("event {}", event.revision), error.to_string())
        })
    }

    /// Rebuilds the in-memory part of the subject index.
    fn gather(&self, dropped: Revision) -> Result<(), StoreError> {
        let (mut after, tip) = (self.tree.indexed()?.max(dropped), self.tip()?.revision);
        let mut gathered = self.gathered.write();
        gathered.begin_after(after);
        while after < tip {
            let events = self.events(after, tip, usize::MAX)?;
            after = events.last().ok_or_else(|| self.missing(after.next()))?.revision;
            for event in events {
                let envelope = self.envelope(&event)?;
                gathered.note(&envelope.subject, envelope.sequence, event.revision);
            }
            if gathered.is_full() {
                self.tree.put_runs(&gathered, after)?;
                *gathered = IndexBuffer::default();
            }
        }
        Ok(())
    }

    /// The latest event, even if retention has dropped it.
    pub(super) fn tip(&self) -> Result<Tip, StoreError> {
        let Some(location) = self.tree.last_location()? else { return self.tree.dropped() };
        let events = self.block(location)?;
        let last = events.last().map(|last| Tip { revision: last.revision, hash: last.hash });
        Ok(last.unwrap_or_default())
    }

    /// Appends events. Allows one writer, and concurrent readers.
    pub(super) fn write(&self, events: &[NewEvent]) -> Result<(), StoreError> {
        let blocks = block::pack(events.iter().map(|event| &event.stored))
            .map_err(|error| self.tree.io("cannot compress", &error))?;
        let locations = self.files.append(&blocks);
        let locations = locations.map_err(|error| self.tree.io("cannot write events", &error))?;
        self.tree.put_locations(blocks.iter().map(|block| block.first).zip(locations))?;
        let mut gathered = self.gathered.write();
        let mut last = Revision(0);
        for NewEvent { subject, sequence, stored } in events {
            gathered.note(subject, *sequence, stored.revision);
            last = stored.revision;
        }
        let is_full = gathered.is_full();
        drop(gathered);
        if is_full {
            self.tree.put_runs(&self.gathered.read(), last)?;
            *self.gathered.write() = IndexBuffer::default();
        }
        Ok(())
    }

    /// Reads one event. Fails if it is missing.
    pub(super) fn event(&self, revision: Revision) -> Result<StoredEvent, StoreError> {
        let unpacked = || self.unpacked.lock();
        let among = |events: &[StoredEvent]| {
            events.iter().find(|event| event.revision == revision).cloned()
        };
        if let Some(event) = among(&unpacked()) {
            return Ok(event);
        }
        let location = self.tree.locations(revision, revision).next().transpose()?;
        let events = self.block(location.ok_or_else(|| self.missing(revision))?)?;
        let event = among(&events);
        *unpacked() = events;
        event.ok_or_else(|| self.missing(revision))
    }

    /// Up to `limit` events after `after` and not after `upto`; fewer, but at least one, when they are large.
    pub(super) fn events(
        &self,
        after: Revision,
        upto: Revision,
        limit: usize,
    ) -> Result<Vec<StoredEvent>, StoreError> {
        let mut events = Vec::new();
        if after >= upto {
            return Ok(events);
        }
        let mut bytes = 0;
        for location in self.tree.locations(after.next(), upto) {
            for event in self.block(location?)? {
                if event.revision <= after {
                    continue;
                }
                if event.revision > upto || events.len() >= limit || bytes >= READ_BYTES_MAX {
                    return Ok(events);
                }
                bytes += event.record.len();
                events.push(event);
            }
        }
        Ok(events)
    }

    /// Up to `limit` revisions after `dropped` of a subject's events from its `sequence` on, with their sequences.
    pub(super) fn index(
        &self,
        subject: &Subject,
        sequence: u64,
        dropped: Revision,
        limit: usize,
    ) -> Result<Vec<(u64, Revision)>, StoreError> {
        // Read the buffer before the tree: a concurrent flush then yields duplicates, which are
        // skipped, and no gap.
        let gathered = self.gathered.read().of(subject).cloned();
        let (mut next, mut found) = (sequence, Vec::new());
        for run in self.tree.runs(subject, sequence).chain(gathered.map(Ok)) {
            if found.len() >= limit {
                break;
            }
            for (sequence, revision) in run?.from(next) {
                next = sequence + 1;
                if revision > dropped {
                    found.push((sequence, revision));
                }
            }
        }
        found.truncate(limit);
        Ok(found)
    }

    /// The last events of all files but the newest, oldest first.
    pub(super) fn ends_of_files(&self) -> impl Iterator<Item = Revision> {
        self.files.names().into_iter().skip(1).map(|next| Revision(next.0 - 1))
    }

    /// Removes the files that start at or before `upto`, and their index entries.
    pub(super) fn remove_upto(&self, upto: Revision) -> Result<(), StoreError> {
        self.gathered.write().forget_upto(upto);
        self.tree.remove_locations(Revision(0)..=upto)?;
        self.files.remove_upto(upto).map_err(|error| self.tree.io("cannot remove events", &error))
    }

    /// Returns when every event written so far is on the disk.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.files.sync().map_err(|error| self.tree.io("cannot sync events", &error))
    }

    fn block(&self, location: Location) -> Result<Vec<StoredEvent>, StoreError> {
        let block = match self.files.read(location) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Err(self.missing(location.file));
            }
            block => block.map_err(|error| self.unreadable(&error))?,
        };
        block.as_ref().and_then(block::unpack).ok_or_else(|| {
            let reason = "the block is damaged".to_owned();
            let Location { file, offset_bytes, .. } = location;
            self.tree.corrupt(format!("byte {offset_bytes} of events/{:016x}", file.0), reason)
        })
    }

    fn unreadable(&self, error: &std::io::Error) -> StoreError {
        self.tree.io("cannot read events", error)
    }

    fn missing(&self, revision: Revision) -> StoreError {
        let indexed = self
            .tree
            .locations(revision, revision)
            .next()
            .and_then(Result::ok)
            .map(|location| location.file);
        let file = indexed
            .or_else(|| self.files.names().range(..=revision).next_back().copied())
            .unwrap_or(revision);
        self.tree.corrupt(
            format!("event {revision}"),
            format!("it is missing from events/{:016x}", file.0),
        )
    }
}
