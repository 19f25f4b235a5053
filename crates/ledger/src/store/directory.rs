//! Waits for a store's file lock, and cleans up after a crash.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::snapshot;
use super::tree::DIR;

/// How long sled's threads may hold its files after the last use.
const RELEASE_LIMIT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// On drop, waits until sled's threads have released the lock, so that the directory can be
/// reopened at once. Must be dropped after the tree.
#[derive(Debug)]
pub(super) struct Released {
    locked: PathBuf,
}

impl Released {
    pub(super) fn of(dir: &Path) -> Self {
        Self { locked: dir.join(DIR).join("db") }
    }
}

impl Drop for Released {
    #[expect(clippy::disallowed_methods, reason = "drop cannot await, and the wait is bounded")]
    fn drop(&mut self) {
        let Ok(file) = File::open(&self.locked) else { return };
        let deadline = Instant::now() + RELEASE_LIMIT;
        while matches!(file.try_lock(), Err(TryLockError::WouldBlock)) && Instant::now() < deadline
        {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Removes files that the last process left incomplete. Opening needs free space, and after a full
/// disk sled would mistake its incomplete snapshot for its latest.
pub(super) fn remove_unfinished(dir: &Path) -> std::io::Result<()> {
    let index = dir.join(DIR);
    let Ok(lock) = File::open(index.join("db")) else { return Ok(()) };
    // Another process holds the lock, which sled will report.
    if lock.try_lock().is_err() {
        return Ok(());
    }
    remove_files(dir, snapshot::is_unfinished)?;
    remove_files(&index, |name| name.starts_with("snap.") && name.ends_with(".generating"))
}

/// Removes the files in a directory whose names are unwanted.
pub(super) fn remove_files(dir: &Path, is_unwanted: impl Fn(&str) -> bool) -> std::io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if is_unwanted(&entry.file_name().to_string_lossy()) {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
