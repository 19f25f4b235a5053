//! Finds the leader, or waits for one.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Code, Status};

use crate::MemberId;
use crate::membership::is_followed;
use crate::network::{BadAddress, Client, Clients};
use crate::raft::{Raft, RaftMetrics};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Routes requests to the leader. Clones share connections.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) member_id: MemberId,
    pub(crate) raft: Raft,
    clients: Clients,
    /// How long a leader may be silent before it counts as gone.
    silence_max: Duration,
    /// The time of the last message from a leader.
    heard: Arc<Mutex<Option<Instant>>>,
}

/// The leader, as far as this member knows.
pub(crate) enum Leader {
    Me,
    Other(Client),
    /// There is no leader, or its address is invalid.
    Unknown,
}

/// The failure of an operation that needs the leader.
#[derive(Debug, Clone)]
pub(crate) enum Failure {
    /// There is no leader, or it has changed.
    Transient,
    /// This member has stopped.
    Stopped(String),
}

impl Route {
    pub(crate) fn new(
        member_id: MemberId,
        raft: Raft,
        clients: Clients,
        silence_max: Duration,
    ) -> Self {
        Self { member_id, raft, clients, silence_max, heard: Arc::default() }
    }

    /// Records contact from a leader.
    pub(crate) fn record_leader_contact(&self) {
        *self.heard.lock() = Some(Instant::now());
    }

    /// The leader, unless contact with it is lost. Raft reports the last leader until another is
    /// elected.
    pub(crate) fn present_leader(&self, metrics: &RaftMetrics) -> Option<MemberId> {
        let heard = *self.heard.lock();
        let is_heard = heard.is_some_and(|at| at.elapsed() <= self.silence_max);
        // A new leader may have no responses yet, but has had recent contact with its predecessor.
        metrics.current_leader.filter(|leader| {
            is_heard || (*leader == self.member_id && is_followed(metrics, self.silence_max))
        })
    }

    pub(crate) fn client(&self, id: MemberId, address: &str) -> Result<Client, BadAddress> {
        self.clients.client(id, address)
    }

    /// The last known leader. It may be down, so the caller must retry a failed request.
    pub(crate) fn leader(&self) -> Leader {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let Some(leader) = metrics.current_leader else { return Leader::Unknown };
        if leader == self.member_id {
            return Leader::Me;
        }
        let Some(member) = metrics.membership_config.get_node(&leader) else {
            return Leader::Unknown;
        };
        match self.client(leader, &member.address) {
            Ok(client) => Leader::Other(client),
            Err(error) => {
                tracing::warn!(%leader, %error, "cannot reach the leader");
                Leader::Unknown
            }
        }
    }

    /// Waits briefly before a retry, or until the leader may have changed.
    pub(crate) async fn pause(&self, deadline: Instant) {
        let mut changes = self.raft.server_metrics();
        let until = deadline.min(Instant::now() + POLL_INTERVAL);
        // A change and a timeout both lead to another check.
        let _ = tokio::time::timeout_at(until, changes.changed()).await;
    }

    /// Why this member has stopped, if it has.
    pub(crate) fn stopped(&self) -> Option<String> {
        let metrics = self.raft.metrics();
        let running = metrics.borrow_watched().running_state.clone();
        running.err().map(|fatal| fatal.to_string())
    }
}

/// Classifies an error from the leader as transient or fatal.
pub(crate) fn classify(status: &Status) -> Failure {
    match status.code() {
        Code::InvalidArgument => Failure::Stopped(format!(
            "the leader cannot decode this API service's request: {}",
            status.message()
        )),
        _ => Failure::Transient,
    }
}
