//! Agent sessions, and the gRPC service that agents connect to.
//!
//! A session carries at most one task. It ends when heartbeats stop, when another agent replaces
//! it, or when this conductor may have lost the node. The agent then looks up its node again, while
//! its task continues.

use std::collections::HashMap;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bessemer_domain::agent::OfferedStep;
use bessemer_domain::boot::BootMode;
use bessemer_domain::inspection::Inventory;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::Node;
use bessemer_domain::process::task::plan_of;
use bessemer_domain::{ErrorKind, Invalid};
use bessemer_proto::v1::agent_message::Message as FromAgent;
use bessemer_proto::v1::agent_session_service_server::AgentSessionService;
use bessemer_proto::v1::conductor_message::Message as ToAgent;
use bessemer_proto::v1::{
    AgentHello, AgentMessage, CancelTask, ConductorMessage, DiskPolicy, StartTask, TaskUpdate,
    Welcome,
};
use bessemer_runtime::telemetry;
use bessemer_runtime::tls::Peer;
use bessemer_runtime::trace::Trace;
use bessemer_wire::machine::disk_policy_of;
use bessemer_wire::to_status;
use futures::{Stream, TryStreamExt};
use parking_lot::{Mutex, MutexGuard};
use sha2::{Digest, Sha256};
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::cluster::Cluster;
use crate::cluster::epoch::Epoch;
use crate::logs::{Logs, Source};
use crate::traces::step_span;

/// The version in the greeting of the adapter for ironic-python-agent.
pub(crate) const PYTHON_AGENT: &str = "ironic-python-agent";

/// The agents' heartbeat interval.
const HEARTBEAT: Duration = Duration::from_secs(2);

/// Three heartbeats missed: the connection is dead even if TCP has not noticed.
const SILENCE_MAX: Duration = Duration::from_secs(6);

/// How long a new session waits for the claim that lets it begin. A conductor that takes over
/// claims within a second.
const CLAIM_WAIT_MAX: Duration = Duration::from_secs(5);

/// Capacity of the outgoing queue, which holds a task and its cancellation.
const OUTBOX_MESSAGES: usize = 8;

/// An agent's messages, from the network or from the adapter for ironic-python-agent.
pub(crate) trait Messages:
    Stream<Item = Result<AgentMessage, Status>> + Send + Unpin + 'static
{
}

impl<S: Stream<Item = Result<AgentMessage, Status>> + Send + Unpin + 'static> Messages for S {}

/// The latest update of the task that was started last. It closes when the session ends.
pub(crate) type Updates = watch::Receiver<Option<TaskUpdate>>;

/// The interface through which steps use agents.
#[tonic::async_trait]
pub(crate) trait Agents: Send + Sync {
    /// The session of the agent that is bound to the node, if it has one now.
    fn current(&self, node: NodeId) -> Option<Session>;

    /// Waits for that session.
    async fn connected(&self, node: NodeId) -> Session;

    /// Starts a task, or attaches to it if the agent has it already. Returns `None` if the session
    /// has ended, and never returns if the task's epoch has.
    async fn start(&self, node: NodeId, session: &Session, task: CheckedTask) -> Option<Updates>;

    /// Ends the node's session.
    fn end(&self, node: NodeId);

    /// Whether the node's agent sends another message. Waits for about one heartbeat.
    async fn is_alive(&self, node: NodeId) -> bool;
}

/// The sessions of this conductor.
#[derive(Clone)]
pub(crate) struct Sessions {
    pub(super) cluster: Cluster,
    logs: Logs,
    by_node: Arc<Mutex<HashMap<NodeId, Session>>>,
    /// Counts sessions, and wakes waiters when one begins.
    arrived: Arc<watch::Sender<u64>>,
    number: Arc<AtomicU64>,
}

/// The program that the machine runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AgentKind {
    /// Bessemer's own, which does every task.
    Own,
    /// ironic-python-agent. Except in an inspection, its inventory is the recorded one.
    Python,
    /// Bessemer's own from before version 0.4.0, which could erase the wrong disks. It gets no task.
    Outdated,
}

impl AgentKind {
    fn of(hello: &AgentHello) -> Self {
        match hello.agent_version.as_str() {
            PYTHON_AGENT => Self::Python,
            // This is the newest ability that version 0.4.0 announces.
            _ if hello.loads_kernels => Self::Own,
            _ => Self::Outdated,
        }
    }

    pub(crate) fn is_own(self) -> bool {
        self == Self::Own
    }
}

/// One connected agent.
#[derive(Debug, Clone)]
pub(crate) struct Session {
    number: u64,
    /// The connection's peer address, at which this conductor reaches the machine.
    pub(crate) address: Option<IpAddr>,
    pub(crate) inventory: Arc<Inventory>,
    /// The steps that the agent's plug-ins offer.
    pub(crate) steps: Arc<[OfferedStep]>,
    /// Plug-ins that cannot be used, and why.
    pub(crate) plugin_faults: Arc<[String]>,
    /// The mode in which the machine booted the agent, if the agent can tell.
    pub(crate) boot_mode: Option<BootMode>,

    pub(crate) kind: AgentKind,

    pub(crate) has_ssh_login: bool,

    pub(crate) storage_without_driver: Arc<[String]>,
    pub(crate) network_without_driver: Arc<[String]>,

    token_digest: String,
    /// Weak, so that a step which still holds an ended session does not keep its stream open.
    outbox: mpsc::WeakSender<Result<ConductorMessage, Status>>,
    pub(crate) updates: Updates,
    started_task: StartedTask,
    /// Changes with each message of the agent, and closes when the session ends.
    heard: watch::Receiver<()>,
    end: CancellationToken,
}

/// The id of the task that was started last in a session.
///
/// After a takeover, the agent may answer one task from its stored results while it finishes
/// another. [`Updates`] has room for one update, so that of the other task would hide the answer.
#[derive(Debug, Clone, Default)]
struct StartedTask(Arc<Mutex<String>>);

impl StartedTask {
    fn lock(&self) -> MutexGuard<'_, String> {
        self.0.lock()
    }

    fn pass_on(&self, update: TaskUpdate, updates: &watch::Sender<Option<TaskUpdate>>) {
        if *self.lock() == update.task_id {
            updates.send_replace(Some(update));
        }
    }
}

impl Sessions {
    pub(crate) fn new(cluster: Cluster, logs: Logs) -> Self {
        let arrived = Arc::new(watch::Sender::new(0));
        Self { cluster, logs, by_node: Arc::default(), arrived, number: Arc::default() }
    }

    pub(crate) fn get(&self, node: NodeId) -> Option<Session> {
        self.lock().get(&node).cloned()
    }

    fn is_bound(&self, node: NodeId, session: &Session) -> bool {
        self.cluster.replica.look(|state| {
            state
                .node(node)
                .and_then(|node| node.agent.as_ref())
                .is_some_and(|agent| agent.token_digest == session.token_digest)
        })
    }

    /// Cancels a task. A disconnected agent learns of that when it reconnects.
    pub(crate) fn cancel(&self, node: NodeId, task_id: String, epoch: Epoch) {
        if let Some(outbox) = self.get(node).and_then(|session| session.outbox.upgrade()) {
            let cancel = CancelTask { task_id, epoch: epoch.0 };
            let message = ConductorMessage { message: Some(ToAgent::CancelTask(cancel)) };
            // A full outbox means that the agent is not reading; its session will time out.
            outbox.try_send(Ok(message)).ok();
        }
    }

    /// Ends all sessions: without the lease, the nodes may be other conductors' by now.
    pub(crate) fn end_all(&self) {
        self.lock().drain().for_each(|(_, session)| session.end.cancel());
    }

    fn begin(&self, node: NodeId, session: Session) {
        // A machine has one agent, so the newest session wins.
        if let Some(replaced) = self.lock().insert(node, session) {
            replaced.end.cancel();
        }
        self.arrived.send_modify(|count| *count += 1);
    }

    /// Removes a session unless another one has replaced it.
    fn finish(&self, node: NodeId, number: u64) {
        let mut by_node = self.lock();
        if by_node.get(&node).is_some_and(|session| session.number == number) {
            by_node.remove(&node);
        }
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<NodeId, Session>> {
        self.by_node.lock()
    }

    /// Validates the token, waits until this conductor holds the node's claim, and returns its
    /// epoch.
    async fn admit(&self, hello: &AgentHello, digest: &str) -> Result<(NodeId, Epoch), Status> {
        let node_id: NodeId = hello.node_id.parse().map_err(to_status)?;
        let admitted = self.cluster.replica.until(|state| {
            let node = state.node(node_id)?;
            let bound = node.agent.as_ref()?;
            (bound.token_digest == digest).then_some(())?;
            self.held_epoch(node)
        });
        match timeout(CLAIM_WAIT_MAX, admitted).await {
            Ok(epoch) => Ok((node_id, epoch)),
            Err(_) => Err(to_status(ErrorKind::SessionNotAdmitted { node: hello.node_id.clone() })),
        }
    }

    fn held_epoch(&self, node: &Node) -> Option<Epoch> {
        let claim = node.claim.as_ref()?;
        let is_sure = self.cluster.has_lease();
        (is_sure && claim.is_held_by(&self.cluster.own.id, self.cluster.own.incarnation))
            .then_some(Epoch(claim.epoch))
    }

    /// Admits an agent by its first message, and returns the messages for it.
    pub(crate) async fn open(
        &self,
        address: Option<IpAddr>,
        mut messages: impl Messages,
    ) -> Result<ReceiverStream<Result<ConductorMessage, Status>>, Status> {
        let first = timeout(SILENCE_MAX, messages.try_next()).await;
        let Ok(Ok(Some(AgentMessage { message: Some(FromAgent::Hello(hello)), .. }))) = first
        else {
            let missing = Invalid::new(
                "message.hello",
                "",
                "must be the first message, and arrive before the timeout",
            );
            return Err(to_status(missing));
        };
        let token_digest = hex::encode(Sha256::digest(hello.token.as_bytes()));
        let (node, epoch) = self.admit(&hello, &token_digest).await?;
        let (outbox, inbox) = mpsc::channel(OUTBOX_MESSAGES);
        let (updates_in, updates) = watch::channel(None);
        let welcome = Welcome {
            heartbeat_milliseconds: u32::try_from(HEARTBEAT.as_millis()).unwrap_or(u32::MAX),
            epoch: epoch.0,
        };
        // The channel is new and empty.
        outbox.try_send(Ok(ConductorMessage { message: Some(ToAgent::Welcome(welcome)) })).ok();
        let number = self.number.fetch_add(1, Ordering::Relaxed);
        let end = CancellationToken::new();
        let (heard_in, heard) = watch::channel(());
        let messages = messages.inspect_ok(move |_| heard_in.send_replace(()));
        let started_task = StartedTask::default();
        let kind = AgentKind::of(&hello);
        let inventory = bessemer_wire::inventory::from_proto(hello.inventory.unwrap_or_default());
        let steps = hello.steps.into_iter().map(bessemer_wire::step::offered_from_proto);

        let session = Session {
            number,
            address,
            inventory: Arc::new(inventory),
            steps: steps.collect(),
            plugin_faults: hello.plugin_faults.into(),
            boot_mode: hello.boot_mode.parse().ok(),

            kind,

            has_ssh_login: hello.has_ssh_login,

            storage_without_driver: hello.storage_without_driver.into(),
            network_without_driver: hello.network_without_driver.into(),

            token_digest,

            outbox: outbox.downgrade(),
            updates,
            started_task: started_task.clone(),
            heard,
            end: end.clone(),
        };
        self.begin(node, session);
        tracing::info!(node.id = %node, claim.epoch = epoch.0, "agent session began");
        self.logs.append(node, Source::Conductor, "the agent has connected");
        let carry = self.clone().carry(node, number, messages, updates_in, started_task, end);
        tokio::spawn(async move {
            carry.await;
            drop(outbox);
        });
        Ok(ReceiverStream::new(inbox))
    }

    /// Exports the span in the result of a task of the node's current plan.
    fn relay_span(&self, node: NodeId, update: &mut TaskUpdate) {
        if update.span.is_none() || !telemetry::is_tracing() {
            return;
        }
        let parent = self.cluster.replica.look(|state| {
            let node = state.node(node)?;
            step_span(node)
                .filter(|_| node.plan.as_ref().map(|it| it.id) == plan_of(&update.task_id))
        });
        if let Some(mut span) = parent.and_then(|it| bessemer_session::take_span(update, it)) {
            span.attributes.push(("node.id", node.to_string()));
            telemetry::export_for_agent(span);
        }
    }

    /// Processes a session's messages until it ends.
    async fn carry(
        self,
        node: NodeId,
        number: u64,
        mut messages: impl Messages,
        updates: watch::Sender<Option<TaskUpdate>>,
        started_task: StartedTask,
        end: CancellationToken,
    ) {
        loop {
            let mut message = tokio::select! {
                biased;
                () = end.cancelled() => break,
                message = timeout(SILENCE_MAX, messages.try_next()) => message,
            };
            if let Ok(Ok(Some(message))) = &mut message {
                self.logs.append_from_agent(node, std::mem::take(&mut message.log));
            }
            match message {
                Ok(Ok(Some(AgentMessage {
                    message: Some(FromAgent::TaskUpdate(mut update)),
                    ..
                }))) => {
                    self.relay_span(node, &mut update);
                    started_task.pass_on(update, &updates);
                }
                // An agent that was given up learns that from its next lookup.
                Ok(Ok(Some(_))) if self.get(node).is_some_and(|it| !self.is_bound(node, &it)) => {
                    break;
                }
                Ok(Ok(Some(_))) => {}
                Ok(Ok(None) | Err(_)) | Err(_) => break,
            }
        }
        self.finish(node, number);
        tracing::info!(node.id = %node, "agent session ended");
        self.logs.append(node, Source::Conductor, "the agent's session has ended");
    }
}

#[tonic::async_trait]
impl Agents for Sessions {
    fn current(&self, node: NodeId) -> Option<Session> {
        self.get(node).filter(|session| self.is_bound(node, session))
    }

    async fn connected(&self, node: NodeId) -> Session {
        let mut arrived = self.arrived.subscribe();
        loop {
            if let Some(session) = self.current(node) {
                return session;
            }
            if arrived.changed().await.is_err() {
                // The sender lives as long as `self`.
                std::future::pending::<()>().await;
            }
        }
    }

    fn end(&self, node: NodeId) {
        if let Some(session) = self.lock().remove(&node) {
            session.end.cancel();
        }
    }

    async fn is_alive(&self, node: NodeId) -> bool {
        // The adapter for ironic-python-agent runs here, and sends heartbeats by itself.
        let Some(session) = self.get(node).filter(|it| it.kind != AgentKind::Python) else {
            return false;
        };
        let mut heard = session.heard;
        heard.mark_unchanged();
        matches!(timeout(HEARTBEAT * 3 / 2, heard.changed()).await, Ok(Ok(())))
    }

    async fn start(
        &self,
        node: NodeId,
        session: &Session,
        CheckedTask(mut task): CheckedTask,
    ) -> Option<Updates> {
        self.cluster.entitled(node, Epoch(task.epoch)).await;
        let span = self.cluster.replica.look(|state| step_span(state.node(node)?));
        task.traceparent = span.map(Trace::to_header).unwrap_or_default();
        session.started_task.lock().clone_from(&task.task_id);
        let message = ConductorMessage { message: Some(ToAgent::StartTask(task)) };
        session.outbox.upgrade()?.send(Ok(message)).await.ok()?;
        Some(session.updates.clone())
    }
}

type SessionStream = Pin<Box<dyn Stream<Item = Result<ConductorMessage, Status>> + Send>>;

#[tonic::async_trait]
#[deny(clippy::missing_trait_methods)]
impl AgentSessionService for Sessions {
    type SessionStream = SessionStream;

    async fn session(
        &self,
        request: Request<Streaming<AgentMessage>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let address =
            request.extensions().get::<Peer>().map(|peer| peer.address.ip().to_canonical());
        Ok(Response::new(Box::pin(self.open(address, request.into_inner()).await?)))
    }
}

/// A task that has its disk policy, if it is of a kind that writes. Agents are sent no other.
pub(crate) struct CheckedTask(StartTask);

impl CheckedTask {
    pub(crate) async fn new<E>(
        mut start: StartTask,
        policy: impl Future<Output = Result<DiskPolicy, E>>,
    ) -> Result<Self, E> {
        if let Some(place) = start.task.as_mut().and_then(disk_policy_of) {
            *place = Some(policy.await?);
        }
        Ok(Self(start))
    }
}
