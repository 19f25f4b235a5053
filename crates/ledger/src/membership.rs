//! Membership changes and leader transfers. Any member accepts them, and the leader executes them.
//!
//! Each log entry changes one voter, so old and new quorums overlap, and there is no joint
//! configuration that a failed leader could leave unfinished. The append is conditional on the
//! membership that the leader validated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bessemer_proto::raft::v1 as pb;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::raft::Precondition;
use openraft::{ChangeMembers, EntryPayload, Instant as _, Membership};
use tokio::time::Instant;
use tonic::{Request, Status};

use crate::change::Group;
use crate::network::{Client, Moved, to_message};
use crate::raft::{RaftMetrics, TypeConfig};
use crate::route::{Failure, Leader, Route, classify};
use crate::{Change, ChangeError, Changed, MemberAddress, MemberId};

/// Shorter than the clients' timeout for one attempt.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(4);

/// Shorter than [`CHANGE_TIMEOUT`], so that the forwarding member receives the cause of a timeout.
const FORWARDED_TIMEOUT: Duration = Duration::from_millis(3500);

/// How long the leader waits for a member to catch up or to answer before it refuses.
const READY_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout of a leader transfer.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);

/// A member with at most this lag has caught up. Under load, some entries are always in flight.
const LAG_MAX: u64 = 128;

/// A member counts as down after this time without a response. It spans many heartbeats, and
/// exceeds a typical disk stall.
const SILENCE_MAX: Duration = Duration::from_secs(2);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The timeout for notifying a removed member.
const NOTICE_TIMEOUT: Duration = Duration::from_secs(1);

/// Why the leader has not made a change.
#[derive(Debug)]
pub(crate) enum AttemptError {
    /// A transient failure, with the condition to wait for.
    Transient(String),
    /// A failure that is not retried.
    Failed(ChangeError),
}

/// Executes membership changes.
#[derive(Clone)]
pub(crate) struct Changer {
    route: Route,
    moved: Moved,
}

/// The leader's view of the membership at one moment.
struct Observed {
    group: Group,
    up: BTreeSet<MemberId>,
    lags: BTreeMap<MemberId, u64>,
    precondition: Precondition<TypeConfig>,
}

impl Changer {
    pub(crate) fn new(route: Route, moved: Moved) -> Self {
        Self { route, moved }
    }

    pub(crate) async fn record_move(&self) -> bool {
        let moved = self.moved.borrow().clone();
        let committed = self.metrics().committed_membership_config;
        if committed.nodes().all(|(id, at)| moved.get(id).is_none_or(|it| *it == at.address))
            && committed.log_id().is_some()
        {
            self.moved.send_replace(BTreeMap::new());
            return true;
        }
        if let Ok(Observed { group, .. }) = self.observe(Instant::now()) {
            let known = moved.into_iter().filter(|(id, _)| group.addresses.contains_key(id));
            let nodes = known.map(|(id, address)| (id, MemberAddress { address })).collect();
            let change = self.route.raft.change_membership(ChangeMembers::SetNodes(nodes), true);
            if let Ok(Err(error)) = tokio::time::timeout(CHANGE_TIMEOUT, change).await {
                tracing::warn!(%error, "cannot record the new addresses of the API services yet");
            }
        }
        false
    }

    /// Makes the change, forwarding it to the leader if needed.
    pub(crate) async fn change(&self, change: &Change) -> Result<Changed, ChangeError> {
        let deadline = Instant::now() + CHANGE_TIMEOUT;
        let led_before = self.metrics().current_leader;
        let mut waits_for = "a leader".to_owned();
        while Instant::now() < deadline {
            if let Some(reason) = self.route.stopped() {
                return Err(ChangeError::Stopped { reason });
            }
            let tried = match self.route.leader() {
                Leader::Me => self.lead(change, deadline).await,
                Leader::Other(client) => forward(client, change, deadline).await,
                Leader::Unknown => Err(AttemptError::Transient("a leader".to_owned())),
            };
            match tried {
                Ok(mut done) => {
                    // The new leader always reports a transfer to itself as a no-op.
                    if let Change::TransferLeader { id } = change {
                        done.changed = led_before != Some(*id);
                    }
                    self.until_seen(change, &done, deadline).await;
                    return Ok(done);
                }
                Err(AttemptError::Failed(error)) => return Err(error),
                Err(AttemptError::Transient(reason)) => {
                    waits_for = reason;
                    self.route.pause(deadline).await;
                }
            }
        }
        Err(ChangeError::TimedOut { waited: CHANGE_TIMEOUT, waits_for })
    }

    /// Waits until the change is visible on this member, for read-your-writes. A removed member
    /// never receives its own removal.
    async fn until_seen(&self, change: &Change, done: &Changed, deadline: Instant) {
        if matches!(change, Change::Remove { id, .. } if *id == self.route.member_id) {
            return;
        }
        let mut metrics = self.route.raft.metrics();
        let seen = async {
            while !is_seen(change, done, &metrics.borrow_watched()) {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        // The change is committed even if this times out.
        let _ = tokio::time::timeout_at(deadline, seen).await;
    }

    /// Makes a change that another member forwarded.
    pub(crate) async fn lead_forwarded(&self, change: &Change) -> Result<Changed, AttemptError> {
        self.lead(change, Instant::now() + FORWARDED_TIMEOUT).await
    }

    /// Makes the change on the leader.
    async fn lead(&self, change: &Change, deadline: Instant) -> Result<Changed, AttemptError> {
        let me = self.route.member_id;
        let asked = Instant::now();
        let observed = self.observe(asked)?;
        let target = observed.group.after(change).map_err(AttemptError::Failed)?;
        if let Change::TransferLeader { id } = change {
            if *id == me {
                return Ok(Changed::NOTHING);
            }
            return self.hand_over(*id, deadline).await;
        }
        let Some(target) = target else { return Ok(Changed::NOTHING) };
        match change {
            Change::Promote { id } => {
                self.until_ready(*id, deadline).await?;
                self.until_quorum(&target, deadline).await?;
            }
            Change::Remove { id, force } => {
                if observed.group.voters.contains(id) && !force {
                    self.until_quorum(&target, deadline).await?;
                }
                if *id == me {
                    let successor = self.successor(&target, asked)?;
                    return self.hand_over(successor, deadline).await;
                }
            }
            Change::AddLearner { .. } | Change::TransferLeader { .. } => {}
        }
        // The membership may have changed during the wait, so validate again.
        let observed = self.observe(asked)?;
        let Some(target) = observed.group.after(change).map_err(AttemptError::Failed)? else {
            return Ok(Changed::NOTHING);
        };
        let log_index = self.append(&target, observed.precondition, deadline).await?;
        if let Change::Remove { id, .. } = change
            && let Some(address) = observed.group.addresses.get(id)
        {
            self.notify_removed(*id, address, log_index);
        }
        Ok(Changed { changed: true, log_index: Some(log_index) })
    }

    fn metrics(&self) -> RaftMetrics {
        self.route.raft.metrics().borrow_watched().clone()
    }

    /// The membership, and the members that have responded since `since`.
    fn observe(&self, since: Instant) -> Result<Observed, AttemptError> {
        let metrics = self.metrics();
        if metrics.current_leader != Some(self.route.member_id) {
            return Err(AttemptError::Transient("a leader".to_owned()));
        }
        let stored = &metrics.membership_config;
        if stored.log_id() != metrics.committed_membership_config.log_id() {
            return Err(AttemptError::Transient("the previous change to be committed".to_owned()));
        }
        let group = group_of(&metrics);
        let heard = |id: &MemberId| is_heard(&metrics, *id, since.elapsed());
        let up = group.addresses.keys().copied().filter(heard).collect();
        let lags =
            group.addresses.keys().filter_map(|id| Some((*id, lag(&metrics, *id)?))).collect();
        let precondition =
            Precondition::LastMembershipLogId { last_membership_log_id: *stored.log_id() };
        Ok(Observed { group, up, lags, precondition })
    }

    /// Waits until a member has caught up.
    async fn until_ready(&self, id: MemberId, deadline: Instant) -> Result<(), AttemptError> {
        let asked = Instant::now();
        let until = deadline.min(asked + READY_TIMEOUT);
        loop {
            let observed = self.observe(asked)?;
            let (up, lag) = (observed.up.contains(&id), observed.lags.get(&id).copied());
            if up && lag.is_some_and(|lag| lag <= LAG_MAX) {
                return Ok(());
            }
            if Instant::now() >= until {
                let waited = READY_TIMEOUT;
                return Err(AttemptError::Failed(ChangeError::Behind { id, up, lag, waited }));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until a quorum of `target` is up. Only new responses count: a voter may just have
    /// failed.
    async fn until_quorum(&self, target: &Group, deadline: Instant) -> Result<(), AttemptError> {
        let asked = Instant::now();
        let until = deadline.min(asked + READY_TIMEOUT);
        loop {
            match target.check_quorum(&self.observe(asked)?.up) {
                Ok(()) => return Ok(()),
                Err(error) if Instant::now() >= until => return Err(AttemptError::Failed(error)),
                Err(_) => tokio::time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// The responsive voter with the least lag.
    fn successor(&self, group: &Group, asked: Instant) -> Result<MemberId, AttemptError> {
        let observed = self.observe(asked)?;
        let fit = group.voters.iter().filter(|voter| observed.up.contains(voter));
        let successor =
            fit.min_by_key(|voter| observed.lags.get(voter).copied().unwrap_or(u64::MAX));
        successor
            .copied()
            .ok_or_else(|| AttemptError::Transient("a voter that can become leader".to_owned()))
    }

    /// Transfers leadership. Never returns `Ok`: the caller retries, and the new leader confirms
    /// the result.
    async fn hand_over(&self, to: MemberId, deadline: Instant) -> Result<Changed, AttemptError> {
        self.until_ready(to, deadline).await?;
        tracing::info!(%to, "transferring leadership");
        let triggered = self.route.raft.trigger().transfer_leader(to).await;
        triggered.map_err(|fatal| stopped(&fatal))?;
        let me = self.route.member_id;
        let mut changes = self.route.raft.server_metrics();
        let until = deadline.min(Instant::now() + HANDOVER_TIMEOUT);
        let followed = async {
            while changes.borrow_watched().current_leader.is_none_or(|leader| leader == me) {
                if changes.changed().await.is_err() {
                    return;
                }
            }
        };
        // The retry checks the leader in either case.
        let _ = tokio::time::timeout_at(until, followed).await;
        Err(AttemptError::Transient(format!("API service {to} to become leader")))
    }

    /// Appends the membership to the log, and waits for the commit.
    async fn append(
        &self,
        target: &Group,
        precondition: Precondition<TypeConfig>,
        deadline: Instant,
    ) -> Result<u64, AttemptError> {
        let addresses = target
            .addresses
            .iter()
            .map(|(id, address)| (*id, MemberAddress { address: address.clone() }));
        let membership =
            Membership::new(vec![target.voters.clone()], addresses.collect::<BTreeMap<_, _>>())
                .map_err(|error| AttemptError::Transient(error.to_string()))?;
        let writing =
            self.route.raft.append_membership(membership, EntryPayload::Blank, [precondition]);
        let voters: Vec<_> = target.voters.iter().map(ToString::to_string).collect();
        let Ok(written) = tokio::time::timeout_at(deadline, writing).await else {
            let waits_for = format!("a majority of the voters {} to store it", voters.join(", "));
            return Err(AttemptError::Failed(ChangeError::TimedOut {
                waited: CHANGE_TIMEOUT,
                waits_for,
            }));
        };
        match written {
            Ok(response) => Ok(response.log_id.index),
            Err(RaftError::APIError(
                error @ (ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_)),
            )) => Err(AttemptError::Transient(error.to_string())),
            Err(RaftError::APIError(_)) => Err(AttemptError::Transient("a leader".to_owned())),
            Err(RaftError::Fatal(fatal)) => Err(stopped(&fatal)),
        }
    }

    /// Notifies a removed member, so that it exits and clients stop using it. Best effort:
    /// `removal` handles a lost notice.
    fn notify_removed(&self, id: MemberId, address: &str, log_index: u64) {
        let (client, message) = (self.route.client(id, address), to_message(&log_index));
        let (Ok(mut client), Ok(message)) = (client, message) else { return };
        tokio::spawn(async move {
            let mut request = Request::new(message);
            request.set_timeout(NOTICE_TIMEOUT);
            if let Err(status) = client.notice_removal(request).await {
                tracing::info!(%id, reason = status.message(), "cannot notify the removed API service");
            }
        });
    }
}

async fn forward(
    mut client: Client,
    change: &Change,
    deadline: Instant,
) -> Result<Changed, AttemptError> {
    let again = |status: Status| match classify(&status) {
        Failure::Transient => AttemptError::Transient(status.message().to_owned()),
        Failure::Stopped(reason) => AttemptError::Failed(ChangeError::Stopped { reason }),
    };
    let message = to_message(change).map_err(again)?;
    let mut request = Request::new(message);
    request.set_timeout(deadline.saturating_duration_since(Instant::now()));
    let answer = client.change_membership(request).await.map_err(again)?;
    let answer: pb::RaftMessage = answer.into_inner();
    let answer: Result<Changed, ChangeError> =
        serde_json::from_slice(&answer.payload).map_err(|error| {
            AttemptError::Failed(ChangeError::Stopped { reason: error.to_string() })
        })?;
    answer.map_err(AttemptError::Failed)
}

fn stopped(fatal: &dyn std::fmt::Display) -> AttemptError {
    AttemptError::Failed(ChangeError::Stopped { reason: fatal.to_string() })
}

/// The membership in a member's metrics.
fn group_of(metrics: &RaftMetrics) -> Group {
    let membership = metrics.membership_config.membership();
    Group {
        voters: membership.voter_ids().collect(),
        addresses: membership.nodes().map(|(id, at)| (*id, at.address.clone())).collect(),
    }
}

/// Whether a member has received this change or a later one.
fn is_seen(change: &Change, done: &Changed, metrics: &RaftMetrics) -> bool {
    if let Change::TransferLeader { id } = change {
        return metrics.current_leader == Some(*id);
    }
    let known = metrics.membership_config.log_id().map(|id| id.index);
    let is_later = done.log_index.is_some_and(|index| known >= Some(index));
    is_later || matches!(group_of(metrics).after(change), Ok(None))
}

/// Whether a member is responding, according to the leader's `metrics`.
pub(crate) fn is_up(metrics: &RaftMetrics, id: MemberId) -> bool {
    is_heard(metrics, id, SILENCE_MAX)
}

/// Whether a quorum has responded recently, according to the leader's `metrics`.
pub(crate) fn is_followed(metrics: &RaftMetrics, within: Duration) -> bool {
    let membership = metrics.membership_config.membership();
    let answering = membership.voter_ids().filter(|id| is_heard(metrics, *id, within)).count();
    answering * 2 > membership.voter_ids().count()
}

fn is_heard(metrics: &RaftMetrics, id: MemberId, within: Duration) -> bool {
    let heard = || metrics.heartbeat.as_ref()?.get(&id).copied().flatten();
    id == metrics.id || heard().is_some_and(|at| at.elapsed() <= within)
}

/// The number of entries by which a member trails the leader, if known.
pub(crate) fn lag(metrics: &RaftMetrics, id: MemberId) -> Option<u64> {
    if id == metrics.id {
        return Some(0);
    }
    let matched = metrics.replication.as_ref()?.get(&id)?.as_ref()?.index;
    Some(metrics.last_log_index?.saturating_sub(matched))
}
