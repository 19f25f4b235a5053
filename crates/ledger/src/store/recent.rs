//! An in-memory buffer of unwritten and recently written events.
//!
//! It lets commands be applied, and up-to-date watchers be served, without disk I/O.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bessemer_domain::{Revision, SealedEvent, Subject, Tip};
use bytes::BytesMut;
use parking_lot::{Condvar, Mutex};

use super::{READ_BYTES_MAX, StoredEvent};
use crate::StoreError;

/// Events that are written at once.
const WRITTEN_AT_ONCE_MAX: usize = 8192;

/// The delay for batching writes. The Raft log provides durability meanwhile.
const GATHERING: Duration = Duration::from_millis(50);

/// The backlog that triggers a write without that delay.
const GATHERED_BYTES: usize = 2 << 20;

/// The backlog at which applying blocks, so that a slow disk cannot exhaust memory.
const UNWRITTEN_BYTES_MAX: usize = 32 << 20;

/// Bytes of events that are kept after they were written.
const KEPT_BYTES: usize = 1 << 20;

/// The size of each arena allocation.
const ARENA_BYTES: usize = 64 << 10;

/// An event that was just applied.
#[derive(Debug, Clone)]
pub(super) struct NewEvent {
    pub(super) subject: Subject,
    pub(super) sequence: u64,
    pub(super) stored: StoredEvent,
}

/// Packs records into shared allocations, so that the writer thread frees many at once.
#[derive(Debug, Default)]
pub(super) struct Arena(BytesMut);

impl Arena {
    /// Copies an event's record into the arena.
    pub(super) fn keep(&mut self, sealed: SealedEvent) -> NewEvent {
        let SealedEvent { record, bytes, hash } = sealed;
        if self.0.capacity() < bytes.len() {
            self.0 = BytesMut::with_capacity(bytes.len().max(ARENA_BYTES));
        }
        self.0.extend_from_slice(&bytes);
        let stored =
            StoredEvent { revision: record.revision, record: self.0.split().freeze(), hash };
        NewEvent { subject: record.subject, sequence: record.sequence, stored }
    }
}

/// The buffer, shared by the state machine, the writer and readers.
#[derive(Debug)]
pub(super) struct Recent {
    inner: Mutex<Inner>,
    changed: Condvar,
}

#[derive(Debug)]
struct Inner {
    /// In order and without a gap; the last is the newest.
    events: VecDeque<NewEvent>,
    newest: Tip,
    /// The disk has everything up to here.
    written: Revision,
    kept_bytes: usize,
    unwritten_bytes: usize,
    /// A caller is waiting for a flush.
    is_urgent: bool,
    failure: Option<StoreError>,
    is_closed: bool,
}

impl Recent {
    /// An empty buffer that continues after `written`.
    pub(super) fn new(written: Tip) -> Self {
        let inner = Inner {
            events: VecDeque::new(),
            newest: written,
            written: written.revision,
            kept_bytes: 0,
            unwritten_bytes: 0,
            is_urgent: false,
            failure: None,
            is_closed: false,
        };
        Self { inner: Mutex::new(inner), changed: Condvar::new() }
    }

    /// The newest event.
    pub(super) fn tip(&self) -> Tip {
        self.inner.lock().newest
    }

    /// The disk has everything up to this one.
    pub(super) fn written(&self) -> Revision {
        self.inner.lock().written
    }

    /// Blocks while the backlog of unwritten events is over its limit.
    pub(super) fn wait_for_room(&self) -> Result<(), StoreError> {
        let is_full = |inner: &Inner| inner.unwritten_bytes > UNWRITTEN_BYTES_MAX;
        let mut inner = self.inner.lock();
        self.changed.wait_while(&mut inner, |inner| is_full(inner) && inner.failure.is_none());
        inner.failure.clone().map_or(Ok(()), Err)
    }

    /// Adds events that follow the newest one.
    pub(super) fn push(&self, events: Vec<NewEvent>) -> Result<(), StoreError> {
        let mut inner = self.inner.lock();
        if let Some(failure) = &inner.failure {
            return Err(failure.clone());
        }
        let before = inner.unwritten_bytes;
        for event in events {
            let StoredEvent { revision, record, hash } = &event.stored;
            inner.newest = Tip { revision: *revision, hash: *hash };
            inner.kept_bytes += record.len();
            inner.unwritten_bytes += record.len();
            inner.events.push_back(event);
        }
        // Wake the writer only when the backlog becomes nonempty or reaches the threshold.
        if before == 0 || (before < GATHERED_BYTES && inner.unwritten_bytes >= GATHERED_BYTES) {
            self.changed.notify_all();
        }
        Ok(())
    }

    /// Blocks until a batch is large or old enough to write. The batch is empty if no event has come
    /// by `deadline`. `None` once the buffer is closed and drained.
    pub(super) fn to_write(&self, deadline: Option<Instant>) -> Option<Vec<NewEvent>> {
        let is_idle =
            |inner: &mut Inner| inner.written == inner.newest.revision && !inner.is_closed;
        let timeout =
            deadline.map_or(Duration::MAX, |it| it.saturating_duration_since(Instant::now()));
        let mut inner = self.inner.lock();
        if self.changed.wait_while_for(&mut inner, is_idle, timeout).timed_out() {
            return Some(Vec::new());
        }
        let is_gathering = |inner: &mut Inner| {
            inner.unwritten_bytes < GATHERED_BYTES && !inner.is_urgent && !inner.is_closed
        };
        self.changed.wait_while_for(&mut inner, is_gathering, GATHERING);
        let start = inner.position_after(inner.written)?;
        let events: Vec<_> =
            inner.events.range(start..).take(WRITTEN_AT_ONCE_MAX).cloned().collect();
        (!events.is_empty()).then_some(events)
    }

    /// Marks events as written, and evicts old ones.
    pub(super) fn wrote(&self, events: &[NewEvent]) {
        let mut inner = self.inner.lock();
        let Some(last) = events.last() else { return };
        inner.written = last.stored.revision;
        inner.is_urgent &= inner.written < inner.newest.revision;
        inner.unwritten_bytes -=
            events.iter().map(|event| event.stored.record.len()).sum::<usize>();
        let mut count = 0;
        while inner.kept_bytes > KEPT_BYTES
            && let Some(oldest) = inner.events.get(count)
            && oldest.stored.revision <= inner.written
        {
            inner.kept_bytes -= oldest.stored.record.len();
            count += 1;
        }
        let forgotten: Vec<_> = inner.events.drain(..count).collect();
        // Free them outside the lock, so that applying is not blocked.
        drop(inner);
        self.changed.notify_all();
        drop(forgotten);
    }

    /// Records a write failure. All later writes return the first one.
    pub(super) fn fail(&self, failure: StoreError) {
        self.inner.lock().failure.get_or_insert(failure);
        self.changed.notify_all();
    }

    /// Blocks until all currently buffered events are written.
    pub(super) fn all_written(&self) -> Result<(), StoreError> {
        let mut inner = self.inner.lock();
        let newest = inner.newest.revision;
        if inner.written < newest {
            inner.is_urgent = true;
            self.changed.notify_all();
        }
        self.changed
            .wait_while(&mut inner, |inner| inner.written < newest && inner.failure.is_none());
        inner.failure.clone().map_or(Ok(()), Err)
    }

    /// Clears the buffer, which must be fully written, and continues after `later`.
    pub(super) fn skip_to(&self, later: Tip) {
        let mut inner = self.inner.lock();
        inner.events.clear();
        inner.kept_bytes = 0;
        (inner.newest, inner.written) = (later, later.revision);
    }

    /// Lets the writer exit once the buffer is drained.
    pub(super) fn close(&self) {
        self.inner.lock().is_closed = true;
        self.changed.notify_all();
    }

    /// Up to `limit` events after `after` and not after `upto`, if all of them are here.
    pub(super) fn events(
        &self,
        after: Revision,
        upto: Revision,
        limit: usize,
    ) -> Option<Vec<StoredEvent>> {
        let inner = self.inner.lock();
        let start = inner.position_after(after)?;
        let mut bytes = 0;
        let events = inner.events.range(start..).map(|event| &event.stored).take(limit);
        let events = events.take_while(|event| {
            let fits = event.revision <= upto && bytes < READ_BYTES_MAX;
            bytes += event.record.len();
            fits
        });
        Some(events.cloned().collect())
    }

    /// The sequences and revisions of a subject's events after its `sequence`, none after `upto`, that the disk may not
    /// have yet.
    pub(super) fn unwritten_of(
        &self,
        subject: &Subject,
        sequence: u64,
        upto: Revision,
    ) -> Vec<(u64, Revision)> {
        let inner = self.inner.lock();
        let Some(start) = inner.position_after(inner.written) else { return Vec::new() };
        let wanted = inner.events.range(start..).filter(|event| {
            event.subject == *subject && event.sequence > sequence && event.stored.revision <= upto
        });
        wanted.map(|event| (event.sequence, event.stored.revision)).collect()
    }
}

impl Inner {
    /// The position in `events` that follows `revision`; `None` if it is outside the buffer.
    fn position_after(&self, revision: Revision) -> Option<usize> {
        let first = self.newest.revision.0 + 1 - self.events.len() as u64;
        let location = usize::try_from((revision.0 + 1).checked_sub(first)?).ok()?;
        (location <= self.events.len()).then_some(location)
    }
}
