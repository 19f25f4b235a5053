//! The configuration of a member's ledger.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::ids::ClusterId;
use bessemer_runtime::tls::Transport;

use crate::store::FILE_BYTES;
use crate::{MemberId, OpenError};

/// Entries in one message to a peer; the bound on their bytes is reached first.
const ENTRIES_IN_MESSAGE_MAX: u64 = 1024;

/// The backoff for an unreachable peer.
const BACKOFF: &str = "50ms 100ms ...1s";

/// The batch size for purging the log before a snapshot.
const PURGE_ENTRIES: u64 = 1024;

/// A leader is considered lost after this many maximum election timeouts without a message.
const SILENT_TIMEOUTS: u32 = 4;

/// A member's ledger settings. [`Config::new`] gives the defaults.
#[derive(Debug, Clone)]
pub struct Config {
    pub member_id: MemberId,
    /// Holds the log, events and snapshots. Created if absent; one process may use it at a time.
    pub data_dir: PathBuf,
    /// The gRPC addresses (`host:port`) of the initial members, including this one. A member
    /// without data queries them for an existing cluster. If all are new, they bootstrap one as its
    /// voters. Afterwards the membership comes from the log.
    pub members: BTreeMap<MemberId, String>,
    /// The interval between the leader's heartbeats.
    pub heartbeat_interval: Duration,
    /// The range of the randomized election timeout. Its end is also the leader's lease.
    pub election_timeout: Range<Duration>,
    /// The number of log entries between snapshots. A snapshot lets the earlier log be purged.
    pub snapshot_every_entries: u64,
    /// Entries kept behind a snapshot, so that a member that was away briefly needs no snapshot.
    pub keep_entries: u64,
    /// The time for which a proposal is retried across leader changes.
    pub propose_timeout: Duration,
    /// How long a linearizable read waits for a leader to confirm it.
    pub read_timeout: Duration,
    /// Memory that the event store may use for its cache.
    pub cache_bytes: u64,
    /// The size at which a new event file starts. Retention drops whole files.
    pub event_file_bytes: u64,
    /// The transport to other members. Plaintext by default.
    pub transport: Transport,
    /// With this id, the member founds no cluster, and refuses any other.
    pub cluster_id: Option<ClusterId>,
    /// The addresses in `members` replace those in the log, until [`crate::Ledger::record_move`].
    pub members_moved: bool,
}

impl Config {
    /// With the defaults, failover takes at most 1.5 s, and a leader survives a stall of 400 ms.
    #[must_use]
    pub fn new(
        member_id: MemberId,
        data_dir: impl Into<PathBuf>,
        members: BTreeMap<MemberId, String>,
    ) -> Self {
        Self {
            member_id,
            data_dir: data_dir.into(),
            members,
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_millis(350)..Duration::from_millis(650),
            snapshot_every_entries: 20_000,
            keep_entries: 2_000,
            propose_timeout: Duration::from_secs(10),
            read_timeout: Duration::from_secs(5),
            cache_bytes: 64 << 20,
            event_file_bytes: FILE_BYTES,
            transport: Transport::plain(),
            cluster_id: None,
            members_moved: false,
        }
    }

    /// Validates the configuration.
    pub(crate) fn check(&self) -> Result<(), OpenError> {
        let refuse = |reason: String| Err(OpenError::Config { reason });
        if !self.members.contains_key(&self.member_id) {
            return refuse(format!("API service {} is not among `members`", self.member_id));
        }
        if self.election_timeout.start <= self.heartbeat_interval * 2 {
            return refuse(format!(
                "election_timeout starts at {:?}, which must be more than twice heartbeat_interval {:?}",
                self.election_timeout.start, self.heartbeat_interval
            ));
        }
        if self.election_timeout.is_empty() {
            return refuse(format!("election_timeout {:?} is empty", self.election_timeout));
        }
        if self.snapshot_every_entries == 0 {
            return refuse("snapshot_every_entries is 0".to_owned());
        }
        Ok(())
    }

    /// The time without contact between a leader and its followers after which it counts as lost.
    pub(crate) fn silence_max(&self) -> Duration {
        self.election_timeout.end * SILENT_TIMEOUTS
    }

    /// Converts to openraft's configuration.
    pub(crate) fn raft(&self) -> Result<Arc<openraft::Config>, OpenError> {
        let milliseconds =
            |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let lease = milliseconds(self.election_timeout.end);
        let config = openraft::Config {
            cluster_name: "bessemer".to_owned(),
            heartbeat_interval: milliseconds(self.heartbeat_interval),
            election_timeout_min: milliseconds(self.election_timeout.start),
            election_timeout_max: lease,
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(self.snapshot_every_entries),
            max_in_snapshot_log_to_keep: self.keep_entries,
            replication_lag_threshold: self.keep_entries.max(self.snapshot_every_entries),
            purge_batch_size: PURGE_ENTRIES,
            max_payload_entries: ENTRIES_IN_MESSAGE_MAX,
            backoff: Some(BACKOFF.to_owned()),
            // A member that was cut off does not disturb the others when it comes back.
            enable_pre_vote: Some(true),

            // A restarted leader must win a new election.
            enable_leader_restore: Some(false),
            // A learner may return with an empty disk. A voter in that state is not admitted.
            allow_log_reversion: Some(true),
            ..openraft::Config::default()
        };
        let config =
            config.validate().map_err(|error| OpenError::Config { reason: error.to_string() })?;
        Ok(Arc::new(config))
    }
}
