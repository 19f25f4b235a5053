//! The log's in-memory index: the location of each entry, and a cache of recent payloads.

use std::collections::VecDeque;
use std::io;

use super::record::StoredPayload;
use crate::raft::{EntryPayload, LogId, Vote};

/// The state that results from the log's records.
#[derive(Debug)]
pub(super) struct Index {
    pub(super) vote: Option<Vote>,
    pub(super) committed: Option<LogId>,
    /// Whether the last batch that was loaded has only commit records. These wait for the next
    /// flush, so only the closing of the log writes such a batch.
    pub(super) was_closed: bool,
    pub(super) purged: Option<LogId>,
    slots: VecDeque<Slot>,
    /// Slots before this one have no payload in memory.
    uncached: usize,
    cached_bytes: usize,
    cache_bytes_max: usize,
}

#[derive(Debug, Clone)]
pub(super) struct Slot {
    pub(super) id: LogId,
    /// Number of the file.
    pub(super) segment: u64,
    /// Its offsets count from the beginning of the file.
    pub(super) stored: StoredPayload,
    pub(super) payload: Option<EntryPayload>,
}

impl Index {
    pub(super) fn new(cache_bytes_max: usize) -> Self {
        Self {
            vote: None,
            committed: None,
            was_closed: false,
            purged: None,
            slots: VecDeque::new(),
            uncached: 0,
            cached_bytes: 0,
            cache_bytes_max,
        }
    }

    /// The id of the last entry, even if it was purged.
    pub(super) fn last(&self) -> Option<LogId> {
        self.slots.back().map(|slot| slot.id).or(self.purged)
    }

    /// Appends an entry.
    pub(super) fn push(&mut self, slot: Slot) -> io::Result<()> {
        // An empty log that was never purged may start at any index.
        let expected = self.last().map(|last| last.index.checked_add(1));
        if expected.is_some_and(|expected| expected != Some(slot.id.index)) {
            let reason = format!("entry {} follows {:?}", slot.id.index, self.last());
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        self.add(slot);
        Ok(())
    }

    /// Appends an entry during replay. The first may follow a gap, because a later record can purge
    /// the earlier entries, whose files are then already deleted.
    pub(super) fn push_stored(&mut self, slot: Slot) -> io::Result<()> {
        if self.slots.is_empty() {
            self.add(slot);
            return Ok(());
        }
        self.push(slot)
    }

    fn add(&mut self, slot: Slot) {
        self.cached_bytes += cached_bytes(&slot);
        self.slots.push_back(slot);
    }

    /// Drops the entries from `from` on.
    pub(super) fn truncate(&mut self, from: u64) {
        while let Some(slot) = self.slots.pop_back_if(|slot| slot.id.index >= from) {
            self.cached_bytes -= cached_bytes(&slot);
        }
        self.uncached = self.uncached.min(self.slots.len());
    }

    /// Drops the entries up to `upto`, which may be past the last one.
    pub(super) fn purge(&mut self, upto: LogId) {
        while let Some(slot) = self.slots.pop_front_if(|slot| slot.id.index <= upto.index) {
            self.cached_bytes -= cached_bytes(&slot);
            self.uncached = self.uncached.saturating_sub(1);
        }
        self.purged = self.purged.max(Some(upto));
    }

    /// Evicts the oldest payloads until the cache is within its limit. Only payloads before
    /// `written` (segment, offset) are on disk and can be evicted.
    pub(super) fn shrink(&mut self, written: (u64, u64)) {
        while self.cached_bytes > self.cache_bytes_max
            && let Some(slot) = self.slots.get_mut(self.uncached)
            && (slot.segment, slot.stored.offset_bytes) < written
        {
            self.cached_bytes -= cached_bytes(slot);
            slot.payload = None;
            self.uncached += 1;
        }
    }

    /// The existing entries in `start..end`.
    pub(super) fn range(&self, start: u64, end: u64) -> impl Iterator<Item = &Slot> {
        let first = self.slots.front().map_or(0, |slot| slot.id.index);
        let place = |index: u64| {
            usize::try_from(index.saturating_sub(first)).unwrap_or(usize::MAX).min(self.slots.len())
        };
        let (start, end) = (place(start), place(end));
        self.slots.range(start..end.max(start))
    }

    /// The file that holds the first entry; none when there is no entry.
    pub(super) fn first_segment(&self) -> Option<u64> {
        self.slots.front().map(|slot| slot.segment)
    }
}

/// Bytes that an entry takes in memory.
fn cached_bytes(slot: &Slot) -> usize {
    /// An estimate of the overhead per entry, and of the size of entries without commands.
    const OTHER_BYTES: usize = 128;
    slot.payload.as_ref().map_or(0, |_| slot.stored.length_bytes as usize + OTHER_BYTES)
}
