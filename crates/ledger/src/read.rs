//! Linearizable reads without a write: the leader confirms that it still leads, and the reader waits until it has
//! applied what was committed by then. Reads that wait at the same time share one confirmation.

use std::collections::BTreeMap;
use std::time::Duration;

use bessemer_proto::raft::v1 as pb;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::RaftError;
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::raft::{VoteRequest, VoteResponse};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Request;

use crate::ReadError;
use crate::network::{from_message, to_message};
use crate::raft::{TypeConfig, Vote};
use crate::route::{Failure, Leader, Route, classify};
use crate::view::View;

/// The capacity of the queue of reads. Beyond it, callers get backpressure.
const WAITING_MAX: usize = 65_536;

/// The timeout of a voter's confirmation.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

type Answer = oneshot::Sender<Result<(), ReadError>>;

/// Requests read confirmations. Clones share the queue.
#[derive(Clone)]
pub(crate) struct Reader {
    queue: mpsc::Sender<Answer>,
    /// The start time of the latest successful confirmation.
    confirmed_at: watch::Receiver<Option<Instant>>,
    route: Route,
    view: View,
}

/// The background task that confirms queued reads.
pub(crate) struct Confirmer {
    queue: mpsc::Receiver<Answer>,
    confirmed_at: watch::Sender<Option<Instant>>,
    route: Route,
    view: View,
    timeout: Duration,
}

impl Reader {
    pub(crate) fn new(route: Route, view: View, timeout: Duration) -> (Self, Confirmer) {
        let (queue, waiting) = mpsc::channel(WAITING_MAX);
        let (confirmed_at, told) = watch::channel(None);
        let reader = Self { queue, confirmed_at: told, route: route.clone(), view: view.clone() };
        (reader, Confirmer { queue: waiting, confirmed_at, route, view, timeout })
    }

    /// Returns when this member has applied everything that was acknowledged anywhere before the call.
    pub(crate) async fn confirm(&self) -> Result<(), ReadError> {
        if self.is_alone() {
            return Ok(());
        }
        let stopped = || ReadError::Stopped { reason: "the API service has shut down".to_owned() };
        let (answer, answered) = oneshot::channel();
        self.queue.send(answer).await.map_err(|_| stopped())?;
        answered.await.unwrap_or_else(|_| Err(stopped()))
    }

    /// Whether a successful confirmation started less than `bound` ago.
    pub(crate) fn is_confirmed_within(&self, bound: Duration) -> bool {
        self.confirmed_at.borrow().is_some_and(|asked| asked.elapsed() < bound)
    }

    /// Whether a local read is linearizable: this member leads a cluster of one, without learners,
    /// and has applied all entries of earlier terms and memberships.
    fn is_alone(&self) -> bool {
        let Some(applied) = self.view.reached().last_applied else { return false };
        let metrics = self.route.raft.metrics();
        let metrics = metrics.borrow_watched();
        let group = &metrics.membership_config;
        metrics.running_state.is_ok()
            && metrics.state.is_leader()
            && group.nodes().all(|(id, _)| *id == self.route.member_id)
            && *group.log_id() <= Some(applied)
            && metrics.current_term == applied.leader_id.term
    }
}

impl Confirmer {
    /// Runs until the ledger is shut down.
    pub(crate) async fn run(mut self, shutdown: CancellationToken) {
        let mut waiting = Vec::new();
        loop {
            let round = async {
                if self.queue.recv_many(&mut waiting, WAITING_MAX).await == 0 {
                    return None;
                }
                Some(self.confirm().await)
            };
            let confirmed = tokio::select! {
                () = shutdown.cancelled() => return,
                confirmed = round => confirmed,
            };
            let Some(confirmed) = confirmed else { return };
            for answer in waiting.drain(..) {
                // The caller may have cancelled.
                let _ = answer.send(confirmed.clone());
            }
        }
    }

    async fn confirm(&self) -> Result<(), ReadError> {
        let asked = Instant::now();
        let deadline = asked + self.timeout;
        loop {
            match tokio::time::timeout_at(deadline, self.confirm_once()).await {
                Ok(Ok(())) => {
                    self.confirmed_at.send_replace(Some(asked));
                    return Ok(());
                }
                Ok(Err(Failure::Stopped(reason))) => return Err(ReadError::Stopped { reason }),
                Ok(Err(Failure::Transient)) if Instant::now() < deadline => {
                    self.route.pause(deadline).await;
                }
                Ok(Err(Failure::Transient)) | Err(_) => {
                    return Err(ReadError::NoLeader { waited: self.timeout });
                }
            }
        }
    }

    async fn confirm_once(&self) -> Result<(), Failure> {
        if let Some(reason) = self.route.stopped() {
            return Err(Failure::Stopped(reason));
        }
        let index = match self.route.leader() {
            Leader::Me => Some(read_index(&self.route).await?),
            Leader::Other(mut client) => {
                let mut request = Request::new(pb::ReadIndexRequest {});
                request.set_timeout(self.timeout);
                let answer =
                    client.read_index(request).await.map_err(|status| classify(&status))?;
                answer.into_inner().log_index
            }
            Leader::Unknown => return Err(Failure::Transient),
        };
        let Some(index) = index else { return Ok(()) };
        if self.view.until(|reached| reached.covers(index)).await {
            Ok(())
        } else {
            Err(Failure::Stopped("the state machine has stopped".to_owned()))
        }
    }
}

/// On the leader, returns the index that a read must wait for, once a quorum has confirmed its
/// leadership.
pub(crate) async fn read_index(route: &Route) -> Result<u64, Failure> {
    // Read the vote before the index: any later leader's vote is known to a quorum, and is detected
    // below.
    let vote = route.raft.server_metrics().borrow_watched().vote;
    let read = route.raft.get_read_log_id(LinearizerOption::new(None, true)).await;
    let index = match read {
        Ok((read, _applied)) => read.index(),
        Err(RaftError::APIError(_)) => return Err(Failure::Transient),
        Err(RaftError::Fatal(fatal)) => return Err(Failure::Stopped(fatal.to_string())),
    };
    confirm_vote(route, vote).await?;
    Ok(index)
}

/// Confirms with fresh requests that a quorum has seen no later vote.
///
/// openraft's own check counts heartbeats, and `network::heartbeat` lets a late response acknowledge
/// a later one. A leader that was paused during an election would then believe that it still leads.
/// Pre-votes have no side effects, and their responses carry the voter's own vote.
async fn confirm_vote(route: &Route, vote: Vote) -> Result<(), Failure> {
    let voters: BTreeMap<_, _> = {
        let metrics = route.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let address = |id| membership.get_node(&id).map(|member| member.address.clone());
        membership.voter_ids().map(|id| (id, address(id).unwrap_or_default())).collect()
    };
    let question = to_message(&VoteRequest::<TypeConfig>::new(vote, None));
    let question = question.map_err(|status| classify(&status))?;
    let others = voters.iter().filter(|(id, _)| **id != route.member_id);
    let mut answers: FuturesUnordered<_> = others
        .filter_map(|(id, address)| route.client(*id, address).ok())
        .map(|mut client| {
            let mut request = Request::new(question.clone());
            request.set_timeout(ANSWER_TIMEOUT);
            async move { client.pre_vote(request).await }
        })
        .collect();
    let mut agreed = usize::from(voters.contains_key(&route.member_id));
    while agreed <= voters.len() / 2 {
        let Some(answer) = answers.next().await else { return Err(Failure::Transient) };
        // Skip a failed or undecodable response; the other voters may still form a quorum.
        let answer = answer.and_then(|answer| from_message(answer.get_ref()));
        let answer: VoteResponse<TypeConfig> = match answer {
            Ok(answer) => answer,
            Err(_) => continue,
        };
        if answer.vote.leader_id.term > vote.leader_id.term {
            return Err(Failure::Transient);
        }
        agreed += 1;
    }
    Ok(())
}
