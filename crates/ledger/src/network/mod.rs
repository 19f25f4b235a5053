//! Connections between members. Each purpose and peer has its own gRPC channel, so that bulk
//! transfers never delay a heartbeat.

mod convert;
mod envelope;
mod heartbeat;
mod piggyback;
mod replicate;
mod send_snapshot;
mod service;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bessemer_proto::raft::v1 as pb;
use bessemer_runtime::tls::{InvalidUrl, Transport};
use openraft::RaftNetworkFactory;
use parking_lot::Mutex;
use pb::raft_service_client::RaftServiceClient;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tonic::Status;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

pub(crate) use self::convert::{events_from_pb, from_message, to_message};
use self::envelope::Envelope;
pub(crate) use self::envelope::explain;
pub(crate) use self::piggyback::Awaited;
use self::replicate::Connection;
pub use self::service::{PeerService, RaftServiceServer};
use crate::raft::TypeConfig;
use crate::store::Store;
use crate::{MemberAddress, MemberId};

/// Largest message between members: entries are read up to 2 MiB at a time, and the last one may be as large as a
/// proposal (4 MiB).
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// Covers the TCP and TLS handshakes with a distant or busy peer.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Keepalives detect half-open connections, such as after a peer's power failure.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) type Client = RaftServiceClient<InterceptedService<Channel, Envelope>>;

/// A peer's address that is not `host:port`.
#[derive(Debug, thiserror::Error)]
#[error("the API service address `{address}` is not of the form HOST:PORT")]
pub(crate) struct BadAddress {
    address: String,
    source: InvalidUrl,
}

/// Creates clients for other members, each with its own connection.
#[derive(Debug, Clone)]
pub(crate) struct Dialler {
    pub(crate) transport: Transport,
    pub(crate) history: watch::Receiver<Option<String>>,
    pub(crate) moved: Moved,
}

/// The members' new addresses, while the log still has the old ones. A wrong one is safe, because
/// each message names the member that it is for.
pub(crate) type Moved = watch::Sender<BTreeMap<MemberId, String>>;

impl Dialler {
    /// A client that connects when it is first used, and again whenever the connection was lost.
    pub(crate) fn client(&self, id: MemberId, address: &str) -> Result<Client, BadAddress> {
        let moved = self.moved.borrow();
        let address = moved.get(&id).map_or(address, String::as_str);
        let endpoint = self
            .transport
            .endpoint(&format!("{}://{address}", self.transport.scheme()))
            .map_err(|source| BadAddress { address: address.to_owned(), source })?
            .tcp_nodelay(true)
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        let envelope = Envelope { to: id, history: self.history.clone() };
        let channel = InterceptedService::new(self.transport.channel(&endpoint), envelope);
        Ok(RaftServiceClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }
}

/// Cached clients for infrequent requests. Clones share connections.
#[derive(Debug, Clone)]
pub(crate) struct Clients {
    dialler: Dialler,
    clients: Arc<Mutex<HashMap<(MemberId, String), Client>>>,
}

impl Clients {
    pub(crate) fn new(dialler: Dialler) -> Self {
        Self { dialler, clients: Arc::default() }
    }

    pub(crate) fn client(&self, id: MemberId, address: &str) -> Result<Client, BadAddress> {
        let mut clients = self.clients.lock();
        let key = (id, address.to_owned());
        if let Some(client) = clients.get(&key) {
            return Ok(client.clone());
        }
        let client = self.dialler.client(id, address)?;
        clients.insert(key, client.clone());
        Ok(client)
    }
}

/// Applies a timeout to a call.
async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let answer = tokio::time::timeout(limit, call).await;
    answer.map_err(|_| Status::deadline_exceeded(format!("no answer within {limit:?}")))?
}

/// Runs disk I/O on the blocking pool.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let done = tokio::task::spawn_blocking(work).await;
    done.map_err(|error| Status::unavailable(error.to_string()))?
}

/// Gives Raft its connections.
#[derive(Debug)]
pub(crate) struct Network {
    clients: Clients,
    /// The timeout of a request to another member.
    timeout: Duration,
    store: Arc<Store>,
    pub(crate) awaited: Awaited,
    stopping: CancellationToken,
    /// Dropped after the last use of the store.
    in_use: TaskTrackerToken,
}

impl Network {
    pub(crate) fn new(
        clients: Clients,
        timeout: Duration,
        store: Arc<Store>,
        stopping: CancellationToken,
        in_use: TaskTrackerToken,
    ) -> Self {
        Self { clients, timeout, store, awaited: Awaited::default(), stopping, in_use }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: MemberId, member: &MemberAddress) -> Connection {
        Connection::new(self, target, &member.address)
    }

    async fn new_heartbeat_client(
        &mut self,
        target: MemberId,
        member: &MemberAddress,
    ) -> Connection {
        Connection::new(self, target, &member.address).for_heartbeats()
    }
}
