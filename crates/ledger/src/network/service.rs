//! The server side of the protocol between members.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bessemer_proto::raft::v1 as pb;
use bytes::Bytes;
use futures::{Stream, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use pb::snapshot_message::Part;
use pb::snapshot_reply::Reply;
use tokio::sync::{Mutex, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::convert::{
    append_from_pb, appended_to_pb, events_from_pb, events_to_pb, from_message, to_message,
};
use super::send_snapshot::{Content, Header};
use super::{Awaited, blocking, envelope};
use crate::MemberId;
use crate::conversion::{StoredEnd, staged};
use crate::entry::{Conversion, Encoded};
use crate::form::Role;
use crate::membership::{AttemptError, Changer};
use crate::propose::{Proposer, Refused};
use crate::raft::Vote;
use crate::read::{Reader, read_index};
use crate::removal::removed;
use crate::route::{Failure, Route};
use crate::standing::{Admission, MemberIdentity};
use crate::status::known_members;
use crate::store::{IncomingSnapshot, SnapshotRecord, Store};
use crate::view::View;

/// The time for which `GetRole` waits for the leader's confirmation.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// The gRPC service for other members. Mount it on the member's listener.
pub type RaftServiceServer = pb::raft_service_server::RaftServiceServer<PeerService>;

#[derive(Clone)]
pub struct PeerService {
    pub(crate) route: Route,
    pub(crate) store: Arc<Store>,
    pub(crate) proposer: Proposer,
    pub(crate) view: View,
    pub(crate) reader: Reader,
    pub(crate) changer: Changer,
    pub(crate) identity: MemberIdentity,
    pub(crate) awaited: Awaited,
    /// Serializes incoming snapshots, which share one temporary file.
    pub(crate) receiving: Arc<Mutex<()>>,
    pub(crate) stopping: CancellationToken,
}

impl fmt::Debug for PeerService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerService").field("member_id", &self.route.member_id).finish()
    }
}

type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;
type Messages<T> = Request<Streaming<T>>;

impl PeerService {
    /// Rejects a message that is meant for another member or history.
    fn check<T>(&self, request: &Request<T>) -> Result<(), Status> {
        envelope::check(request.metadata(), self.route.member_id, &self.identity.history())
    }

    /// As [`Self::check`], and also requires this member to be admitted.
    fn check_admitted<T>(&self, request: &Request<T>) -> Result<(), Status> {
        self.check(request)?;
        match &*self.identity.admission().borrow() {
            Admission::Admitted => Ok(()),
            Admission::Waits(what) => {
                Err(Status::unavailable(format!("this API service waits for {what}")))
            }
            Admission::Refused(reason) => Err(Status::unavailable(reason.clone())),
        }
    }

    /// Another member's role. The read is linearizable, so a promoted voter is never reported as a
    /// learner.
    async fn role_of(&self, id: MemberId) -> Role {
        if !matches!(self.route.raft.is_initialized().await, Ok(true)) {
            return Role::NoCluster;
        }
        let confirmed = async { self.reader.confirm().await.is_ok() && self.is_up_to_date().await };
        if !matches!(tokio::time::timeout(CONFIRM_TIMEOUT, confirmed).await, Ok(true)) {
            return Role::Unconfirmed;
        }
        let metrics = self.route.raft.metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        if membership.voter_ids().any(|voter| voter == id) {
            Role::Voter
        } else if membership.get_node(&id).is_some() {
            Role::Learner
        } else {
            Role::Stranger
        }
    }

    /// Waits until the metrics, which hold the membership, have caught up with the applied state.
    async fn is_up_to_date(&self) -> bool {
        let applied = self.view.reached().last_applied;
        let mut metrics = self.route.raft.metrics();
        while metrics.borrow_watched().last_applied < applied {
            if metrics.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    async fn receive_snapshot(
        &self,
        mut messages: Streaming<pb::SnapshotMessage>,
        replies: &mpsc::Sender<Result<pb::SnapshotReply, Status>>,
    ) -> Result<(), Status> {
        let _receiving = self
            .receiving
            .try_lock()
            .map_err(|_| Status::unavailable("another snapshot is being received"))?;
        let Part::Header(header) = next(&mut messages).await? else {
            return Err(Status::invalid_argument("a snapshot must begin with its header"));
        };
        let header: Header = serde_json::from_slice(&header)
            .map_err(|error| Status::invalid_argument(format!("snapshot header: {error}")))?;
        if let Content::Conversion(conversion) = &header.content
            && (self.view.reached().is_named || staged::path(self.store.dir(), conversion).exists())
        {
            return reply(replies, Reply::Response(Bytes::new())).await;
        }
        let (store, dropped) = (Arc::clone(&self.store), header.dropped);
        blocking(move || store.skip_to(dropped).map_err(stopped)).await?;
        reply(replies, Reply::AfterRevision(self.store.tip().revision.0)).await?;
        let response = match header.content {
            Content::Snapshot { vote, record } => self.install(vote, record, &mut messages).await?,
            Content::Conversion(conversion) => self.stage(conversion, &mut messages).await?,
        };
        reply(replies, Reply::Response(response)).await
    }

    /// The next slice of the file; `None` at its end. Stores the events that precede it.
    async fn next_slice(
        &self,
        messages: &mut Streaming<pb::SnapshotMessage>,
    ) -> Result<Option<Bytes>, Status> {
        loop {
            match next(messages).await? {
                Part::Header(_) => return Err(Status::invalid_argument("a second header")),
                Part::Events(events) => self.add_events(events).await?,
                Part::StateSlice(slice) => return Ok(Some(slice)),
                Part::End(_) => return Ok(None),
            }
        }
    }

    async fn stage(
        &self,
        conversion: Conversion,
        messages: &mut Streaming<pb::SnapshotMessage>,
    ) -> Result<Bytes, Status> {
        let mut content = Vec::new();
        while let Some(slice) = self.next_slice(messages).await? {
            content.extend_from_slice(&slice);
        }
        let store = Arc::clone(&self.store);
        blocking(move || staged::write(&store, &conversion, &content).map_err(stopped)).await?;
        Ok(Bytes::new())
    }

    async fn install(
        &self,
        vote: Vote,
        record: SnapshotRecord,
        messages: &mut Streaming<pb::SnapshotMessage>,
    ) -> Result<Bytes, Status> {
        let mut incoming = self.store.receive_snapshot(record).map_err(stopped)?;
        while let Some(slice) = self.next_slice(messages).await? {
            incoming = write(incoming, slice).await?;
        }
        let snapshot = blocking(|| incoming.finish().map_err(stopped)).await?;
        let snapshot = openraft::Snapshot { meta: snapshot.record.meta.clone(), snapshot };
        let response = self.route.raft.install_full_snapshot(vote, snapshot).await;
        let response = response.map_err(stopped)?;
        serde_json::to_vec(&response).map(Bytes::from).map_err(stopped)
    }

    async fn add_events(&self, events: pb::StoredEvents) -> Result<(), Status> {
        let events = events_from_pb(events)?;
        let store = Arc::clone(&self.store);
        blocking(move || {
            store.add_received(&events).map_err(|error| Status::data_loss(error.to_string()))
        })
        .await
    }
}

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl pb::raft_service_server::RaftService for PeerService {
    type StreamAppendStream = Replies<pb::AppendResponse>;
    type InstallSnapshotStream = Replies<pb::SnapshotReply>;

    async fn vote(
        &self,
        request: Request<pb::RaftMessage>,
    ) -> Result<Response<pb::RaftMessage>, Status> {
        self.check_admitted(&request)?;
        let question = from_message(request.get_ref())?;
        let answer = self.route.raft.vote(question).await.map_err(stopped)?;
        to_message(&answer).map(Response::new)
    }

    async fn pre_vote(
        &self,
        request: Request<pb::RaftMessage>,
    ) -> Result<Response<pb::RaftMessage>, Status> {
        self.check_admitted(&request)?;
        let question = from_message(request.get_ref())?;
        let answer = self.route.raft.pre_vote(question).await.map_err(stopped)?;
        to_message(&answer).map(Response::new)
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::RaftMessage>,
    ) -> Result<Response<pb::RaftMessage>, Status> {
        self.check_admitted(&request)?;
        let question = from_message(request.get_ref())?;
        let answer = self.route.raft.handle_transfer_leader(question).await.map_err(stopped)?;
        to_message(&answer).map(Response::new)
    }

    async fn stream_append(
        &self,
        request: Messages<pb::AppendRequest>,
    ) -> Result<Response<Self::StreamAppendStream>, Status> {
        self.check_admitted(&request)?;
        let route = self.route.clone();
        // A decoding error ends the stream. The leader notices the missing response, and opens a
        // new one.
        let requests = request.into_inner().scan((), move |(), message| {
            let request = message.and_then(append_from_pb).inspect_err(|status| {
                tracing::warn!(reason = status.message(), "an append stream ended");
            });
            if request.is_ok() {
                route.record_leader_contact();
            }
            futures::future::ready(request.ok())
        });
        let answers = self.route.raft.stream_append(requests);
        let answers = answers.map(|answer| answer.map(appended_to_pb).map_err(stopped));
        // An idle leader never ends its stream, which would keep the connection and the store open.
        Ok(Response::new(answers.take_until(self.stopping.clone().cancelled_owned()).boxed()))
    }

    async fn install_snapshot(
        &self,
        request: Messages<pb::SnapshotMessage>,
    ) -> Result<Response<Self::InstallSnapshotStream>, Status> {
        self.check_admitted(&request)?;
        let (replies, outgoing) = mpsc::channel(1);
        let service = self.clone();
        tokio::spawn(async move {
            if let Err(status) = service.receive_snapshot(request.into_inner(), &replies).await {
                tracing::warn!(reason = status.message(), "a snapshot was not received");
                // The leader may have disconnected.
                let _ = replies.send(Err(status)).await;
            }
        });
        Ok(Response::new(ReceiverStream::new(outgoing).boxed()))
    }

    async fn forward(
        &self,
        request: Request<pb::ForwardRequest>,
    ) -> Result<Response<pb::ForwardResponse>, Status> {
        self.check(&request)?;
        // Validate first: an undecodable entry would stop every member that applies it.
        let commands = request.into_inner().commands.into_iter().map(Encoded::read);
        let commands = commands
            .collect::<Result<_, _>>()
            .map_err(|error| Status::invalid_argument(format!("command: {error}")))?;
        let committed = self.proposer.propose(commands, true).await.map_err(|refused| {
            Status::unavailable(match refused {
                Refused::NotLeader => "this API service is not the leader".to_owned(),
                Refused::Failed(error) => error.to_string(),
            })
        })?;
        self.awaited.note(committed.log_index);
        let outcomes = serde_json::to_vec(&committed.applied.outcomes).map_err(stopped)?;
        Ok(Response::new(pb::ForwardResponse {
            outcomes: outcomes.into(),
            log_index: committed.log_index,
            revision: committed.applied.revision.0,
        }))
    }

    async fn read_index(
        &self,
        request: Request<pb::ReadIndexRequest>,
    ) -> Result<Response<pb::ReadIndexResponse>, Status> {
        self.check(&request)?;
        match read_index(&self.route).await {
            Ok(index) => {
                self.awaited.note(index);
                Ok(Response::new(pb::ReadIndexResponse { log_index: Some(index) }))
            }
            Err(Failure::Transient) => {
                Err(Status::unavailable("this API service is not the leader"))
            }
            Err(Failure::Stopped(reason)) => Err(Status::unavailable(reason)),
        }
    }

    async fn change_membership(
        &self,
        request: Request<pb::RaftMessage>,
    ) -> Result<Response<pb::RaftMessage>, Status> {
        self.check(&request)?;
        let change = from_message(request.get_ref())?;
        let answer = match self.changer.lead_forwarded(&change).await {
            Ok(changed) => Ok(changed),
            Err(AttemptError::Failed(error)) => Err(error),
            Err(AttemptError::Transient(reason)) => return Err(Status::unavailable(reason)),
        };
        to_message(&answer).map(Response::new)
    }

    async fn list_members(
        &self,
        request: Request<pb::RaftMessage>,
    ) -> Result<Response<pb::RaftMessage>, Status> {
        self.check(&request)?;
        let metrics = self.route.raft.metrics().borrow_watched().clone();
        if metrics.current_leader != Some(self.route.member_id) {
            return Err(Status::unavailable("this API service is not the leader"));
        }
        to_message(&known_members(&metrics, metrics.current_leader)).map(Response::new)
    }

    async fn get_role(
        &self,
        request: Request<pb::RaftMessage>,
    ) -> Result<Response<pb::RaftMessage>, Status> {
        self.check(&request)?;
        let asker = from_message(request.get_ref())?;
        to_message(&self.role_of(asker).await).map(Response::new)
    }

    async fn get_stored_end(
        &self,
        request: Request<pb::RaftMessage>,
    ) -> Result<Response<pb::RaftMessage>, Status> {
        self.check_admitted(&request)?;
        to_message(&StoredEnd::of(&self.store)).map(Response::new)
    }

    async fn read_events(
        &self,
        request: Request<pb::RaftMessage>,
    ) -> Result<Response<pb::StoredEvents>, Status> {
        self.check_admitted(&request)?;
        let (store, after) = (Arc::clone(&self.store), from_message(request.get_ref())?);
        let events = blocking(move || store.whole_commands(after).map_err(stopped)).await?;
        Ok(Response::new(events_to_pb(events)))
    }

    async fn admit(
        &self,
        request: Request<pb::RaftMessage>,
    ) -> Result<Response<pb::RaftMessage>, Status> {
        self.check(&request)?;
        let identity = self.identity.clone();
        blocking(move || identity.admit().map_err(stopped)).await?;
        self.check_admitted(&request)?;
        to_message(&()).map(Response::new)
    }

    async fn notice_removal(
        &self,
        request: Request<pb::RaftMessage>,
    ) -> Result<Response<pb::RaftMessage>, Status> {
        self.check(&request)?;
        let removed_at: u64 = from_message(request.get_ref())?;
        let known = self
            .route
            .raft
            .metrics()
            .borrow_watched()
            .membership_config
            .log_id()
            .map(|id| id.index);
        // A member without a log has replaced the one that a late notice is meant for.
        if known.is_some_and(|known| known < removed_at) {
            self.identity.refuse(removed(self.route.member_id));
        }
        to_message(&()).map(Response::new)
    }
}

/// Reports a fatal local error to a peer.
fn stopped(error: impl fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

async fn next(messages: &mut Streaming<pb::SnapshotMessage>) -> Result<Part, Status> {
    let message = messages.message().await?;
    let part = message.and_then(|message| message.part);
    part.ok_or_else(|| Status::invalid_argument("the snapshot stream ended early"))
}

async fn reply(
    replies: &mpsc::Sender<Result<pb::SnapshotReply, Status>>,
    reply: Reply,
) -> Result<(), Status> {
    let sent = replies.send(Ok(pb::SnapshotReply { reply: Some(reply) })).await;
    sent.map_err(|_| Status::cancelled("the leader disconnected"))
}

async fn write(mut incoming: IncomingSnapshot, slice: Bytes) -> Result<IncomingSnapshot, Status> {
    blocking(move || {
        incoming.write(&slice).map_err(stopped)?;
        Ok(incoming)
    })
    .await
}
