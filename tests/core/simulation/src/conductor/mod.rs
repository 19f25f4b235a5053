//! A conductor's process. Its steps are the real ones, and its connections to the cluster are models.

mod follow;
mod health;
mod lease;
mod publish;
mod surroundings;
mod work;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bessemer_conductor::AgentLimits;
use bessemer_conductor::embedded::Embedded;
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId};
use bessemer_domain::plan::queries::Touched;
use bessemer_domain::process::lease::OwnLease;
use bessemer_domain::process::outbox::Notice;
use bessemer_domain::{Accepted, Command, CommandBody, Outcome, RequestError, State, Timestamp};
use futures::FutureExt;
use futures::channel::oneshot;
use send_wrapper::SendWrapper;
use tokio::sync::watch;

use crate::clock::WallClock;
use crate::executor::{Executor, Process};
use crate::machine::Machine;
use crate::member::encode;
use crate::network::Host;
use crate::raft::Entry;
use crate::sabotage::Sabotage;
use crate::sync::Queue;
use crate::world::{MEMBERS, World};

/// Pause before the next member is tried.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The timeout of a proposal.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);

/// The agent timeouts are shorter than the defaults, because simulated machines boot quickly.
const LIMITS: AgentLimits = AgentLimits { boot_seconds: Some(60), silence_seconds: 20 };

/// The part of a conductor that survives restarts.
#[derive(Debug)]
pub(crate) struct ConductorHost {
    pub(crate) id: ConductorId,
    process: RefCell<Process>,
    pub(crate) clock: WallClock,
    /// The running incarnation.
    current: RefCell<Option<Rc<Conductor>>>,
}

impl ConductorHost {
    pub(crate) fn new(exec: &Executor, index: usize) -> Self {
        Self {
            id: ConductorId::try_new(&format!("c{index}")).expect("it is a name"),
            process: RefCell::new(exec.process()),
            clock: WallClock::default(),
            current: RefCell::default(),
        }
    }

    pub(crate) fn process(&self) -> Process {
        self.process.borrow().clone()
    }

    pub(crate) fn current(&self) -> Option<Rc<Conductor>> {
        self.current.borrow().clone().filter(|_| self.process().is_alive())
    }
}

/// One incarnation of a conductor.
pub(crate) struct Conductor {
    world: Rc<World>,
    index: usize,
    id: ConductorId,
    incarnation: Incarnation,
    process: Process,
    replica: watch::Sender<State>,
    lease: watch::Sender<OwnLease>,
    changes: Queue<work::Change>,
    notices: Queue<Notice>,
    commands: Queue<(Command, oneshot::Sender<Outcome>)>,
    real: Embedded,
    /// The member in use.
    member: Cell<usize>,
}

impl std::fmt::Debug for Conductor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Conductor").field("id", &self.id).finish_non_exhaustive()
    }
}

impl World {
    pub(crate) fn crash_conductor(&self, index: usize) {
        self.note(&format!("conductor c{index} crashes"));
        self.exec.kill(&self.conductors[index].process());
        *self.conductors[index].current.borrow_mut() = None;
    }

    pub(crate) fn start_conductor(self: &Rc<Self>, index: usize) {
        let host = &self.conductors[index];
        let process = self.exec.process();
        *host.process.borrow_mut() = process.clone();
        self.note(&format!("conductor c{index} starts"));
        let incarnation = Incarnation::new(self.exec.uuid());
        let (replica, lease) = (watch::Sender::default(), watch::Sender::default());
        let conductor = Rc::new_cyclic(|own| Conductor {
            real: Embedded::new(
                surroundings::Link(SendWrapper::new(own.clone())),
                (host.id.clone(), incarnation),
                replica.subscribe(),
                lease.subscribe(),
                LIMITS,
                None,
            ),
            world: Rc::clone(self),
            index,
            id: host.id.clone(),
            incarnation,
            process: process.clone(),
            replica,
            lease,
            changes: Queue::default(),
            notices: Queue::default(),
            commands: Queue::default(),
            member: Cell::new(self.exec.below(MEMBERS)),
        });
        *host.current.borrow_mut() = Some(Rc::clone(&conductor));
        self.exec.spawn(&process, Rc::clone(&conductor).send_commands());
        self.exec.spawn(&process, Rc::clone(&conductor).follow());
        self.exec.spawn(&process, Rc::clone(&conductor).keep_lease());
        self.exec.spawn(&process, Rc::clone(&conductor).work());
        self.exec.spawn(&process, Rc::clone(&conductor).check_health());
        self.exec.spawn(&process, conductor.publish());
    }
}

impl Conductor {
    const fn host(&self) -> Host {
        Host::Conductor(self.index)
    }

    fn now(&self) -> Timestamp {
        self.world.conductors[self.index].clock.read(self.world.exec.now())
    }

    fn note(&self, line: &str) {
        self.world.note(&format!("{}: {line}", self.id));
    }

    fn machine(&self, node: NodeId) -> &Machine {
        self.world.machine_of(node)
    }

    fn switch_member(&self) {
        self.member.set((self.member.get() + 1) % MEMBERS);
    }

    /// Sends commands in order, and retries until a member responds. Commands that queue up during
    /// a request form the next batch. Retries reuse the command ids, so they are idempotent.
    async fn send_commands(self: Rc<Self>) {
        loop {
            let mut batch = vec![self.commands.pop().await];
            batch.extend(std::iter::from_fn(|| self.commands.try_pop()));
            let (commands, waiting): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
            let entry = encode(&commands);
            let outcomes = loop {
                if let Some(outcomes) = self.try_append(&entry).await {
                    break outcomes;
                }
                self.switch_member();
                self.world.exec.sleep(RETRY_PAUSE).await;
            };
            for ((command, waiting), outcome) in commands.iter().zip(waiting).zip(outcomes) {
                self.world.answered(command, &outcome);
                // The caller may have been cancelled.
                waiting.send(outcome).ok();
            }
        }
    }

    async fn try_append(&self, entry: &Entry) -> Option<Vec<Outcome>> {
        let (world, entry, member) = (Rc::clone(&self.world), Rc::clone(entry), self.member.get());
        let serve = move || Rc::clone(&world).propose_at(member, Rc::clone(&entry)).boxed_local();
        self.world.call(self.host(), Host::Member(member), RESPONSE_TIMEOUT, serve).await.flatten()
    }

    async fn send(&self, body: CommandBody) -> Result<Accepted, RequestError> {
        let command = self.world.command(&format!("conductor/{}", self.id), self.now(), body);
        let (answer, answered) = oneshot::channel();
        self.commands.push((command, answer));
        match answered.await {
            Ok(outcome) => outcome,
            Err(_) => std::future::pending().await,
        }
    }

    /// Sends a command and waits until its effects show in the replica.
    async fn propose(self: &Rc<Self>, body: CommandBody) -> Result<(), RequestError> {
        let accepted = self.send(body).await?;
        self.replica
            .subscribe()
            .wait_for(|state| state.tip().revision >= accepted.revision)
            .await
            .ok();
        Ok(())
    }

    fn notify(&self, changes: Vec<Touched>, notice: Notice) {
        let is_missed =
            self.world.is_sabotaged(Sabotage::ConductorMissesChanges) && self.world.exec.chance(30);
        if !is_missed {
            self.changes.push(work::Change::Touched(changes));
        }
        self.notices.push(notice);
    }
}
