//! A model of the agent. It looks up its node, serves its conductor through the core's
//! `TaskTracker`, and runs tasks on the disk.

use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::process::task::{Answer, Start, TaskAction, TaskEnd, TaskTracker};
use bessemer_proto::v1;
use bessemer_proto::v1::conductor_message::Message as ToAgent;
use bessemer_proto::v1::start_task::Task;
use bessemer_proto::v1::task_update::Update;
use bessemer_proto::v1::write_image_task::Source;
use futures::FutureExt;
use futures::future::Either;

use crate::disk::{Content, DISK_CHUNKS, Image};
use crate::equipment::agent::{self as protocol, plain_machine};
use crate::executor::race;
use crate::machine::Machine;
use crate::network::{Connection, Host, connect};
use crate::sabotage::Sabotage;
use crate::sync::Watch;
use crate::world::{MEMBERS, World};

const HEARTBEAT: Duration = Duration::from_secs(2);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
const ADMISSION_LIMIT: Duration = Duration::from_secs(10);

/// A task was stopped before it finished.
struct Cancelled;

/// A task in progress.
struct Running {
    task_id: String,
    stop: Rc<Watch<bool>>,
    ending: Rc<Watch<Option<TaskEnd<Update>>>>,
}

type Wire = Connection<v1::AgentMessage, v1::ConductorMessage>;

/// The session has ended.
struct SessionEnd;

struct Agent {
    world: Rc<World>,
    index: usize,
    tracker: TaskTracker<Task, Update>,
    running: Option<Running>,
}

impl World {
    /// Runs one agent process.
    pub(crate) async fn agent(self: Rc<Self>, index: usize) {
        let memory = self.machines[index].memory.borrow().clone();
        let Some(memory) = memory else { return };
        self.note(&format!("machine {index}: agent starts"));
        self.invariants.steps_once.borrow_mut().agent_started(self.machines[index].node);
        let tracker = TaskTracker::new(memory.epoch);
        Agent { world: self, index, tracker, running: None }.serve().await;
    }
}

impl Agent {
    fn machine(&self) -> &Machine {
        &self.world.machines[self.index]
    }

    fn note(&self, line: &str) {
        self.world.note(&format!("machine {}: {line}", self.index));
    }

    /// Serves the node's current conductor, and reconnects after each session.
    async fn serve(mut self) {
        loop {
            let conductor = self.look_up().await;
            let SessionEnd = self.session(conductor).await;
            self.world.exec.pause(50..=2_000).await;
        }
    }

    /// Queries the members in turn for the node's conductor, and returns its index.
    async fn look_up(&self) -> usize {
        let token = self.machine().memory.borrow().as_ref().map(|memory| memory.token.clone());
        let (token, node) = (token.unwrap_or_default(), self.machine().node);
        for member in (0..MEMBERS).cycle() {
            let (world, token) = (Rc::clone(&self.world), token.clone());
            let serve =
                move || Rc::clone(&world).look_up_at(member, node, token.clone()).boxed_local();
            let here = Host::Machine(self.index);
            let answer = self.world.call(here, Host::Member(member), RESPONSE_TIMEOUT, serve).await;
            if let Some(Some(Ok(owner))) = answer {
                let found = self.world.conductors.iter().position(|it| it.id == owner);
                return found.expect("only conductors of this world register");
            }
            self.world.exec.pause(100..=2_000).await;
        }
        unreachable!("the cycle of members never ends")
    }

    async fn session(&mut self, conductor: usize) -> SessionEnd {
        let (here, there) = (Host::Machine(self.index), Host::Conductor(conductor));
        let exec = Rc::clone(&self.world.exec);
        exec.sleep(self.world.latency()).await;
        if self.world.network.is_cut(here, there) {
            exec.sleep(RESPONSE_TIMEOUT).await;
            return SessionEnd;
        }
        let Some(current) = self.world.conductors[conductor].current() else { return SessionEnd };
        let (wire, far) = connect(&self.world, here, there);
        let token = self.machine().memory.borrow().as_ref().map(|memory| memory.token.clone());
        let (inventory, _) = plain_machine(&self.index.to_string());
        wire.send(protocol::hello(self.machine().node, &token.unwrap_or_default(), &inventory));
        exec.spawn(&self.world.process_of(there), current.serve(far));
        let Some(Some(message)) = exec.timeout(ADMISSION_LIMIT, wire.receive()).await else {
            return SessionEnd;
        };
        if self.world.is_sabotaged(Sabotage::AgentForgetsAnswers) && self.running.is_none() {
            self.tracker = TaskTracker::new(self.tracker.highest_epoch());
        }
        match self.on_message(message, &wire) {
            Ok(()) => self.run_session(&wire).await,
            Err(end) => end,
        }
    }

    async fn run_session(&mut self, wire: &Wire) -> SessionEnd {
        let exec = Rc::clone(&self.world.exec);
        let mut beat_at = exec.now();
        loop {
            let event = race(
                race(wire.receive(), ending_of(self.running.as_ref())),
                exec.sleep_until(beat_at),
            );
            let carried = match event.await {
                Either::Left(Either::Left(Some(message))) => self.on_message(message, wire),
                Either::Left(Either::Left(None)) => Err(SessionEnd),
                Either::Left(Either::Right(ending)) => {
                    self.running = None;
                    let acts = self.tracker.ended(ending);
                    acts.into_iter().try_for_each(|act| self.run_action(act, wire))
                }
                Either::Right(()) => {
                    wire.send(protocol::heartbeat());
                    beat_at = exec.now() + HEARTBEAT;
                    Ok(())
                }
            };
            if let Err(end) = carried {
                return end;
            }
        }
    }

    fn on_message(&mut self, message: v1::ConductorMessage, wire: &Wire) -> Result<(), SessionEnd> {
        let (epoch, act) = match message.message.ok_or(SessionEnd)? {
            ToAgent::Welcome(welcome) => (welcome.epoch, self.tracker.welcome(welcome.epoch)),
            ToAgent::StartTask(v1::StartTask { task_id, epoch, resume, task, .. }) => {
                let task = task.ok_or(SessionEnd)?;
                (epoch, self.tracker.start(Start { task_id, epoch, resume, task }))
            }
            ToAgent::CancelTask(cancel) => {
                (cancel.epoch, self.tracker.cancel(&cancel.task_id, cancel.epoch))
            }
        };
        if let Some(memory) = self.machine().memory.borrow_mut().as_mut() {
            memory.epoch = memory.epoch.max(self.tracker.highest_epoch());
        }
        if act != Some(TaskAction::Leave) {
            let mut one_driver = self.world.invariants.one_driver.borrow_mut();
            self.world.check(one_driver.agent_obeyed(self.machine().node, epoch));
        }
        act.map_or(Ok(()), |act| self.run_action(act, wire))
    }

    fn run_action(&mut self, act: TaskAction<Task, Update>, wire: &Wire) -> Result<(), SessionEnd> {
        match act {
            TaskAction::Begin(start) => self.begin(start),
            TaskAction::Stop => self.running.iter().for_each(|running| running.stop.set(true)),
            TaskAction::ReportProgress => {
                if let Some(Running { task_id, .. }) = &self.running {
                    wire.send(protocol::update(
                        task_id.clone(),
                        Update::Progress(Default::default()),
                    ));
                }
            }
            TaskAction::Send(Answer { task_id, answer }) => {
                wire.send(protocol::update(task_id, answer));
            }
            TaskAction::Leave => return Err(SessionEnd),
        }
        Ok(())
    }

    fn begin(&mut self, start: Start<Task>) {
        self.note(&format!("begins resume={} {}", start.resume, start.task_id));
        let node = self.machine().node;
        let begun = self.world.invariants.steps_once.borrow_mut().begun(node, &start.task_id);
        self.world.check(begun);
        let (stop, ending) = (Rc::new(Watch::new(false)), Rc::new(Watch::new(None)));
        let running = Running {
            task_id: start.task_id.clone(),
            stop: Rc::clone(&stop),
            ending: Rc::clone(&ending),
        };
        self.running = Some(running);
        let (world, index) = (Rc::clone(&self.world), self.index);
        self.world.exec.spawn(&self.machine().process(), async move {
            let done = world.perform(index, &start.task, start.resume, &stop).await;
            let (task_end, is_final) = match done {
                Ok(()) => (
                    TaskEnd::Final(protocol::plain_result(
                        &start.task,
                        plain_machine(&index.to_string()),
                    )),
                    true,
                ),
                Err(Cancelled) => (TaskEnd::Cancelled(protocol::failed("CANCELLED", "")), false),
            };
            world.note(&format!("machine {index}: ended {} final={is_final}", start.task_id));
            world.invariants.steps_once.borrow_mut().ended(node, &start.task_id, is_final);
            ending.set(Some(task_end));
        });
    }
}

/// Resolves when the running task ends. Stays pending if no task runs.
async fn ending_of(running: Option<&Running>) -> TaskEnd<Update> {
    match running {
        Some(running) => running.ending.until(Clone::clone).await,
        None => std::future::pending().await,
    }
}

impl World {
    async fn perform(
        &self,
        index: usize,
        task: &Task,
        resume: bool,
        stop: &Watch<bool>,
    ) -> Result<(), Cancelled> {
        match task {
            Task::WriteImage(write) if !write.check_only => {
                let Some(Source::Pack(pack)) = &write.source else {
                    panic!("{write:?} has no pack")
                };
                let image = Image::of_size(pack.raw_size_bytes);
                self.wipe(index, image).await;
                let outcome = self.write_image(index, image, resume, stop).await;
                if outcome.is_err() {
                    self.wipe(index, image).await;
                }
                outcome
            }
            Task::EraseDevices(_) | Task::EraseDevicesMetadata(_) => self.erase(index).await,
            Task::Sync(_) => {
                self.flush(index).await;
                Ok(())
            }
            Task::Plugin(_) => self.plugin_step(stop).await,
            _ => {
                self.exec.pause(1..=60).await;
                Ok(())
            }
        }
    }

    /// A plug-in step takes time and can be cancelled. Its effect on the disk is not modelled.
    async fn plugin_step(&self, stop: &Watch<bool>) -> Result<(), Cancelled> {
        self.exec.pause(20..=4_000).await;
        if *stop.get() { Err(Cancelled) } else { Ok(()) }
    }

    /// Removes old partition tables, in the agent's order.
    async fn wipe(&self, index: usize, image: Image) {
        for chunk in [0, image.chunks - 1, DISK_CHUNKS - 1] {
            self.put(index, chunk, Content::Zero).await;
            self.flush(index).await;
        }
        self.machines[index].disk.borrow_mut().is_being_erased = false;
    }

    /// Writes an image in the real agent's order: the chunks with partition tables come last, each
    /// after all earlier writes are durable.
    async fn write_image(
        &self,
        index: usize,
        image: Image,
        resume: bool,
        stop: &Watch<bool>,
    ) -> Result<(), Cancelled> {
        let found = self.machines[index].disk.borrow().content();
        let right = |chunk| Content::Image { image, chunk };
        let mut body: Vec<_> = (1..image.chunks - 1)
            .filter(|chunk| !(resume && found[*chunk] == right(*chunk)))
            .collect();
        self.exec.shuffle(&mut body);
        let last = [image.chunks - 1, 0];
        if self.is_sabotaged(Sabotage::TableFirst) {
            body.splice(0..0, last.into_iter().rev());
        }
        for chunk in body {
            self.exec.pause(20..=400).await;
            if *stop.get() {
                return Err(Cancelled);
            }
            self.put(index, chunk, right(chunk)).await;
        }
        self.flush(index).await;
        for chunk in last {
            self.put(index, chunk, right(chunk)).await;
            self.flush(index).await;
        }
        Ok(())
    }

    /// Erases the partitions' metadata before the table, so that a retry after an interruption can
    /// still find the partitions.
    async fn erase(&self, index: usize) -> Result<(), Cancelled> {
        self.machines[index].disk.borrow_mut().is_being_erased = true;
        for chunk in [1, DISK_CHUNKS - 1, 0] {
            self.put(index, chunk, Content::Zero).await;
            self.flush(index).await;
        }
        self.machines[index].disk.borrow_mut().is_being_erased = false;
        Ok(())
    }

    async fn put(&self, index: usize, chunk: usize, content: Content) {
        self.exec.pause(1..=60).await;
        self.machines[index].disk.borrow_mut().write(chunk, content);
        self.check_disk(index);
    }

    async fn flush(&self, index: usize) {
        self.exec.pause(1..=60).await;
        self.machines[index].disk.borrow_mut().flush();
    }
}
