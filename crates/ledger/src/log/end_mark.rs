//! The file `log-end`: a position that the log is known to have reached.
//!
//! The log alone cannot tell a last batch that a crash tore, which was never acknowledged, from batches that were lost later.
//! The mark is written after each sync of the log, so it is never ahead of an undamaged log. It is synced once a second at most:
//! after a power failure it may be behind by that much.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::checked_file;

/// Its name, beside the log's directory.
const FILE: &str = "log-end";

/// A sync of the mark delays the next batch.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);

/// The end of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Position {
    pub(super) segment: u64,
    pub(super) end_bytes: u64,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "format")]
enum Stored {
    #[serde(rename = "1")]
    V1(Position),
}

/// Writes the mark.
#[derive(Debug)]
pub(super) struct EndMark {
    path: PathBuf,
    /// Created with the first batch: a start that is refused leaves no mark that would let the next one pass.
    file: Option<File>,
    /// The time of the next sync; `None` if there are no unsynced writes.
    sync_due: Option<Instant>,
}

impl EndMark {
    /// The mark of the log in `log_dir`, and its position unless it is missing or damaged.
    pub(super) fn open(log_dir: &Path) -> io::Result<(Self, Option<Position>)> {
        let path = log_dir.with_file_name(FILE);
        let position = checked_file::read(&path)?.map(|Stored::V1(position)| position);
        Ok((Self { path, file: None, sync_due: None }, position))
    }

    /// Notes a position up to which the log is synced.
    pub(super) fn write(&mut self, position: Position) -> io::Result<()> {
        let bytes = checked_file::encode(&Stored::V1(position))?;
        if let Some(file) = &self.file {
            self.sync_due.get_or_insert_with(|| Instant::now() + SYNC_INTERVAL);
            return file.write_all_at(&bytes, 0);
        }
        checked_file::replace(&self.path, &bytes)?;
        self.file = Some(File::options().write(true).open(&self.path)?);
        Ok(())
    }

    /// The time left until [`Self::sync_if_due`] has work, if the mark is not synced.
    pub(super) fn sync_due_in(&self) -> Option<Duration> {
        self.sync_due.map(|due| due.saturating_duration_since(Instant::now()))
    }

    pub(super) fn sync_if_due(&mut self) {
        if self.sync_due_in() == Some(Duration::ZERO) {
            self.sync();
        }
    }

    fn sync(&mut self) {
        if let Some(Err(error)) = self.file.as_ref().map(File::sync_data) {
            tracing::warn!(path = %self.path.display(), %error, "cannot sync");
        }
        self.sync_due = None;
    }
}

impl Drop for EndMark {
    fn drop(&mut self) {
        self.sync();
    }
}
