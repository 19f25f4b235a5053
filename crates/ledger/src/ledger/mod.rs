//! The ledger's public handle.

pub(crate) mod open;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::{Command, Outcome, Revision, State, Subject, Timestamp, Tip};
use bytes::Bytes;
use futures::FutureExt;
use futures::stream::BoxStream;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::entry::Encoded;
use crate::home::LedgerThread;
use crate::machine::Views;
use crate::membership::Changer;
use crate::network::{from_message, to_message};
use crate::propose::{Proposer, Refused};
use crate::read::Reader;
use crate::route::{Leader, Route};
use crate::standing::{Admission, MemberIdentity};
use crate::store::{Store, StoredEvent};
use crate::{
    Change, ChangeError, Changed, MemberId, MemberStatus, PendingConversion, ProposeError,
    ReadError, SnapshotError, Status, StoreError, WatchError, backup,
};

/// Shorter than the clients' timeout for one attempt.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(4);

const SNAPSHOT_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The timeout for fetching the member list from the leader.
const MEMBERS_TIMEOUT: Duration = Duration::from_secs(1);

/// The result of a proposal.
#[derive(Debug, Clone, PartialEq)]
pub struct Proposed {
    /// One for each command, in order.
    pub outcomes: Vec<Outcome>,
    /// Everything they did is visible from this revision on.
    pub revision: Revision,
}

/// A member's ledger. Clones share it.
#[derive(Clone)]
pub struct Ledger {
    route: Route,
    store: Arc<Store>,
    proposer: Proposer,
    reader: Reader,
    changer: Changer,
    identity: MemberIdentity,
    views: Views,
    leadership: watch::Receiver<bool>,
    /// The voters that a conversion waits for.
    missing: watch::Receiver<Vec<MemberId>>,
    propose_timeout: Duration,
    tasks: TaskTracker,
    stopping: CancellationToken,
    ledger_thread: Arc<LedgerThread>,
}

impl fmt::Debug for Ledger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ledger").field("member_id", &self.route.member_id).finish_non_exhaustive()
    }
}

impl Ledger {
    /// Appends commands to the log in one entry, and waits until they are committed and applied on
    /// this member. Forwards to the leader, and retries across leader changes.
    ///
    /// # Errors
    /// If no leader responds in time (the commands may still commit; retry with the same ids), the
    /// proposal is too large, or this member has stopped.
    pub async fn propose(&self, commands: Vec<Command>) -> Result<Proposed, ProposeError> {
        self.named().await?;

        let commands = commands.into_iter().map(Encoded::new).collect();
        // Boxed as `dyn`, here and in `catch_up`: the compiler would otherwise prove for every
        // request handler that the futures of the gRPC client inside are `Send`.
        match self.proposer.propose(commands, false).boxed().await {
            Ok(committed) => Ok(Proposed {
                outcomes: committed.applied.outcomes,
                revision: committed.applied.revision,
            }),
            Err(Refused::Failed(error)) => Err(error),
            Err(Refused::NotLeader) => {
                unreachable!("only forwarded proposals are refused for want of leadership")
            }
        }
    }

    /// On the leader, writes the addresses of [`crate::Config::members_moved`] to the log. Returns whether
    /// the log has them.
    pub async fn record_move(&self) -> bool {
        self.changer.record_move().boxed().await
    }

    /// Waits for the cluster id, which must be the first event of the history.
    async fn named(&self) -> Result<(), ProposeError> {
        let named = self.views.view.until(|reached| reached.is_named);
        match tokio::time::timeout(self.propose_timeout, named).await {
            Ok(true) => Ok(()),
            Ok(false) => {
                Err(ProposeError::Stopped { reason: "the state machine has stopped".to_owned() })
            }
            Err(_) => Err(ProposeError::NoLeader { waited: self.propose_timeout }),
        }
    }

    /// A copy of this member's applied state, which may be stale.
    #[must_use]
    pub fn state(&self) -> State {
        self.views.view.state()
    }

    /// Reads the applied state without copying it. `look` runs under a lock that blocks applying,
    /// so it must be brief, and must neither read the state again nor wait for another reader.
    pub fn look<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        self.views.view.look(look)
    }

    /// A read barrier: waits until this member has applied every write that was acknowledged before
    /// the call. Writes nothing.
    ///
    /// # Errors
    /// If no leader confirms the read in time, or this member has stopped.
    pub async fn catch_up(&self) -> Result<(), ReadError> {
        self.reader.confirm().boxed().await
    }

    /// Whether this member's state is known to be stale by at most `bound`. This is a local check;
    /// call [`Self::catch_up`] if it fails.
    #[must_use]
    pub fn is_fresh_within(&self, bound: Duration) -> bool {
        self.reader.is_confirmed_within(bound)
    }

    /// A state that holds everything that was acknowledged anywhere before the call. Writes nothing.
    ///
    /// # Errors
    /// When no leader confirms the read in time, or this member has stopped.
    pub async fn linearizable_state(&self) -> Result<State, ReadError> {
        self.catch_up().await?;
        Ok(self.state())
    }

    /// Subscribes to the latest event that this member has applied.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<Tip> {
        self.views.tip.clone()
    }

    /// The tip of the visible state, so that history reads include every acknowledged write.
    fn state_tip(&self) -> Tip {
        self.look(State::tip)
    }

    /// The last event that retention has dropped; the default if there is none.
    #[must_use]
    pub fn dropped(&self) -> Tip {
        self.store.dropped()
    }

    /// Deletes this member's event files that are older than `before` and covered by its latest
    /// snapshot. Other members are unaffected. Blocking.
    ///
    /// # Errors
    /// If disk I/O fails.
    pub fn drop_events(&self, before: Timestamp) -> Result<(), StoreError> {
        self.store.drop_events(before)
    }

    /// Maps revision 0 to the start of the retained history.
    fn kept_after(&self, revision: Revision) -> Revision {
        if revision == Revision(0) { self.dropped().revision } else { revision }
    }

    /// Up to `limit` events after `revision`, in order; fewer, but at least one, if they are large.
    /// Empty if this member has applied none after it. Revision 0 starts at the first retained
    /// event.
    ///
    /// # Errors
    /// If the read fails, or retention has dropped events after a nonzero `revision`.
    pub fn events_after(
        &self,
        revision: Revision,
        limit: usize,
    ) -> Result<Vec<StoredEvent>, StoreError> {
        self.store.events(self.kept_after(revision), self.state_tip().revision, limit)
    }

    /// Up to `limit` retained events of a subject after `sequence`, in order; fewer, but at least
    /// one, if they are large.
    ///
    /// # Errors
    /// If the read fails.
    pub fn subject_events_after(
        &self,
        subject: &Subject,
        sequence: u64,
        limit: usize,
    ) -> Result<Vec<StoredEvent>, StoreError> {
        self.store.subject_events(subject, sequence, self.state_tip().revision, limit)
    }

    /// Streams stored and then new events after `after`, in order and without gaps. Events are read
    /// from the store on demand, so a slow watcher neither loses events nor blocks writes. Revision
    /// 0 starts at the first retained event. The watch fails if retention drops its next event.
    pub fn watch(
        &self,
        after: Revision,
    ) -> BoxStream<'static, Result<Vec<StoredEvent>, WatchError>> {
        let after = self.kept_after(after);
        crate::watch::follow(Arc::clone(&self.store), self.views.tip.clone(), after)
    }

    /// Changes the membership or the leader. Idempotent, and works on any member.
    ///
    /// # Errors
    /// If the change is invalid, would lose the quorum, or times out.
    pub async fn change(&self, change: &Change) -> Result<Changed, ChangeError> {
        self.changer.change(change).await
    }

    /// Takes a snapshot, so that this member can compact its log. Returns the snapshot's last log
    /// index, which covers everything applied before the call.
    ///
    /// # Errors
    /// On a timeout, or if this member has stopped.
    pub async fn snapshot(&self) -> Result<u64, SnapshotError> {
        let wanted = self.views.view.reached().last_applied.map_or(0, |applied| applied.index);
        let deadline = Instant::now() + SNAPSHOT_TIMEOUT;
        let mut metrics = self.route.raft.metrics();
        loop {
            let taken = metrics.borrow_watched().snapshot.map(|id| id.index);
            if let Some(taken) = taken.filter(|taken| *taken >= wanted) {
                return Ok(taken);
            }
            let stopped = |reason: String| SnapshotError::Stopped { reason };
            if let Some(reason) = self.route.stopped() {
                return Err(stopped(reason));
            }
            if Instant::now() >= deadline {
                return Err(SnapshotError::TimedOut { waited: SNAPSHOT_TIMEOUT });
            }
            // Raft ignores the trigger during another snapshot, which may predate this call.
            let triggered = self.route.raft.trigger().snapshot().await;
            triggered.map_err(|fatal| stopped(fatal.to_string()))?;
            // A change and a timeout both lead to another check.
            let _ = tokio::time::timeout(SNAPSHOT_POLL_INTERVAL, metrics.changed()).await;
        }
    }

    /// Streams a backup with every write that was acknowledged before the call; `None` until the
    /// cluster has an id. Does not block writes.
    ///
    /// # Errors
    /// If no leader confirms the read in time, or this member has stopped.
    pub async fn backup(
        &self,
    ) -> Result<Option<BoxStream<'static, Result<Bytes, StoreError>>>, ReadError> {
        let state = self.linearizable_state().await?;
        let members = {
            let metrics = self.route.raft.metrics();
            let metrics = metrics.borrow_watched();
            let membership = metrics.membership_config.membership();
            membership.nodes().map(|(id, member)| (*id, member.clone())).collect()
        };
        Ok(backup::write(Arc::clone(&self.store), state, Vec::new(), self.route.member_id, members))
    }

    /// This member's view of the cluster.
    #[must_use]
    pub fn status(&self) -> Status {
        let metrics = self.route.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leader = self.route.present_leader(&metrics);
        let conversion = self.views.view.reached().unconverted.map(|it| PendingConversion {
            level: it.level,
            missing: self.missing.borrow().clone(),
        });
        Status::new(&metrics, leader, &self.identity.admission().borrow(), conversion)
    }

    /// Whether the data is an earlier release's. The state has only the site until it is converted.
    #[must_use]
    pub fn is_unconverted(&self) -> bool {
        self.views.view.reached().unconverted.is_some()
    }

    /// Waits until the data is not an earlier release's, or the member has stopped.
    pub async fn converted(&self) {
        self.views.view.until(|reached| reached.unconverted.is_none()).await;
    }

    /// The leader's view of the members, or the local view if the leader does not respond.
    pub async fn members(&self) -> Vec<MemberStatus> {
        if let Leader::Other(mut client) = self.route.leader()
            && let Ok(message) = to_message(&())
            && let Ok(Ok(answer)) =
                tokio::time::timeout(MEMBERS_TIMEOUT, client.list_members(message)).await
            && let Ok(members) = from_message(answer.get_ref())
        {
            return members;
        }
        self.status().members
    }

    /// Whether this member leads and has applied an entry of its own term, and so all earlier ones.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<bool> {
        self.leadership.clone()
    }

    /// Waits for a fatal condition, and returns its reason: a disk failure, damaged or lost data,
    /// or removal from the cluster. The process should then exit.
    pub async fn failed(&self) -> String {
        // The full metrics would wake this task for every entry.
        let mut metrics = self.route.raft.server_metrics();
        let mut admission = self.identity.admission();
        loop {
            if let Admission::Refused(reason) = &*admission.borrow_and_update() {
                return reason.clone();
            }
            if let Some(reason) = self.route.stopped() {
                return reason;
            }
            tokio::select! {
                changed = metrics.changed() => if changed.is_err() {
                    return self.route.stopped().unwrap_or_else(|| "raft has ended".to_owned());
                },
                // Cannot fail: `self` owns the sender.
                _ = admission.changed() => {}
            }
        }
    }

    /// Whether this member was removed, has lost its data, or belongs to another cluster.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        matches!(*self.identity.admission().borrow(), Admission::Refused(_))
    }

    /// Spawns a server task. With few processors it runs on the ledger's thread, which saves a
    /// wakeup for each request; otherwise on the caller's runtime. It must not block or compute for
    /// long, because that can stall Raft. `TOKIO_WORKER_THREADS` overrides the number of processors.
    pub fn serve<T: Send + 'static>(
        &self,
        serving: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.ledger_thread.serve(serving)
    }

    /// Takes a snapshot, so that the next start has nothing to replay or to fold, and shuts down.
    pub async fn close(self) {
        if self.views.view.reached().is_named
            && let Err(error) = self.snapshot().await
        {
            tracing::warn!(%error, "stopping without a new snapshot");
        }
        self.shutdown().await;
    }

    /// Stops Raft and all tasks. Acknowledged writes are durable even without this call.
    pub async fn shutdown(self) {
        self.stopping.cancel();
        self.tasks.close();
        if let Err(error) = self.route.raft.shutdown().await {
            tracing::warn!(%error, "raft did not end cleanly");
        }
        self.tasks.wait().await;
    }
}
