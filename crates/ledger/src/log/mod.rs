//! The Raft log and vote on disk: a write-ahead log behind openraft's storage trait.
//!
//! An append is acknowledged after its sync, and never before. Appends that arrive while a sync runs share the next.

mod disk;
mod end_mark;
#[cfg(test)]
pub(crate) mod fuzz;
mod index;
mod load;
#[cfg(test)]
mod power;
mod record;
mod segment;
mod wal;

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{LogState, OptionalSend, RaftLogReader};
use tokio::sync::oneshot;
use tokio_util::task::task_tracker::TaskTrackerToken;

use self::disk::RealDisk;
use self::end_mark::EndMark;

pub(crate) use self::record::{payload_from_parts, payload_parts};
use self::wal::{Sizes, Wal};
use crate::OpenError;
use crate::error::REMEDY;
use crate::raft::{Entry, LogId, TypeConfig, Vote};

const SIZES: Sizes =
    Sizes { segment_bytes: 32 << 20, reserve_bytes: 1 << 20, cache_bytes: 2 << 20 };

/// The limit on the entries in one message to a peer. Far below gRPC's limit, and large enough to
/// amortize the overhead.
const READ_BYTES_MAX: usize = 2 << 20;

/// The log and vote of one member. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    dir: Arc<Path>,
    wal: Arc<Wal>,
    writer: Option<JoinHandle<()>>,
    has_mark: bool,
    /// Dropped after the log: when the tracker is empty, the directory is free again.
    _in_use: TaskTrackerToken,
}

impl LogStore {
    /// Opens the log in `dir`, which must exist. A torn last batch was never acknowledged, and is
    /// dropped. Other damage is an error.
    pub(crate) fn open(dir: &Path, in_use: TaskTrackerToken) -> Result<Self, OpenError> {
        let failed = |error: io::Error| {
            let is_damage = error.kind() == io::ErrorKind::InvalidData;
            let source = if is_damage {
                io::Error::new(error.kind(), format!("{error}; {REMEDY}"))
            } else {
                error
            };
            OpenError::Log { path: dir.to_owned(), source }
        };
        let disk = Box::new(RealDisk(dir.to_owned()));
        let (mark, reached) = EndMark::open(dir).map_err(failed)?;
        let (wal, writer) = Wal::open(disk, SIZES, reached).map_err(failed)?;
        let writer = writer.with_mark(mark);
        let writer = std::thread::Builder::new()
            .name("raft-log".to_owned())
            .spawn(move || writer.run())
            .map_err(failed)?;
        let writer = Some(writer);
        let shared =
            Shared { dir: dir.into(), wal, writer, has_mark: reached.is_some(), _in_use: in_use };
        Ok(Self { shared: Arc::new(shared) })
    }

    /// Whether the log's length was checked against its end mark when it was opened.
    pub(crate) fn has_mark(&self) -> bool {
        self.shared.has_mark
    }

    /// Whether the log is known to have been closed in order before it was opened.
    pub(crate) fn was_closed(&self) -> bool {
        self.shared.wal.look(|index| index.was_closed)
    }

    /// The first entries in `start..end`; at least one, if any exists.
    pub(crate) fn read(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.with_path(self.shared.wal.read(start, end, READ_BYTES_MAX))
    }

    /// The log's directory.
    pub(crate) fn dir(&self) -> &Path {
        &self.shared.dir
    }

    fn with_path<T>(&self, outcome: io::Result<T>) -> io::Result<T> {
        with_path(&self.shared.dir, outcome)
    }
}

/// Adds the log's directory to an error.
fn with_path<T>(dir: &Path, outcome: io::Result<T>) -> io::Result<T> {
    outcome.map_err(|error| {
        io::Error::new(error.kind(), format!("raft log in {}: {error}", dir.display()))
    })
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.wal.close();
        if let Some(writer) = self.writer.take() {
            // The panic hook has already reported any panic.
            writer.join().ok();
        }
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(before) => before + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(last) => last + 1,
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.with_path(self.shared.wal.read(start, end, usize::MAX))
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, end)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.wal.look(|index| index.vote))
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        Ok(self
            .shared
            .wal
            .look(|index| LogState { last_purged_log_id: index.purged, last_log_id: index.last() }))
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (done, flushed) = oneshot::channel();
        // The receiver is dropped only at shutdown.
        let on_flush = Box::new(|outcome| drop(done.send(outcome)));
        self.with_path(self.shared.wal.vote(*vote, on_flush))?;
        let lost = |_| io::Error::other("the writer of the raft log has stopped");
        self.with_path(flushed.await.map_err(lost)?)
    }

    /// Not flushed: it goes out with the next append. It only saves a restarted member from waiting for the leader.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        match committed {
            Some(upto) => self.with_path(self.shared.wal.commit(upto)),
            None => Ok(()),
        }
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.shared.wal.look(|index| index.committed))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        // The callback must not own the log, whose drop joins the thread that runs the callback.
        let dir = Arc::clone(&self.shared.dir);
        let on_flush = Box::new(move |outcome| callback.io_completed(with_path(&dir, outcome)));
        self.with_path(self.shared.wal.append(entries.into_iter(), on_flush))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.with_path(self.shared.wal.truncate(last.map_or(0, |last| last.index + 1)))
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.with_path(self.shared.wal.purge(upto))
    }
}
