//! The ledger's errors, grouped by how the caller can handle them.

use std::path::PathBuf;
use std::time::Duration;

use bessemer_domain::migrate::log::MissingEvents;
use bessemer_domain::{FeatureLevel, Revision};

/// The remedy for a member whose stored data is damaged.
pub(crate) const REMEDY: &str = "move the data directory aside and keep it. Then run `bessemer cluster remove ID` on another \
                                 host, and `bessemer init` again on this one (`bessemer cluster add` on a hand-configured \
                                 site). Without other hosts, restore a backup with `bessemer init --restore`";

/// The ledger could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The configuration is invalid.
    #[error("API service configuration: {reason}")]
    Config { reason: String },
    /// The data directory cannot be used.
    #[error("cannot use the data directory {}", path.display())]
    DataDir { path: PathBuf, source: std::io::Error },
    /// The Raft log cannot be read.
    #[error("cannot open the raft log in {}", path.display())]
    Log { path: PathBuf, source: std::io::Error },
    /// The stored events or the snapshot cannot be read.
    #[error("cannot open the event store")]
    Store(#[from] StoreError),
    /// The cluster's feature level is higher than this version supports.
    #[error(
        "the site uses feature level {level}, this version supports {supported}; upgrade this API service"
    )]
    TooOld { level: FeatureLevel, supported: FeatureLevel },
    /// The data is an earlier release's, and cannot be converted.
    #[error(
        "{} holds data of an earlier release, which cannot be converted: {missing}. Its log is unchanged. \
         Start the earlier release once, which rebuilds them from its log; stop it, and upgrade again",
        path.display()
    )]
    Unconvertible { path: PathBuf, missing: MissingEvents },
    /// Raft did not start.
    #[error("raft did not start: {reason}")]
    Raft { reason: String },
}

/// An error of the event store. All but [`Self::Dropped`] are fatal for the member.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StoreError {
    /// Retention has dropped the requested events. The store is healthy.
    #[error("of the events after revision {after}, only those from revision {first} on are kept")]
    Dropped {
        after: Revision,
        /// The first event that is kept.
        first: Revision,
    },
    /// The disk or the underlying database failed.
    #[error("{action} in {}: {reason}", path.display())]
    Io { action: &'static str, path: PathBuf, reason: String },
    /// A stored record failed validation.
    #[error("{} is corrupt at {record}: {reason}; {REMEDY}", path.display())]
    Corrupt { path: PathBuf, record: String, reason: String },
}

/// Commands were not accepted into the log, or it is not known whether they were.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ProposeError {
    /// No leader was found in time. A retry with the same command ids is safe.
    #[error("no leader was found within {waited:?}; retry with the same command ids")]
    NoLeader { waited: Duration },
    /// The commands may still be committed. A retry with the same command ids is safe.
    #[error("the commands were not committed within {waited:?}; retry with the same command ids")]
    TimedOut { waited: Duration },
    /// More commands at once than one log entry may hold.
    #[error(
        "{count} commands of {size_bytes} bytes are more than one proposal may hold ({count_max} commands, {size_bytes_max} bytes); split them"
    )]
    TooLarge { count: usize, size_bytes: usize, count_max: usize, size_bytes_max: usize },
    /// A command's JSON is nested too deeply.
    #[error(
        "a command has more than {levels_max} levels of nested objects and lists; reduce the nesting"
    )]
    TooDeep { levels_max: usize },

    /// This member has failed or was shut down.
    #[error("this API service has stopped: {reason}")]
    Stopped { reason: String },
}

/// A linearizable read could not be confirmed.
#[derive(Debug, Clone, thiserror::Error)]
pub enum ReadError {
    /// No leader confirmed the read in time.
    #[error("no leader confirmed the read within {waited:?}; retry, or accept a stale read")]
    NoLeader { waited: Duration },
    /// This member has failed or was shut down.
    #[error("this API service has stopped: {reason}")]
    Stopped { reason: String },
}

/// A watch ended.
#[derive(Debug, Clone, thiserror::Error)]
pub enum WatchError {
    /// Stored events cannot be read.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// This member has stopped; watch another one.
    #[error("the API service has stopped; resume after revision {resume_after} at another one")]
    Stopped {
        /// The last revision that was delivered.
        resume_after: Revision,
    },
}

/// A snapshot was not taken, or not in time.
#[derive(Debug, Clone, thiserror::Error)]
pub enum SnapshotError {
    /// It is still being written.
    #[error(
        "the snapshot is not written after {waited:?}; it may still complete, and a retry is safe"
    )]
    TimedOut { waited: Duration },
    /// This member has stopped.
    #[error("this API service has stopped: {reason}")]
    Stopped { reason: String },
}
