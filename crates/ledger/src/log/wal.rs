//! The write-ahead log: what is asked of it is gathered in memory as one batch, which the writer writes and syncs while the
//! next one gathers.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use super::disk::Disk;
use super::end_mark::{EndMark, Position};
use super::index::{Index, Slot};
use super::load::{Loaded, load};
use super::record::{
    located, put_commit, put_entry, put_follows, put_purge, put_truncate, put_vote,
};
use super::segment::{self, BATCH_HEADER_BYTES, FIRST_BATCH_BYTES, Segment};
use crate::raft::{Entry, EntryPayload, LogId, Vote};

/// How large things get.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sizes {
    /// A file is closed when it reaches this. The log is dropped by whole files.
    pub(super) segment_bytes: u64,
    /// By how much a file is made longer at once.
    pub(super) reserve_bytes: u64,
    /// Entries that stay in memory once they are written, until they are sent and applied.
    pub(super) cache_bytes: usize,
}

/// Memory that is kept for the next batch but one.
const SPARE_BYTES_MAX: usize = 1 << 20;

/// Told how a batch ended, on the writer's thread.
pub(super) type Told = Box<dyn FnOnce(io::Result<()>) + Send>;

/// The log of one member. Durable is what a [`Told`] was told of.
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
    /// Number of the file that the gathering batch goes to, and where in it.
    segment: u64,
    end_bytes: u64,
    /// The gathering batch: room for its header, then its records.
    gathering: Vec<u8>,
    /// The memory of one that was written.
    spare: Vec<u8>,
    told: Vec<Told>,
    /// Whether somebody waits for the batch.
    is_wanted: bool,
    /// After an error nothing is written any more: what the disk holds is not known.
    failed: Option<(io::ErrorKind, String)>,
    is_closing: bool,
}

impl std::fmt::Debug for State {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("State").field("index", &self.index).finish_non_exhaustive()
    }
}

/// Writes batches. There is one.
#[derive(Debug)]
pub(super) struct Writer {
    wal: Arc<Wal>,
    current: Segment,
    mark: Option<EndMark>,
}

/// A batch on its way to the disk.
struct Batch {
    segment: u64,
    offset: u64,
    /// Room for its header, then its records.
    bytes: Vec<u8>,
    told: Vec<Told>,
    /// Once it is durable, nothing is needed of the files before this one.
    keep_from: u64,
}

impl Batch {
    const fn has_records(&self) -> bool {
        self.bytes.len() > BATCH_HEADER_BYTES
    }
}

impl Wal {
    /// Opens the log on `disk`. The last batch, if it was cut by a crash, is dropped: it was never acknowledged. Damage
    /// anywhere else is an error, and so is a log that ends before a position that it has `reached`.
    pub(super) fn open(
        disk: Box<dyn Disk>,
        sizes: Sizes,
        reached: Option<Position>,
    ) -> io::Result<(Arc<Self>, Writer)> {
        let Loaded { index, closed: mut files, last, unsaid_end } =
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
            gathering: vec![0; BATCH_HEADER_BYTES],
            spare: Vec::new(),
            told: Vec::new(),
            is_wanted: false,
            failed: None,
            is_closing: false,
        };
        if let Some(before_end) = unsaid_end {
            state.gather_head(before_end);
        }
        state.turn_over(sizes.segment_bytes);
        let (state, wake) = (Mutex::new(state), Condvar::new());
        let wal = Arc::new(Self { disk, sizes, state, wake });
        Ok((Arc::clone(&wal), Writer { wal, current, mark: None }))
    }

    /// A panic while the lock was held leaves whole records; reading on is safe.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks at what the log amounts to.
    pub(super) fn look<T>(&self, at: impl FnOnce(&Index) -> T) -> T {
        at(&self.lock().index)
    }

    /// Notes the vote.
    pub(super) fn vote(&self, vote: Vote, told: Told) -> io::Result<()> {
        let mut state = self.working()?;
        state.index.vote = Some(vote);
        put_vote(&vote, &mut state.gathering);
        state.told.push(told);
        self.want(state);
        Ok(())
    }

    /// Adds entries. They can be read at once.
    pub(super) fn append(
        &self,
        entries: impl Iterator<Item = Entry>,
        told: Told,
    ) -> io::Result<()> {
        let mut state = self.working()?;
        for Entry { log_id: id, payload } in entries {
            let State { index, gathering, segment, end_bytes, .. } = &mut *state;
            let mut stored = put_entry(id, &payload, gathering)?;
            stored.offset_bytes += *end_bytes;
            index.push(Slot { id, segment: *segment, stored, payload: Some(payload) })?;
        }
        state.told.push(told);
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
        put_truncate(from, &mut state.gathering);
        self.want(state);
        Ok(())
    }

    /// Drops the entries up to `upto`.
    pub(super) fn purge(&self, upto: LogId) -> io::Result<()> {
        let mut state = self.working()?;
        state.index.purge(upto);
        put_purge(upto, &mut state.gathering);
        self.want(state);
        Ok(())
    }

    /// Notes that entries up to `upto` are committed. Goes out with whatever is next.
    pub(super) fn commit(&self, upto: LogId) -> io::Result<()> {
        let mut state = self.working()?;
        if Some(upto) <= state.index.last() && Some(upto) > state.index.committed {
            state.index.committed = Some(upto);
            put_commit(upto, &mut state.gathering);
        }
        Ok(())
    }

    /// Entries from `start` to before `end`, as far as there are any, ending early at `bytes_max`.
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

    /// Has the writer end once everything is written.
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
        let file = self.files.get(&slot.segment).ok_or_else(|| damaged("its file is gone"))?;
        slot.stored
            .decode(file.read(slot.stored.offset_bytes, slot.stored.length_bytes)?)
            .map_err(|error| located(&format!("entry {}", slot.id.index), &error))
    }

    /// Takes the gathering batch.
    fn take(&mut self, segment_bytes: u64) -> Batch {
        let mut next = std::mem::take(&mut self.spare);
        next.resize(BATCH_HEADER_BYTES, 0);
        let batch = Batch {
            segment: self.segment,
            offset: self.end_bytes,
            bytes: std::mem::replace(&mut self.gathering, next),
            told: std::mem::take(&mut self.told),
            keep_from: self.keep_from(),
        };
        self.is_wanted = false;
        if batch.has_records() {
            self.end_bytes += batch.bytes.len() as u64;
            self.turn_over(segment_bytes);
        }
        batch
    }

    /// The first file that is needed. As long as nothing was purged all are: a log that begins late is one with a purge.
    fn keep_from(&self) -> u64 {
        match (self.index.purged, self.index.first_segment()) {
            (None, _) => 0,
            (Some(_), first) => first.unwrap_or(self.segment).min(self.segment),
        }
    }

    /// Has the next batch begin a new file when this one is full.
    fn turn_over(&mut self, segment_bytes: u64) {
        if self.end_bytes >= segment_bytes {
            self.gather_head(self.end_bytes);
            self.segment += 1;
            self.end_bytes = FIRST_BATCH_BYTES;
        }
    }

    /// Has a new file's first batch begin with where the file before ends, and with all that the files before say of
    /// anything but entries, so that they can be dropped.
    fn gather_head(&mut self, before_end: u64) {
        put_follows(before_end, &mut self.gathering);
        let Index { vote, committed, purged, .. } = &self.index;
        vote.iter().for_each(|vote| put_vote(vote, &mut self.gathering));
        purged.iter().for_each(|upto| put_purge(*upto, &mut self.gathering));
        committed.iter().for_each(|upto| put_commit(*upto, &mut self.gathering));
    }
}

impl Drop for Writer {
    /// Nothing is written any more, also when the writer ended by a panic: nobody is left waiting for it.
    fn drop(&mut self) {
        let mut state = self.wal.lock();
        let stopped = (io::ErrorKind::BrokenPipe, "the writer has stopped".to_owned());
        let (kind, reason) = state.failed.get_or_insert(stopped).clone();
        let waiting = std::mem::take(&mut state.told);
        drop(state);
        for told in waiting {
            told(Err(io::Error::new(kind, reason.clone())));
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
            let (wake, state) = (&self.wal.wake, self.wal.lock());
            // Both: what was wanted when the log was closed may have gone out with the batch before.
            let is_idle = |state: &mut State| !state.is_wanted && !state.is_closing;
            let mut state = match self.mark.as_ref().and_then(EndMark::sync_due_in) {
                Some(timeout) => {
                    wake.wait_timeout_while(state, timeout, is_idle)
                        .unwrap_or_else(PoisonError::into_inner)
                        .0
                }
                None => wake.wait_while(state, is_idle).unwrap_or_else(PoisonError::into_inner),
            };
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

    /// Writes what has gathered, and tells who waits for it.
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
        for told in batch.told {
            told(match &failed {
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

/// For a new file.
fn seed() -> u64 {
    uuid::Uuid::new_v4().as_u64_pair().0
}
