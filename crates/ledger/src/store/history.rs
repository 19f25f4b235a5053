//! Events on disk: written in blocks, found by revision and by subject.
//!
//! Up to the newest snapshot, events and what finds them are synced. What came after it is looked through when the store is
//! opened, and ends where a crash has torn it; the log gives the rest again.

use std::path::Path;
use std::sync::{Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use bessemer_domain::{Revision, Subject, Tip};
use serde::Deserialize;

use super::files::{Files, Place};
use super::index::Gathered;
use super::recent::NewEvent;
use super::tree::Tree;
use super::{READ_BYTES_MAX, StoredEvent, block};
use crate::StoreError;

/// All events of a member but the newest.
#[derive(Debug)]
pub(super) struct History {
    tree: Tree,
    files: Files,
    /// The part of the index by subject that is not in the tree yet.
    gathered: RwLock<Gathered>,
    /// The block of the event that was last asked for by itself: a log that is applied again asks for one after the other.
    unpacked: Mutex<Vec<StoredEvent>>,
}

/// What of a record the index by subject needs: the rest would take most of the time of a start.
#[derive(Deserialize)]
struct Numbered {
    subject: Subject,
    sequence: u64,
}

impl History {
    /// Opens what is in `dir`. Events up to `synced` must be there, but for those that are kept no more.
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
        // A crash may have left them.
        history.remove_upto(dropped)?;
        history.find_end(dropped, synced.max(dropped))?;
        history.gather(dropped)?;
        Ok(history)
    }

    /// The sled tree.
    pub(super) const fn tree(&self) -> &Tree {
        &self.tree
    }

    /// Finds the last event that a crash has left whole, and drops what is behind it.
    fn find_end(&self, dropped: Revision, synced: Revision) -> Result<(), StoreError> {
        let start = if synced == dropped {
            None
        } else {
            self.tree.places(synced, synced).next().transpose()?
        };
        let found = self.files.follow(start).map_err(|error| self.unreadable(&error))?;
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
        self.tree.remove_places(first..=Revision(u64::MAX))?;
        self.tree.put_places(found.iter().map(|block| (block.first, block.place)))?;
        let last = found.last().map(|last| last.place);
        self.files.end_at(last).map_err(|error| self.tree.io("cannot write events", &error))
    }

    /// Notes again what was gathered when the store was last used.
    fn gather(&self, dropped: Revision) -> Result<(), StoreError> {
        let (mut after, tip) = (self.tree.indexed()?.max(dropped), self.tip()?.revision);
        let mut gathered = self.gathered_mut();
        gathered.begin_after(after);
        while after < tip {
            let events = self.events(after, tip, usize::MAX)?;
            after = events.last().ok_or_else(|| self.missing(after.next()))?.revision;
            for event in events {
                let numbered: Numbered =
                    serde_json::from_slice(&event.record).map_err(|error| {
                        self.tree.corrupt(format!("event {}", event.revision), error.to_string())
                    })?;
                gathered.note(&numbered.subject, numbered.sequence, event.revision);
            }
            if gathered.is_full() {
                self.tree.put_runs(&gathered, after)?;
                *gathered = Gathered::default();
            }
        }
        Ok(())
    }

    /// Notes are complete or not there: a panic leaves no half one.
    fn gathered(&self) -> RwLockReadGuard<'_, Gathered> {
        self.gathered.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn gathered_mut(&self) -> RwLockWriteGuard<'_, Gathered> {
        self.gathered.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// The newest event, kept or not.
    pub(super) fn tip(&self) -> Result<Tip, StoreError> {
        let Some(place) = self.tree.last_place()? else { return self.tree.dropped() };
        let events = self.block(place)?;
        let last = events.last().map(|last| Tip { revision: last.revision, hash: last.hash });
        Ok(last.unwrap_or_default())
    }

    /// Adds events behind the newest. One at a time; readers go on meanwhile.
    pub(super) fn write(&self, events: &[NewEvent]) -> Result<(), StoreError> {
        let blocks = block::pack(events.iter().map(|event| &event.stored))
            .map_err(|error| self.tree.io("cannot compress", &error))?;
        let places = self.files.append(&blocks);
        let places = places.map_err(|error| self.tree.io("cannot write events", &error))?;
        self.tree.put_places(blocks.iter().map(|block| block.first).zip(places))?;
        let mut gathered = self.gathered_mut();
        let mut last = Revision(0);
        for NewEvent { subject, sequence, stored } in events {
            gathered.note(subject, *sequence, stored.revision);
            last = stored.revision;
        }
        let is_full = gathered.is_full();
        drop(gathered);
        if is_full {
            self.tree.put_runs(&self.gathered(), last)?;
            *self.gathered_mut() = Gathered::default();
        }
        Ok(())
    }

    /// One event, which must be there.
    pub(super) fn event(&self, revision: Revision) -> Result<StoredEvent, StoreError> {
        let unpacked = || self.unpacked.lock().unwrap_or_else(PoisonError::into_inner);
        let among = |events: &[StoredEvent]| {
            events.iter().find(|event| event.revision == revision).cloned()
        };
        if let Some(event) = among(&unpacked()) {
            return Ok(event);
        }
        let place = self.tree.places(revision, revision).next().transpose()?;
        let events = self.block(place.ok_or_else(|| self.missing(revision))?)?;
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
        for place in self.tree.places(after.next(), upto) {
            for event in self.block(place?)? {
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
        // Gathered ones first: what is written meanwhile is found twice, and the second time left out.
        let gathered = self.gathered().of(subject).cloned();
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

    /// Removes the files that begin with `upto` or before it, and what finds their events.
    pub(super) fn remove_upto(&self, upto: Revision) -> Result<(), StoreError> {
        self.gathered_mut().forget_upto(upto);
        self.tree.remove_places(Revision(0)..=upto)?;
        self.files.remove_upto(upto).map_err(|error| self.tree.io("cannot remove events", &error))
    }

    /// Returns when every event written so far is on the disk.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.files.sync().map_err(|error| self.tree.io("cannot sync events", &error))
    }

    fn block(&self, place: Place) -> Result<Vec<StoredEvent>, StoreError> {
        let block = match self.files.read(place) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Err(self.missing(place.file));
            }
            block => block.map_err(|error| self.unreadable(&error))?,
        };
        block.as_ref().and_then(block::unpack).ok_or_else(|| {
            let reason = "the block is damaged".to_owned();
            let Place { file, offset_bytes, .. } = place;
            self.tree.corrupt(format!("byte {offset_bytes} of events/{:016x}", file.0), reason)
        })
    }

    fn unreadable(&self, error: &std::io::Error) -> StoreError {
        self.tree.io("cannot read events", error)
    }

    fn missing(&self, revision: Revision) -> StoreError {
        let indexed = self
            .tree
            .places(revision, revision)
            .next()
            .and_then(Result::ok)
            .map(|place| place.file);
        let file = indexed
            .or_else(|| self.files.names().range(..=revision).next_back().copied())
            .unwrap_or(revision);
        self.tree.corrupt(
            format!("event {revision}"),
            format!("it is missing from events/{:016x}", file.0),
        )
    }
}
