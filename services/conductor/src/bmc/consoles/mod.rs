//! Serial consoles, and the gRPC service through which members relay them to users.
//!
//! A console has one user at a time. However a session ends, the next one waits until the BMC has
//! released the console.

mod recorder;
mod transcript;

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::{ErrorKind, RequestError, State};
use bessemer_hardware::SerialConsole;
use bessemer_proto::v1::conductor_console_service_server::ConductorConsoleService;
use bessemer_proto::v1::console_request::Request as ConsoleInput;
use bessemer_proto::v1::console_response::Response as ConsoleMessage;
use bessemer_proto::v1::{ConsoleOpened, ConsoleRequest, ConsoleResponse, OpenConsole};
use bessemer_runtime::chain;
use bessemer_wire::{console, to_status};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, split};
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::{Request, Response, Status, Streaming};

use self::transcript::Transcript;
use crate::bmc::gate::Gate;
use crate::bmc::identity::BmcError;
use crate::cluster::epoch::Epoch;
use crate::logs::Logs;

/// Idle timeout, like Ironic's `[console] terminal_timeout`.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// How long the replica may lag behind a member in assigning a node to this conductor.
const ADMISSION_LIMIT: Duration = Duration::from_secs(1);

/// Timeout for BMCs to close their consoles at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// Capacity of the outgoing queue.
const OUTBOX_MESSAGES: usize = 4;

/// Size of the read buffer for console output.
const PRINTED_BYTES_MAX: usize = 4096;

/// The close reason when the node moves to another conductor.
const NODE_RELEASED: &str = "its conductor has released the node; open it again";

type Outbox = mpsc::Sender<Result<ConsoleResponse, Status>>;

/// The consoles that this conductor has open.
#[derive(Clone)]
pub(crate) struct Consoles {
    gate: Gate,
    holders: Arc<watch::Sender<HashMap<NodeId, Holder>>>,
    running: TaskTracker,
    logs: Logs,
    /// The nodes whose consoles are being recorded.
    recorded: Arc<Mutex<HashSet<NodeId>>>,
}

/// The current user of a console.
#[derive(Clone)]
struct Holder {
    actor: String,
    since: Instant,
    /// A recorder gives way to anyone.
    is_recorder: bool,
    /// Receives the name of a user who takes the console over.
    successor: mpsc::Sender<String>,
}

impl Consoles {
    pub(crate) fn new(gate: Gate, logs: Logs) -> Self {
        Self {
            gate,
            holders: Arc::default(),
            running: TaskTracker::new(),
            logs,
            recorded: Arc::default(),
        }
    }

    /// Waits for shutdown, and then for the consoles, which close when the lease ends.
    pub(crate) async fn end_with(self, stop: CancellationToken) {
        stop.cancelled().await;
        self.running.close();
        if timeout(SHUTDOWN_TIMEOUT, self.running.wait()).await.is_err() {
            tracing::warn!("stopped before all BMCs had closed their consoles");
        }
    }

    /// Whether the node is this conductor's.
    fn has(&self, state: &State, node: NodeId) -> bool {
        state.node(node).and_then(|node| state.owner(node)) == Some(&self.gate.cluster.own.id)
    }

    /// Returns once the node has moved or the lease has ended.
    async fn lost(&self, node: NodeId) {
        let moved = self.gate.cluster.replica.until(|state| (!self.has(state, node)).then_some(()));
        let mut lease = self.gate.cluster.lease.clone();
        let released = async {
            // The sender lives as long as the conductor.
            lease.wait_for(|lease| !lease.is_held(Instant::now())).await.ok();
        };
        tokio::select! { () = moved => {}, () = released => {} }
    }

    /// Serves a console session until either side closes it.
    async fn serve(
        self,
        node: NodeId,
        open: OpenConsole,
        requests: Streaming<ConsoleRequest>,
        outbox: Outbox,
    ) {
        let failure = match self.take(node, &open).await {
            Ok(successor) => {
                let reason = self.hold(node, &open, successor, requests, &outbox).await;
                self.holders.send_modify(|holders| drop(holders.remove(&node)));
                reason.map(|reason| ErrorKind::ConsoleClosed { node: open.node, reason }.into())
            }
            Err(failure) => Some(failure),
        };
        if let Some(failure) = failure {
            // The client may have disconnected.
            outbox.send(Err(to_status(failure))).await.ok();
        }
    }

    /// Acquires the console. The returned channel receives the name of any user who takes it over.
    async fn take(
        &self,
        node: NodeId,
        open: &OpenConsole,
    ) -> Result<mpsc::Receiver<String>, RequestError> {
        let mut holders = self.holders.subscribe();
        loop {
            let (successor, next) = mpsc::channel(1);
            let new = Holder {
                actor: open.actor.clone(),
                since: Instant::now(),
                is_recorder: false,
                successor,
            };
            let mut before = None;
            self.holders.send_modify(|holders| match holders.entry(node) {
                Entry::Vacant(place) => {
                    place.insert(new);
                }
                Entry::Occupied(place) => before = Some(place.get().clone()),
            });
            let Some(Holder { actor: holder, since, is_recorder, successor }) = before else {
                return Ok(next);
            };
            if !open.take_over && !is_recorder {
                let (node, held_for) =
                    (open.node.clone(), bessemer_wire::quantity::duration(since.elapsed()));
                return Err(ErrorKind::ConsoleInUse { node, holder, held_for }.into());
            }
            // Another takeover may already have notified the holder.
            successor.try_send(open.actor.clone()).ok();
            // The sender lives as long as `self`.
            let is_gone = |it: &Holder| it.since != since;
            holders.wait_for(|holders| holders.get(&node).is_none_or(is_gone)).await.ok();
        }
    }

    /// Opens an acquired console and relays it. Returns the close reason, unless the client closed
    /// it.
    async fn hold(
        &self,
        node: NodeId,
        open: &OpenConsole,
        mut successor: mpsc::Receiver<String>,
        requests: Streaming<ConsoleRequest>,
        outbox: &Outbox,
    ) -> Option<String> {
        let mut end = pin!(async {
            tokio::select! {
                () = outbox.closed() => None,
                () = self.lost(node) => Some(NODE_RELEASED.to_owned()),
                Some(actor) = successor.recv() => Some(format!("{actor} has taken it over")),
            }
        });
        let mut opening = pin!(self.open(node, open.take_over, open.is_site_operator));
        let opened = tokio::select! {
            opened = &mut opening => opened,
            reason = &mut end => {
                // The next user must wait until the BMC has released the console.
                if let Ok(SerialConsole { line, end }) = opening.await {
                    drop(line);
                    end.await.ok();
                }
                return reason;
            }
        };
        let SerialConsole { line, end: machine_end } = match opened {
            Ok(opened) => opened,
            Err(error) => return Some(chain(&error)),
        };
        tracing::info!(node.id = %node, audit.who = open.actor, "serial console opened");
        let has_ssh =
            self.gate.has(node, |node| node.spec.driver_info.contains_key("console_ssh_hostkey"));
        let mut transcript = self.transcript(node, open.is_site_operator && has_ssh);
        let record = |printed: &[u8]| transcript.push(printed);
        let reason = tokio::select! {
            reason = carry(line, requests, outbox, record) => reason,
            reason = end => reason,
        };
        // The line has been dropped, which ends the BMC's side.
        let reason = match (reason, machine_end.await) {
            (None, Ok(Err(error))) => Some(chain(&error)),
            (reason, _) => reason,
        };
        tracing::info!(node.id = %node, audit.who = open.actor, reason, "serial console closed");
        reason
    }

    fn transcript(&self, node: NodeId, may_be_shell: bool) -> Transcript {
        Transcript::new(self.logs.clone(), self.gate.cluster.replica.clone(), node, may_be_shell)
    }

    async fn open(
        &self,
        node: NodeId,
        take_over: bool,
        is_site_operator: bool,
    ) -> Result<SerialConsole, BmcError> {
        let epoch = self.gate.cluster.replica.state().node(node).map_or(0, |node| node.epoch());
        self.gate
            .connect(node, Epoch(epoch))
            .await?
            .serial_console(take_over, is_site_operator)
            .await
    }
}

/// Relays input and output until the machine's side ends. Returns a close reason for the client, if
/// there is one.
async fn carry(
    line: DuplexStream,
    mut requests: Streaming<ConsoleRequest>,
    outbox: &Outbox,
    mut record: impl FnMut(&[u8]),
) -> Option<String> {
    let (mut printed, mut typed) = split(line);
    let heard = Notify::new();
    let told = |told| Ok(ConsoleResponse { response: Some(told) });
    let type_in = async {
        while let Ok(Some(ConsoleRequest { request })) = requests.message().await {
            let Some(ConsoleInput::Typed(bytes)) = request else { continue };
            heard.notify_one();
            if typed.write_all(&bytes).await.is_err() {
                break;
            }
        }
        // Input may still be in flight, so keep relaying the output.
        typed.shutdown().await.ok();
        std::future::pending::<()>().await;
    };
    let show = async {
        let mut bytes = vec![0; PRINTED_BYTES_MAX];
        let mut is_heard =
            outbox.send(told(ConsoleMessage::Opened(ConsoleOpened {}))).await.is_ok();
        while is_heard && let Ok(count @ 1..) = printed.read(&mut bytes).await {
            heard.notify_one();
            record(&bytes[..count]);
            is_heard =
                outbox.send(told(ConsoleMessage::Printed(bytes[..count].to_vec()))).await.is_ok();
        }
    };
    let idle = async { while timeout(IDLE_MAX, heard.notified()).await.is_ok() {} };
    tokio::select! {
        () = type_in => None,
        () = show => None,
        () = idle => {
            let minutes = IDLE_MAX.as_secs() / 60;
            Some(format!("nothing was typed or printed for {minutes} minutes"))
        }
    }
}

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl ConductorConsoleService for Consoles {
    type OpenConsoleStream = ReceiverStream<Result<ConsoleResponse, Status>>;

    async fn open_console(
        &self,
        request: Request<Streaming<ConsoleRequest>>,
    ) -> Result<Response<Self::OpenConsoleStream>, Status> {
        let mut requests = request.into_inner();
        let mut open = console::opening(requests.message().await?).map_err(to_status)?;
        let node: NodeId = open.node.parse().map_err(to_status)?;
        let known = self.gate.cluster.replica.until(|state| {
            state.node(node).filter(|_| self.has(state, node)).map(|node| node.label())
        });
        match timeout(ADMISSION_LIMIT, known).await {
            // Use the node's display name in messages.
            Ok(label) if self.gate.cluster.has_lease() => open.node = label,
            Ok(_) | Err(_) => {
                return Err(to_status(ErrorKind::NoConductorOnline { node: open.node }));
            }
        }
        let (outbox, responses) = mpsc::channel(OUTBOX_MESSAGES);
        self.running.spawn(self.clone().serve(node, open, requests, outbox));
        Ok(Response::new(ReceiverStream::new(responses)))
    }
}
