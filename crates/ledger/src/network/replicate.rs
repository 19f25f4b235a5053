//! The client side of Raft's RPCs to one peer.

use std::future::Future;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt};
use openraft::OptionalSend;
use openraft::alias::SnapshotOf;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tonic::{Code, Request, Status};

use super::convert::{append_to_pb, appended_from_pb, from_message, to_message};
use super::heartbeat::Heartbeats;
use super::piggyback::{Awaited, LINGER, piggybacked};
use super::{BadAddress, Client, Network, send_snapshot, within};
use crate::raft::{TypeConfig, Vote};
use crate::store::{SnapshotFile, Store};
use crate::{MemberId, conversion};

/// openraft can retry a refused connection without a pause, and logs each attempt.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// One peer, for one of Raft's purposes.
#[derive(Debug)]
pub(crate) struct Connection {
    target: MemberId,
    client: Result<Client, BadAddress>,
    /// For votes: openraft makes a `Connection` for each, with no time for a handshake.
    shared_client: Option<Client>,
    heartbeats: Option<Heartbeats>,
    timeout: Duration,
    store: Arc<Store>,
    awaited: Awaited,
    stopping: CancellationToken,
    _in_use: TaskTrackerToken,
}

type Appended<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

impl Connection {
    pub(super) fn new(network: &Network, target: MemberId, address: &str) -> Self {
        Self {
            target,
            client: network.clients.dialler.client(target, address),
            shared_client: network.clients.client(target, address).ok(),
            heartbeats: None,
            timeout: network.timeout,
            store: Arc::clone(&network.store),
            awaited: network.awaited.clone(),
            stopping: network.stopping.clone(),
            _in_use: network.in_use.clone(),
        }
    }

    pub(super) fn for_heartbeats(self) -> Self {
        Self { heartbeats: Some(Heartbeats::new(self.timeout)), ..self }
    }

    fn client(&self) -> Result<Client, RPCError<TypeConfig>> {
        match &self.client {
            Ok(client) => Ok(client.clone()),
            Err(error) => Err(Unreachable::from_string(error).into()),
        }
    }

    /// Makes an infrequent unary call.
    async fn ask<Q, A, F>(
        &self,
        question: &Q,

        call: impl FnOnce(Client, Request<bessemer_proto::raft::v1::RaftMessage>) -> F + Send,
    ) -> Result<A, RPCError<TypeConfig>>
    where
        Q: Serialize + Sync,
        A: DeserializeOwned,
        F: Future<Output = Result<tonic::Response<bessemer_proto::raft::v1::RaftMessage>, Status>>
            + Send
            + 'static,
    {
        let client = self.shared_client.clone().map_or_else(|| self.client(), Ok)?;
        let message = to_message(question).map_err(|status| self.failed(&status))?;
        // In a task, so that a handshake that outlasts this election serves the next.
        let answer = tokio::spawn(within(self.timeout, call(client, Request::new(message))))
            .await
            .unwrap_or_else(|error| Err(Status::cancelled(error.to_string())))
            .map_err(|status| self.failed(&status))?;
        from_message(&answer.into_inner()).map_err(|status| self.failed(&status))
    }

    fn failed(&self, status: &Status) -> RPCError<TypeConfig> {
        failed(self.target, status)
    }
}

/// Classifies an error. Raft backs off from an unreachable peer, and retries other errors at once.
fn failed(target: MemberId, status: &Status) -> RPCError<TypeConfig> {
    let reason = format!("member {target}: {}", super::explain(status.clone()).message());
    match status.code() {
        Code::Unavailable
        | Code::DeadlineExceeded
        | Code::Unknown
        | Code::Cancelled
        | Code::FailedPrecondition => Unreachable::from_string(reason).into(),
        _ => NetworkError::from_string(reason).into(),
    }
}

impl NetBackoff<TypeConfig> for Connection {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}

impl NetVote<TypeConfig> for Connection {
    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask(&request, |mut client, message| async move { client.vote(message).await }).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask(&request, |mut client, message| async move { client.pre_vote(message).await })
            .await
    }
}

impl NetTransferLeader<TypeConfig> for Connection {
    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask(
            &request,
            |mut client, message| async move { client.transfer_leader(message).await },
        )
        .await
    }
}

impl NetStreamAppend<TypeConfig> for Connection {
    /// Requests are pipelined. gRPC preserves the order of requests and responses.
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Appended<'s>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        async move {
            let target = self.target;
            let mut client = self.client()?;
            let input = piggybacked(input, self.awaited.clone(), LINGER);
            let input = with_conversions(input, client.clone(), Arc::downgrade(&self.store));
            // An encoding error ends the stream. Raft notices the missing response, and opens a new
            // one.
            let requests = input.map(append_to_pb).scan((), move |(), encoded| {
                let encoded = encoded.inspect_err(|error| {
                    tracing::error!(%target, %error, "cannot encode entries");
                });
                futures::future::ready(encoded.ok())
            });
            if let Some(heartbeats) = &mut self.heartbeats {
                let response = heartbeats.send(async move {
                    let responses = client.stream_append(requests).await?.into_inner();
                    let last = responses.collect::<Vec<_>>().await.pop();
                    appended_from_pb(last.ok_or_else(|| Status::unavailable("no response"))??)
                });
                let response = within(option.hard_ttl(), response).await;
                let response = response.map_err(|status| failed(target, &status));
                return Ok(futures::stream::iter([response]).boxed());
            }
            let opened = within(self.timeout, client.stream_append(requests)).await;
            if opened.is_err() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            let answers = opened.map_err(|status| self.failed(&status))?;
            let answers = answers.into_inner().map(move |answer| {
                answer.and_then(appended_from_pb).map_err(|status| failed(target, &status))
            });
            // openraft reads to the end, so a follower that hangs would block a shutdown.
            Ok(answers.take_until(self.stopping.cancelled()).boxed())
        }
        .boxed()
    }
}

/// Sends the result of a conversion before its entry, so that each member with the entry has it. A
/// failure ends the stream, and Raft opens a new one.
fn with_conversions(
    requests: impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static,
    client: Client,
    store: Weak<Store>,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + 'static {
    requests.scan((), move |(), request| {
        let conversions: Vec<_> = request.entries.iter().filter_map(conversion::of_entry).collect();
        if conversions.is_empty() {
            return futures::future::ready(Some(request)).left_future();
        }
        let (client, store) = (client.clone(), store.upgrade());
        let send = async move {
            for conversion in conversions {
                if let Err(status) =
                    send_snapshot::send_conversion(client.clone(), store.as_ref()?, conversion)
                        .await
                {
                    tracing::warn!(reason = status.message(), "the converted data was not sent");
                    tokio::time::sleep(RETRY_DELAY).await;
                    return None;
                }
            }
            Some(request)
        };
        send.boxed().right_future()
    })
}

impl NetSnapshot<TypeConfig> for Connection {
    type SnapshotData = SnapshotFile;

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let client = self.client()?;
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = send_snapshot::send(client, &self.store, vote, &snapshot.snapshot) => {
                sent.map_err(|status| self.failed(&status).into())
            }
        }
    }
}
