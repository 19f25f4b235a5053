//! The write-ahead log, with group commit: records accumulate in one in-memory batch while the
//! writer writes and syncs the previous one.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::disk::Disk;
use super::end_mark::{EndMark, Position};
use super::index::{Index, Slot};
use super::load::{Loaded, load};
use super::record::{
    located, put_commit, put_entry, put_follows, put_purge, put_truncate, put_vote,
};
use super::segment::{self, BATCH_HEADER_BYTES, FIRST_BATCH_BYTES, Segment};
use crate::raft::{Entry, EntryPayload, LogId, Vote};

#[derive(Debug, Clone, Copy)]
pub(super) struct Sizes {
    /// A file is closed when it reaches this. The log is dropped by whole files.
    pub(super) segment_bytes: u64,
    /// The preallocation step.
    pub(super) reserve_bytes: u64,
    /// The size of the cache that holds written entries for replication and applying.
    pub(super) cache_bytes: usize,
}

/// The largest batch buffer that is kept for reuse.
const SPARE_BYTES_MAX: usize = 1 << 20;

/// Called on the writer's thread with the result of a flush.
pub(super) type FlushCallback = Box<dyn FnOnce(io::Result<()>) + Send>;

/// A member's log. A write is durable once its [`FlushCallback`] has received `Ok`.
#[derive(Debug)]
pub(super) struct Wal {
    disk: Box<dyn Disk>,
    sizes: Sizes,
    state: Mutex<State>,
    wake: Condvar,
}

struct State {
    index: Index,
    /// All files, to read entries back.
    files: BTreeMap<u64, Segment>,
    /// The segment and offset of the pending batch.
    segment: u64,
    end_bytes: u64,
    /// The pending batch: space for its header, then its records.
    pending: Vec<u8>,
    /// The buffer of a written batch, for reuse.
    spare: Vec<u8>,
    on_flush: Vec<FlushCallback>,
    /// Whether a flush was requested.
    is_wanted: bool,
    /// The first error. It stops all writes, because the disk's content is then unknown.
    failed: Option<(io::ErrorKind, String)>,
    is_closing: bool,
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State").field("index", &self.index).finish_non_exhaustive()
    }
}

/// The log's single writer.
#[derive(Debug)]
pub(super) struct Writer {
    wal: Arc<Wal>,
    current: Segment,
    mark: Option<EndMark>,
}

/// A batch that is being written.
struct Batch {
    segment: u64,
    offset: u64,
    /// Room for its header, then its records.
    bytes: Vec<u8>,
    on_flush: Vec<FlushCallback>,
    /// Earlier segments can be deleted once the batch is durable.
    keep_from: u64,
}

impl Batch {
    const fn has_records(&self) -> bool {
        self.bytes.len() > BATCH_HEADER_BYTES
    }
}

impl Wal {
    /// Opens the log on `disk`. A torn last batch was never acknowledged, and is dropped. Other
    /// damage is an error, as is a log that ends before `reached`.
    pub(super) fn open(
        disk: Box<dyn Disk>,
        sizes: Sizes,
        reached: Option<Position>,
    ) -> io::Result<(Arc<Self>, Writer)> {
        let Loaded { index, closed: mut files, last, unrecorded_end } =
            load(&*disk, sizes.cache_bytes, reached)?;
        let (current, end_bytes) = match last {
            Some(last) => last,
            None => (Segment::create(&*disk, 1, seed())?, FIRST_BATCH_BYTES),
        };
        files.insert(current.number, current.clone());
        let mut state = State {
            index,
            files,
            segment: current.number,
            end_bytes,
            pending: vec![0; BATCH_HEADER_BYTES],
            spare: Vec::new(),
            on_flush: Vec::new(),
            is_wanted: false,
            failed: None,
            is_closing: false,
        };
        if let Some(before_end) = unrecorded_end {
            state.gather_head(before_end);
        }
        state.rotate(sizes.segment_bytes);
        let (state, wake) = (Mutex::new(state), Condvar::new());
        let wal = Arc::new(Self { disk, sizes, state, wake });
        Ok((Arc::clone(&wal), Writer { wal, current, mark: None }))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Reads the index under the lock.
    pub(super) fn look<T>(&self, at: impl FnOnce(&Index) -> T) -> T {
        at(&self.lock().index)
    }

    pub(super) fn vote(&self, vote: Vote, on_flush: FlushCallback) -> io::Result<()> {
        let mut state = self.working()?;
        state.index.vote = Some(vote);
        put_vote(&vote, &mut state.pending);
        state.on_flush.push(on_flush);
        self.want(state);
        Ok(())
    }

    /// Adds entries. They can be read at once.
    pub(super) fn append(
        &self,
        entries: impl Iterator<Item = Entry>,
        on_flush: FlushCallback,
    ) -> io::Result<()> {
        let mut state = self.working()?;
        for Entry { log_id: id, payload } in entries {
            let State { index, pending, segment, end_bytes, .. } = &mut *state;
            let mut stored = put_entry(id, &payload, pending)?;
            stored.offset_bytes += *end_bytes;
            index.push(Slot { id, segment: *segment, stored, payload: Some(payload) })?;
        }
        state.on_flush.push(on_flush);
        self.want(state);
        Ok(())
    }

    /// Drops the entries from `from` on.
    pub(super) fn truncate(&self, from: u64) -> io::Result<()> {
        let mut state = self.working()?;
        if state.index.last().is_none_or(|last| last.index < from) {
            return Ok(());
        }
        state.index.truncate(from);
        put_truncate(from, &mut state.pending);
        self.want(state);
        Ok(())
    }

    /// Drops the entries up to `upto`.
    pub(super) fn purge(&self, upto: LogId) -> io::Result<()> {
        let mut state = self.working()?;
        state.index.purge(upto);
        put_purge(upto, &mut state.pending);
        self.want(state);
        Ok(())
    }

    /// Records the commit index. It is written with the next flush.
    pub(super) fn commit(&self, upto: LogId) -> io::Result<()> {
        let mut state = self.working()?;
        if Some(upto) <= state.index.last() && Some(upto) > state.index.committed {
            state.index.committed = Some(upto);
            put_commit(upto, &mut state.pending);
        }
        Ok(())
    }

    /// The existing entries in `start..end`. Stops early after `bytes_max`.
    pub(super) fn read(&self, start: u64, end: u64, bytes_max: usize) -> io::Result<Vec<Entry>> {
        let state = self.lock();
        let mut entries = Vec::new();
        let mut bytes = 0;
        for slot in state.index.range(start, end) {
            entries.push(Entry { log_id: slot.id, payload: state.payload(slot)? });
            bytes += slot.stored.length_bytes as usize;
            if bytes >= bytes_max {
                break;
            }
        }
        Ok(entries)
    }

    /// Makes the writer exit after a final flush.
    pub(super) fn close(&self) {
        let mut state = self.lock();
        state.is_closing = true;
        self.want(state);
    }

    fn working(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.lock();
        match &state.failed {
            None => Ok(state),
            Some((kind, reason)) => Err(io::Error::new(*kind, reason.clone())),
        }
    }

    fn want(&self, mut state: MutexGuard<'_, State>) {
        state.is_wanted = true;
        drop(state);
        self.wake.notify_one();
    }
}

impl State {
    fn payload(&self, slot: &Slot) -> io::Result<EntryPayload> {
        if let Some(payload) = &slot.payload {
            return Ok(payload.clone());
        }
        let file = self.files.get(&slot.segment).ok_or_else(|| damaged("its file is missing"))?;
        slot.stored
            .decode(file.read(slot.stored.offset_bytes, slot.stored.length_bytes)?)
            .map_err(|error| located(&format!("entry {}", slot.id.index), &error))
    }

    /// Takes the pending batch.
    fn take(&mut self, segment_bytes: u64) -> Batch {
        let mut next = std::mem::take(&mut self.spare);
        next.resize(BATCH_HEADER_BYTES, 0);
        let batch = Batch {
            segment: self.segment,
            offset: self.end_bytes,
            bytes: std::mem::replace(&mut self.pending, next),
            on_flush: std::mem::take(&mut self.on_flush),
            keep_from: self.keep_from(),
        };
        self.is_wanted = false;
        if batch.has_records() {
            self.end_bytes += batch.bytes.len() as u64;
            self.rotate(segment_bytes);
        }
        batch
    }

    /// The first segment to keep. Before the first purge all are kept, because loading accepts
    /// missing segments only with a purge record.
    fn keep_from(&self) -> u64 {
        match (self.index.purged, self.index.first_segment()) {
            (None, _) => 0,
            (Some(_), first) => first.unwrap_or(self.segment).min(self.segment),
        }
    }

    /// Rotates to a new segment if the current one is full.
    fn rotate(&mut self, segment_bytes: u64) {
        if self.end_bytes >= segment_bytes {
            self.gather_head(self.end_bytes);
            self.segment += 1;
            self.end_bytes = FIRST_BATCH_BYTES;
        }
    }

    /// Starts a new segment with the previous one's end, the vote, and the purge and commit
    /// positions, so that earlier segments can be deleted.
    fn gather_head(&mut self, before_end: u64) {
        put_follows(before_end, &mut self.pending);
        let Index { vote, committed, purged, .. } = &self.index;
        vote.iter().for_each(|vote| put_vote(vote, &mut self.pending));
        purged.iter().for_each(|upto| put_purge(*upto, &mut self.pending));
        committed.iter().for_each(|upto| put_commit(*upto, &mut self.pending));
    }
}

impl Drop for Writer {
    /// Fails all pending and future writes, so that no caller hangs even if the writer panicked.
    fn drop(&mut self) {
        let mut state = self.wal.lock();
        let stopped = (io::ErrorKind::BrokenPipe, "the writer has stopped".to_owned());
        let (kind, reason) = state.failed.get_or_insert(stopped).clone();
        let waiting = std::mem::take(&mut state.on_flush);
        drop(state);
        for on_flush in waiting {
            on_flush(Err(io::Error::new(kind, reason.clone())));
        }
    }
}

impl Writer {
    /// Keeps `mark` at the end of the log.
    pub(super) fn with_mark(mut self, mark: EndMark) -> Self {
        self.mark = Some(mark);
        self
    }

    /// Writes batches until the log is closed.
    pub(super) fn run(mut self) {
        loop {
            let (wake, mut state) = (&self.wal.wake, self.wal.lock());
            // Check both flags: the previous flush may have cleared the request that `close` made.
            let is_idle = |state: &mut State| !state.is_wanted && !state.is_closing;
            match self.mark.as_ref().and_then(EndMark::sync_due_in) {
                Some(timeout) => _ = wake.wait_while_for(&mut state, is_idle, timeout),
                None => wake.wait_while(&mut state, is_idle),
            }
            let (has_work, is_closing) = (!is_idle(&mut state), state.is_closing);
            drop(state);
            if has_work {
                self.flush();
            }
            if let Some(mark) = &mut self.mark {
                mark.sync_if_due();
            }
            if is_closing {
                return;
            }
        }
    }

    /// Writes the pending batch, and calls its callbacks.
    pub(super) fn flush(&mut self) {
        let mut state = self.wal.lock();
        let mut batch = state.take(self.wal.sizes.segment_bytes);
        if state.failed.is_none() {
            drop(state);
            let outcome = self.write(&mut batch);
            state = self.wal.lock();
            state.failed = outcome.err().map(|error| (error.kind(), error.to_string()));
        }
        let failed = state.failed.clone();
        if failed.is_none() {
            state.index.shrink((batch.segment, batch.offset));
        }
        if batch.bytes.capacity() <= SPARE_BYTES_MAX {
            batch.bytes.clear();
            state.spare = batch.bytes;
        }
        drop(state);
        for on_flush in batch.on_flush {
            on_flush(match &failed {
                None => Ok(()),
                Some((kind, reason)) => Err(io::Error::new(*kind, reason.clone())),
            });
        }
    }

    fn write(&mut self, batch: &mut Batch) -> io::Result<()> {
        if batch.segment != self.current.number {
            self.current = Segment::create(&*self.wal.disk, batch.segment, seed())?;
            self.wal.lock().files.insert(batch.segment, self.current.clone());
        }
        if batch.has_records() {
            self.current.write(&mut batch.bytes, batch.offset, self.wal.sizes.reserve_bytes)?;
            if let Some(mark) = &mut self.mark {
                let end_bytes = batch.offset + batch.bytes.len() as u64;
                mark.write(Position { segment: batch.segment, end_bytes })?;
            }
        }
        self.drop_before(batch.keep_from)
    }

    fn drop_before(&self, keep_from: u64) -> io::Result<()> {
        let dropped = {
            let mut state = self.wal.lock();
            let kept = state.files.split_off(&keep_from);
            std::mem::replace(&mut state.files, kept)
        };
        if dropped.is_empty() {
            return Ok(());
        }
        for number in dropped.into_keys() {
            self.wal.disk.remove(&segment::name(number))?;
        }
        self.wal.disk.sync_directory()
    }
}

pub(super) fn damaged(reason: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.into())
}

fn seed() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().0
}
