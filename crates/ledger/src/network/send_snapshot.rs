//! Sends a snapshot or the result of a conversion: first the events that the peer lacks, then the
//! file. The peer ends up with this member's whole retained history.

use std::fs::File;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::{Revision, Tip};
use bessemer_proto::raft::v1 as pb;
use bytes::Bytes;
use openraft::raft::SnapshotResponse;
use pb::snapshot_message::Part;
use pb::snapshot_reply::Reply;
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::convert::events_to_pb;
use super::{Client, blocking, within};
use crate::conversion::staged;
use crate::entry::Conversion;
use crate::raft::{TypeConfig, Vote};
use crate::store::{SnapshotFile, SnapshotRecord, Store};

/// Events in one message.
const EVENTS_AT_ONCE_MAX: usize = 256;

/// Bytes of state in one message.
const SLICE_BYTES: usize = 256 << 10;

/// The channel's capacity: enough to keep the network busy, while bounding memory.
const MESSAGES_WAITING_MAX: usize = 8;

/// The transfer fails after this time without progress.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(10);

/// The peer must read and sync the whole state before its final reply.
const INSTALL_TIMEOUT: Duration = Duration::from_secs(300);

/// The first message of a transfer.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) content: Content,
    /// The last event that the sender's retention has dropped.
    pub(super) dropped: Tip,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Content {
    Snapshot { vote: Vote, record: SnapshotRecord },
    Conversion(Conversion),
}

/// Transfers the snapshot, and returns the peer's response.
pub(super) async fn send(
    client: Client,
    store: &Arc<Store>,
    vote: Vote,
    snapshot: &SnapshotFile,
) -> Result<SnapshotResponse<TypeConfig>, Status> {
    let file = snapshot.open().map_err(|error| Status::aborted(error.to_string()))?;
    let content = Content::Snapshot { vote, record: snapshot.record.clone() };
    let response = transfer(client, store, content, snapshot.record.tip.revision, file).await?;
    serde_json::from_slice(&response).map_err(|error| Status::internal(error.to_string()))
}

/// Returns when the peer has stored the result.
pub(super) async fn send_conversion(
    client: Client,
    store: &Arc<Store>,
    conversion: Conversion,
) -> Result<(), Status> {
    let file = File::open(staged::path(store.dir(), &conversion))
        .map_err(|error| Status::aborted(error.to_string()))?;
    let base = conversion.base.revision;
    transfer(client, store, Content::Conversion(conversion), base, file).await.map(drop)
}

async fn transfer(
    mut client: Client,
    store: &Arc<Store>,
    content: Content,
    upto: Revision,
    file: File,
) -> Result<Bytes, Status> {
    let (parts, outgoing) = mpsc::channel(MESSAGES_WAITING_MAX);
    let header = serde_json::to_vec(&Header { content, dropped: store.dropped() })
        .map_err(|error| Status::internal(error.to_string()))?;
    put(&parts, Part::Header(header.into())).await?;
    let call = client.install_snapshot(ReceiverStream::new(outgoing));
    let mut replies = within(PROGRESS_TIMEOUT, call).await?.into_inner();
    let after = match reply(&mut replies, PROGRESS_TIMEOUT).await? {
        Reply::AfterRevision(after) => Revision(after),
        // The peer needs nothing.
        Reply::Response(response) => return Ok(response),
    };
    send_events(&parts, store, after, upto).await?;
    send_state(&parts, file).await?;
    put(&parts, Part::End(true)).await?;
    let Reply::Response(response) = reply(&mut replies, INSTALL_TIMEOUT).await? else {
        return Err(Status::internal("unexpected reply to the snapshot's last message"));
    };
    Ok(response)
}

async fn send_events(
    parts: &mpsc::Sender<pb::SnapshotMessage>,
    store: &Arc<Store>,
    mut after: Revision,
    upto: Revision,
) -> Result<(), Status> {
    while after < upto {
        let store = Arc::clone(store);
        let events = blocking(move || {
            let events = store.events(after, upto, EVENTS_AT_ONCE_MAX);
            events.map_err(|error| Status::data_loss(error.to_string()))
        })
        .await?;
        let Some(last) = events.last() else {
            return Err(Status::data_loss(format!("no event is stored after revision {after}")));
        };
        after = last.revision;
        put(parts, Part::Events(events_to_pb(events))).await?;
    }
    Ok(())
}

async fn send_state(
    parts: &mpsc::Sender<pb::SnapshotMessage>,
    mut file: File,
) -> Result<(), Status> {
    loop {
        let (slice, rest) = blocking(move || {
            let mut slice = Vec::with_capacity(SLICE_BYTES);
            let read = file.by_ref().take(SLICE_BYTES as u64).read_to_end(&mut slice);
            read.map_err(|error| Status::data_loss(error.to_string()))?;
            Ok((Bytes::from(slice), file))
        })
        .await?;
        if slice.is_empty() {
            return Ok(());
        }
        file = rest;
        put(parts, Part::StateSlice(slice)).await?;
    }
}

async fn put(parts: &mpsc::Sender<pb::SnapshotMessage>, part: Part) -> Result<(), Status> {
    let message = pb::SnapshotMessage { part: Some(part) };
    let sending = parts.send_timeout(message, PROGRESS_TIMEOUT).await;
    sending.map_err(|_| Status::unavailable("the API service stopped receiving the snapshot"))
}

async fn reply(
    replies: &mut Streaming<pb::SnapshotReply>,
    limit: Duration,
) -> Result<Reply, Status> {
    let reply = within(limit, replies.message()).await?;
    let reply = reply.and_then(|reply| reply.reply);
    reply.ok_or_else(|| Status::unavailable("the API service ended the transfer"))
}
