//! Serial consoles of machines: who has one open, and the gRPC service by which members of the API bring people to them.
//!
//! A console is one person's at a time. However one ends that was open, the next one waits until its BMC has let go of it.

mod recorder;
mod transcript;

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bessemer_domain::State;
use bessemer_domain::model::ids::NodeId;
use bessemer_hardware::SerialConsole;
use bessemer_proto::v1::conductor_console_service_server::ConductorConsoleService;
use bessemer_proto::v1::console_request::Request as Asked;
use bessemer_proto::v1::console_response::Response as Told;
use bessemer_proto::v1::{ConsoleOpened, ConsoleRequest, ConsoleResponse, OpenConsole};
use bessemer_runtime::chain;
use bessemer_wire::{Failure, console};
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

/// A console at which nothing is typed or printed for so long ends, as by Ironic's `[console] terminal_timeout`.
const IDLE_MAX: Duration = Duration::from_secs(600);

/// How long it may take until this conductor knows that it has a node, of which a member knows already.
const ADMISSION_LIMIT: Duration = Duration::from_secs(1);

/// How long BMCs may take to let go when this conductor stops.
const FAREWELL_LIMIT: Duration = Duration::from_secs(5);

/// Messages that may wait for the network.
const OUTBOX_MESSAGES: usize = 4;

/// Most that is read at once of what a machine prints.
const PRINTED_BYTES_MAX: usize = 4096;

/// Why a console ends whose node another conductor has by now, or will have.
const GIVEN_AWAY: &str = "its conductor has released the node; open it again";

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

/// Who has a console open.
#[derive(Clone)]
struct Holder {
    actor: String,
    since: Instant,
    /// A recorder gives way to anyone.
    is_recorder: bool,
    /// Is told who takes it over.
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

    /// Returns when this conductor is to stop, and its consoles have ended: they do with its lease.
    pub(crate) async fn end_with(self, stop: CancellationToken) {
        stop.cancelled().await;
        self.running.close();
        if timeout(FAREWELL_LIMIT, self.running.wait()).await.is_err() {
            tracing::warn!("stopped before all BMCs had closed their consoles");
        }
    }

    /// Whether the node is this conductor's.
    fn has(&self, state: &State, node: NodeId) -> bool {
        state.node(node).and_then(|node| state.owner(node)) == Some(&self.gate.cluster.own.id)
    }

    /// Returns once the node is another conductor's, or may be.
    async fn lost(&self, node: NodeId) {
        let moved = self.gate.cluster.replica.until(|state| (!self.has(state, node)).then_some(()));
        let mut lease = self.gate.cluster.lease.clone();
        let released = async {
            // The sender lives as long as the conductor.
            lease.wait_for(|lease| !lease.is_held(Instant::now())).await.ok();
        };
        tokio::select! { () = moved => {}, () = released => {} }
    }

    /// Has somebody at a machine's console until either side ends it.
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
                reason.map(|reason| Failure::ConsoleClosed { node: open.node, reason })
            }
            Err(failure) => Some(failure),
        };
        if let Some(failure) = failure {
            // Who asked may have gone.
            outbox.send(Err(failure.into())).await.ok();
        }
    }

    /// Makes a console the caller's. Who takes it over from them will be told by what this returns.
    async fn take(
        &self,
        node: NodeId,
        open: &OpenConsole,
    ) -> Result<mpsc::Receiver<String>, Failure> {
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
                let (node, held_for) = (open.node.clone(), since.elapsed());
                return Err(Failure::ConsoleInUse { node, holder, held_for });
            }
            // Another one may have told them already.
            successor.try_send(open.actor.clone()).ok();
            // The sender lives as long as `self`.
            let is_gone = |it: &Holder| it.since != since;
            holders.wait_for(|holders| holders.get(&node).is_none_or(is_gone)).await.ok();
        }
    }

    /// Opens a console that is the caller's, and carries it to its end: why that came, if not by the caller's wish.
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
                () = self.lost(node) => Some(GIVEN_AWAY.to_owned()),
                Some(actor) = successor.recv() => Some(format!("{actor} has taken it over")),
            }
        });
        let mut opening = pin!(self.open(node, open.take_over, open.is_site_operator));
        let opened = tokio::select! {
            opened = &mut opening => opened,
            reason = &mut end => {
                // Who comes next gets the console when the BMC has let go of it.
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
        let mut transcript = Transcript::new(self.logs.clone(), node);
        let record = |printed: &[u8]| {
            if self.is_recorded(node) {
                transcript.push(printed);
            }
        };
        let reason = tokio::select! {
            reason = carry(line, requests, outbox, record) => reason,
            reason = end => reason,
        };
        // The line is gone by now, which is what the machine's side ends by.
        let reason = match (reason, machine_end.await) {
            (None, Ok(Err(error))) => Some(chain(&error)),
            (reason, _) => reason,
        };
        tracing::info!(node.id = %node, audit.who = open.actor, reason, "serial console closed");
        reason
    }

    async fn open(
        &self,
        node: NodeId,
        take_over: bool,
        is_site_operator: bool,
    ) -> Result<SerialConsole, BmcError> {
        let epoch = self.gate.cluster.replica.state().node(node).map_or(0, |node| node.epoch());
        self.gate.bmc(node, Epoch(epoch))?.serial_console(take_over, is_site_operator).await
    }
}

/// Carries what is typed and what is printed, until the machine's side ends: why that is to be, if it is for the caller to know.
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
            let Some(Asked::Typed(bytes)) = request else { continue };
            heard.notify_one();
            if typed.write_all(&bytes).await.is_err() {
                break;
            }
        }
        // What was typed is still on its way, and what is printed then, too.
        typed.shutdown().await.ok();
        std::future::pending::<()>().await;
    };
    let show = async {
        let mut bytes = vec![0; PRINTED_BYTES_MAX];
        let mut is_heard = outbox.send(told(Told::Opened(ConsoleOpened {}))).await.is_ok();
        while is_heard && let Ok(count @ 1..) = printed.read(&mut bytes).await {
            heard.notify_one();
            record(&bytes[..count]);
            is_heard = outbox.send(told(Told::Printed(bytes[..count].to_vec()))).await.is_ok();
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
        let mut open = console::opening(requests.message().await?).map_err(Failure::from)?;
        let node: NodeId = open.node.parse().map_err(Failure::Invalid)?;
        let known = self.gate.cluster.replica.until(|state| {
            state.node(node).filter(|_| self.has(state, node)).map(|node| node.label())
        });
        match timeout(ADMISSION_LIMIT, known).await {
            // As people call it, for those who are told something of it.
            Ok(label) if self.gate.cluster.has_lease() => open.node = label,
            Ok(_) | Err(_) => return Err(Failure::NoConductorOnline { node: open.node }.into()),
        }
        let (outbox, responses) = mpsc::channel(OUTBOX_MESSAGES);
        self.running.spawn(self.clone().serve(node, open, requests, outbox));
        Ok(Response::new(ReceiverStream::new(responses)))
    }
}
