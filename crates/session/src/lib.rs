//! The agent's side of its session with a conductor. The agent connects, authenticates with its
//! token, and runs one task at a time. A task survives the session that started it.
//!
//! An [`Agent`] executes the tasks: the agent on the machine, or the conductor's adapter for
//! ironic-python-agent.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

mod span;

use std::convert::Infallible;
use std::error::Error;
use std::time::Duration;

use bessemer_domain::process::task::{Answer, Start, TaskAction, TaskEnd, TaskTracker};
use bessemer_proto::v1::agent_message::Message as ToConductor;
use bessemer_proto::v1::agent_session_service_client::AgentSessionServiceClient;
use bessemer_proto::v1::conductor_message::Message as FromConductor;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::v1::{
    AgentHeartbeat, AgentHello, AgentLogLine, AgentMessage, ConductorMessage, Progress,
    RelayStatus, StartTask, TaskUpdate,
};
use bessemer_runtime::tls::{InvalidUrl, Transport};
use bessemer_runtime::trace::Trace;
use tokio::sync::mpsc;
use tokio::time::{MissedTickBehavior, interval, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::Status;
use tonic::transport::Channel;
use tracing::Instrument;

use self::span::Timer;

pub use self::span::take_span;

/// Frequent enough for a progress bar.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// The timeout for connecting, and for keepalives, which detect half-open connections.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);

/// How long a conductor may take to admit an agent: it waits up to 5 s for its own claim.
const ADMISSION_LIMIT: Duration = Duration::from_secs(10);

/// How often an idle connection is probed.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);

/// The capacity of the send queue. Progress reports are dropped while it is full.
const OUTBOX_MESSAGES: usize = 16;

/// Largest message of a conductor: a config drive of 64 MiB, and its frame.
const MESSAGE_LIMIT_BYTES: usize = 65 * 1024 * 1024;

/// A request to start a task. The task is `None` if this version does not know its kind.
pub type Wanted = Start<Option<Task>>;

/// Executes tasks.
pub trait Agent: Send {
    /// A started task. Dropping it cancels the task.
    type Running: RunningTask;

    /// Starts a task. Called only while no other is running.
    fn begin(&mut self, wanted: Wanted) -> Self::Running;

    /// Stores the highest epoch seen, which fences out older conductors.
    ///
    /// # Errors
    /// If it cannot be stored, which ends the session.
    fn keep_epoch(&mut self, epoch: u64) -> Result<(), Box<dyn Error + Send + Sync>>;

    /// The agent's resident memory.
    fn resident_bytes(&self) -> u64;

    /// The lines that were logged since the previous call.
    fn take_log(&mut self) -> Vec<AgentLogLine> {
        Vec::new()
    }

    /// The state of the relay of the task that was started last, if it has one.
    fn relay_status(&self) -> Option<RelayStatus> {
        None
    }
}

/// A task in progress.
pub trait RunningTask: Send {
    /// The id that the conductor assigned.
    fn task_id(&self) -> &str;

    fn progress(&mut self) -> Progress;

    /// Applies updated locations from a repeated request; the work itself does not change. Returns
    /// false if the task must be restarted instead.
    fn tell(&self, task: Option<&Task>) -> bool;

    /// Requests cancellation. The task ends as cancelled, unless it completes first.
    fn stop(&self);

    /// Waits for the task's result. Cancel-safe.
    fn ended(&mut self) -> impl Future<Output = TaskEnd<Update>> + Send;
}

/// Why a session ended.
#[derive(Debug, thiserror::Error)]
pub enum SessionEnd {
    #[error("conductor {0}")]
    Url(#[from] InvalidUrl),
    #[error("cannot connect to conductor")]
    Connect(#[from] tonic::transport::Error),
    /// The conductor returned an error.
    #[error("conductor ended the session")]
    Refused(#[from] Status),
    /// The conductor does not own the node, or not yet.
    #[error("conductor did not admit the agent within {} s", ADMISSION_LIMIT.as_secs())]
    NotAdmitted,
    #[error("conductor closed the session")]
    Closed,
    /// Another conductor has taken the node over.
    #[error("conductor's claim is not the newest")]
    Stale,
    /// An error of the [`Agent`].
    #[error(transparent)]
    Agent(Box<dyn Error + Send + Sync>),
}

/// The agent's state across sessions.
#[derive(Debug)]
pub struct Sessions<A: Agent> {
    agent: A,
    tracker: TaskTracker<Option<Task>, Update>,
    running: Option<A::Running>,
    timer: Timer,
}

impl<A: Agent> Sessions<A> {
    /// Epochs below `highest_epoch` are rejected.
    #[must_use]
    pub const fn new(agent: A, highest_epoch: u64) -> Self {
        Self { agent, tracker: TaskTracker::new(highest_epoch), running: None, timer: Timer::IDLE }
    }

    #[must_use]
    pub const fn agent(&self) -> &A {
        &self.agent
    }

    /// Runs a session with the conductor at `address`. Sets `was_welcome` once the agent is
    /// admitted.
    ///
    /// # Errors
    /// Always returns the [`SessionEnd`].
    pub async fn serve(
        &mut self,
        transport: &Transport,
        address: &str,
        hello: AgentHello,
        was_welcome: &mut bool,
    ) -> Result<Infallible, SessionEnd> {
        let open = |messages: ReceiverStream<AgentMessage>| async move {
            let mut client = AgentSessionServiceClient::new(connect(transport, address).await?)
                .max_decoding_message_size(MESSAGE_LIMIT_BYTES);
            let admitted = timeout(ADMISSION_LIMIT, client.session(messages)).await;
            Ok(admitted.map_err(|_| SessionEnd::NotAdmitted)??.into_inner())
        };
        let span = tracing::info_span!("session", conductor.address = address);
        self.serve_with(open, hello, was_welcome).instrument(span).await
    }

    /// As [`Self::serve`], over any transport: `open` takes the agent's messages and returns the conductor's.
    ///
    /// # Errors
    /// [`SessionEnd`], always.
    pub async fn serve_with<I, F>(
        &mut self,
        open: impl FnOnce(ReceiverStream<AgentMessage>) -> F,
        hello: AgentHello,
        was_welcome: &mut bool,
    ) -> Result<Infallible, SessionEnd>
    where
        I: Stream<Item = Result<ConductorMessage, Status>> + Unpin,
        F: Future<Output = Result<I, SessionEnd>>,
    {
        let (outbox, messages) = mpsc::channel(OUTBOX_MESSAGES);
        let node_id = hello.node_id.clone();
        // The channel is new and empty.
        outbox.try_send(message(ToConductor::Hello(hello))).ok();
        let mut inbox = open(ReceiverStream::new(messages)).await?;
        let Some(FromConductor::Welcome(welcome)) = receive(&mut inbox).await? else {
            return Err(SessionEnd::Closed);
        };
        let act = self.tracker.welcome(welcome.epoch);
        self.carry_out(act, &outbox).await?;
        self.agent.keep_epoch(self.tracker.highest_epoch()).map_err(SessionEnd::Agent)?;
        *was_welcome = true;
        tracing::info!(node.id = node_id, "session began");

        let heartbeat = Duration::from_millis(welcome.heartbeat_milliseconds.max(1).into());
        self.carry(heartbeat, inbox, &outbox).await
    }

    /// The session's event loop.
    async fn carry(
        &mut self,
        heartbeat: Duration,
        mut inbox: impl Stream<Item = Result<ConductorMessage, Status>> + Unpin,
        outbox: &mpsc::Sender<AgentMessage>,
    ) -> Result<Infallible, SessionEnd> {
        let mut heartbeats = interval(heartbeat);
        heartbeats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut reports = interval(PROGRESS_INTERVAL);
        reports.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let acts = tokio::select! {
                message = receive(&mut inbox) => {
                    let act = match message? {
                        Some(FromConductor::StartTask(start)) => {
                            self.timer.parent = Trace::from_header(&start.traceparent);
                            self.start(wanted(start))
                        },
                        Some(FromConductor::CancelTask(cancel)) => {
                            self.tracker.cancel(&cancel.task_id, cancel.epoch)
                        },
                        Some(FromConductor::Welcome(welcome)) => self.tracker.welcome(welcome.epoch),
                        None => None,
                    };
                    self.agent.keep_epoch(self.tracker.highest_epoch()).map_err(SessionEnd::Agent)?;
                    act.into_iter().collect()
                }
                ending = end_of(&mut self.running) => {
                    self.running = None;
                    self.tracker.ended(ending)
                }
                _ = heartbeats.tick() => {
                    // A full outbox means that the conductor is not reading; keep-alive finds out.
                    if let Ok(slot) = outbox.try_reserve() {
                        slot.send(self.heartbeat());
                    }
                    Vec::new()
                }
                _ = reports.tick(), if self.running.is_some() => vec![TaskAction::ReportProgress],
            };
            self.carry_out(acts, outbox).await?;
        }
    }

    fn heartbeat(&mut self) -> AgentMessage {
        let rss_bytes = self.agent.resident_bytes();
        let heartbeat = ToConductor::Heartbeat(AgentHeartbeat { rss_bytes });
        AgentMessage { log: self.agent.take_log(), ..message(heartbeat) }
    }

    /// Handles a new task, or an update of the running one.
    fn start(&mut self, start: Wanted) -> Option<TaskAction<Option<Task>, Update>> {
        let act = self.tracker.start(start.clone());
        if let (Some(TaskAction::ReportProgress), Some(running)) = (&act, &self.running)
            && running.task_id() == start.task_id
            && !running.tell(start.task.as_ref())
        {
            let stop = self.tracker.cancel(&start.task_id, start.epoch);
            let next = self.tracker.start(start);
            return stop.or(next);
        }
        act
    }

    async fn carry_out(
        &mut self,
        acts: impl IntoIterator<Item = TaskAction<Option<Task>, Update>>,
        outbox: &mpsc::Sender<AgentMessage>,
    ) -> Result<(), SessionEnd> {
        let mut sent = Ok(());
        for act in acts {
            match act {
                TaskAction::Begin(start) => {
                    let step = match &start.task {
                        Some(Task::WaitForDisks(_) | Task::SurveyDisks(_)) => {
                            "wait_for_disks".to_owned()
                        }
                        Some(Task::FindRootDevice(_)) => "find_root_device".to_owned(),
                        task => step_of(task.as_ref()),
                    };
                    self.timer.start(start.task_id.clone(), step);
                    self.running = Some(self.agent.begin(start));
                }
                TaskAction::Stop => self.running.iter().for_each(RunningTask::stop),
                TaskAction::ReportProgress => {
                    if let Some(running) = &mut self.running {
                        let update = TaskUpdate {
                            task_id: running.task_id().to_owned(),
                            update: Some(Update::Progress(running.progress())),
                            span: None,
                            relay: self.agent.relay_status(),
                        };
                        // Safe to drop: the next report supersedes this one.
                        outbox.try_send(message(ToConductor::TaskUpdate(update))).ok();
                    }
                }
                TaskAction::Send(Answer { task_id, answer }) => {
                    let relay = self.agent.relay_status();
                    let mut update =
                        TaskUpdate { task_id, update: Some(answer), span: None, relay };
                    self.timer.finish(&mut update);
                    // The log goes first, because a failure is followed by a power-off.
                    let heartbeat = self.heartbeat();
                    if !heartbeat.log.is_empty() {
                        outbox.send(heartbeat).await.ok();
                    }
                    // Run the remaining actions even if this fails: the tracker assumes that they
                    // ran.
                    if outbox.send(message(ToConductor::TaskUpdate(update))).await.is_err() {
                        sent = Err(SessionEnd::Closed);
                    }
                }
                TaskAction::Leave => return Err(SessionEnd::Stale),
            }
        }
        sent
    }
}

/// Connects to a conductor, with keepalives.
///
/// # Errors
/// [`SessionEnd::Url`] and [`SessionEnd::Connect`].
pub async fn connect(transport: &Transport, address: &str) -> Result<Channel, SessionEnd> {
    let endpoint = transport
        .endpoint(address)?
        .connect_timeout(ANSWER_LIMIT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(ANSWER_LIMIT)
        .keep_alive_while_idle(true);
    Ok(transport.connect(&endpoint).await?)
}

fn wanted(StartTask { task_id, epoch, resume, task, .. }: StartTask) -> Wanted {
    Start { task_id, epoch, resume, task }
}

fn message(message: ToConductor) -> AgentMessage {
    AgentMessage { message: Some(message), log: Vec::new() }
}

/// The next message; `None` if this version does not know its kind.
async fn receive(
    inbox: &mut (impl Stream<Item = Result<ConductorMessage, Status>> + Unpin),
) -> Result<Option<FromConductor>, SessionEnd> {
    Ok(inbox.next().await.transpose()?.ok_or(SessionEnd::Closed)?.message)
}

/// Waits for the running task; stays pending if there is none. Cancel-safe.
async fn end_of<R: RunningTask>(running: &mut Option<R>) -> TaskEnd<Update> {
    match running {
        Some(task) => task.ended().await,
        None => std::future::pending().await,
    }
}

/// The user-facing name of a task's step.
#[must_use]
pub fn step_of(task: Option<&Task>) -> String {
    let name = match task {
        Some(Task::WriteImage(task)) if task.check_only => "deploy.check_image",
        Some(Task::BootcInstall(task)) if task.check_only => "deploy.check_container",
        Some(Task::WriteImage(_)) => "deploy.write_image",
        Some(Task::EraseDevicesMetadata(_)) => "deploy.erase_devices_metadata",
        Some(Task::EraseDevices(_)) => "deploy.erase_devices",
        Some(Task::CreateRaid(_)) => "raid.create_configuration",
        Some(Task::DeleteRaid(_)) => "raid.delete_configuration",
        Some(Task::WriteConfigDrive(_)) => "deploy.write_configdrive",
        Some(Task::WaitForDisks(_) | Task::SurveyDisks(_) | Task::FindRootDevice(_)) => {
            "deploy.prepare_cleaning"
        }
        Some(Task::Sync(_) | Task::LoadKernel(_)) => "deploy.tear_down_agent",
        Some(Task::PlaybookAccess(_)) => "deploy.run_playbook",
        Some(Task::Rescue(_)) => "rescue.rescue",
        Some(Task::BootcInstall(_)) => "deploy.execute_bootc_install",
        Some(Task::Plugin(task)) => return format!("deploy.{}", task.step),
        None => "unknown",
    };
    name.to_owned()
}
