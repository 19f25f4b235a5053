//! The state of one run.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Instant;

use bessemer_domain::model::ids::CommandId;
use bessemer_domain::{Command, CommandBody, Timestamp};

use crate::conductor::ConductorHost;
use crate::executor::{Executor, Process};
use crate::image_cache::ImageCache;
use crate::invariants::{Invariants, Violation};
use crate::jetstream::JetStream;
use crate::machine::Machine;
use crate::member::Member;
use crate::network::{Host, Network};
use crate::raft::Raft;
use crate::sabotage::Sabotage;
use crate::trace::Trace;
use crate::user::Clients;

/// The size of the cluster.
pub(crate) const MEMBERS: usize = 3;
pub(crate) const CONDUCTORS: usize = 3;
pub(crate) const NODES: usize = 4;

/// The cluster, its environment and the invariants.
pub(crate) struct World {
    pub(crate) exec: Rc<Executor>,
    /// A process that is never killed. It runs messages in flight, which outlive their senders.
    pub(crate) background: Process,
    pub(crate) network: Network,
    pub(crate) raft: Raft,
    pub(crate) members: Vec<Member>,
    pub(crate) conductors: Vec<ConductorHost>,
    pub(crate) machines: Vec<Machine>,
    pub(crate) image_cache: ImageCache,
    pub(crate) jetstream: JetStream,
    pub(crate) clients: Clients,
    pub(crate) invariants: Invariants,
    pub(crate) trace: Trace,
    /// Whether faults are still being injected.
    pub(crate) faults: Cell<bool>,
    sabotage: Option<Sabotage>,
    violation: RefCell<Option<Violation>>,
}

impl World {
    pub(crate) fn new(seed: u64, sabotage: Option<Sabotage>) -> Rc<Self> {
        let exec = Rc::new(Executor::new(seed));
        Rc::new(Self {
            background: exec.process(),
            network: Network::default(),
            raft: Raft::default(),
            members: (0..MEMBERS).map(|_| Member::new(&exec)).collect(),
            conductors: (0..CONDUCTORS).map(|index| ConductorHost::new(&exec, index)).collect(),
            machines: (0..NODES).map(|index| Machine::new(&exec, index)).collect(),
            image_cache: ImageCache::default(),
            jetstream: JetStream::default(),
            clients: Clients::default(),
            invariants: Invariants::default(),
            trace: Trace::default(),
            faults: Cell::new(true),
            sabotage,
            violation: RefCell::default(),
            exec,
        })
    }

    /// The virtual time as an `Instant`, for leases. Only differences are meaningful.
    pub(crate) fn instant(&self) -> Instant {
        tokio::time::Instant::now().into_std()
    }

    pub(crate) fn note(&self, line: &str) {
        self.trace.note(self.exec.now(), line);
    }

    /// Records a broken invariant. The first one ends the run.
    pub(crate) fn check(&self, verdict: Result<(), Violation>) {
        if let Err(violation) = verdict {
            self.note(&format!("VIOLATION of {}: {}", violation.invariant, violation.what));
            self.violation.borrow_mut().get_or_insert(violation);
        }
    }

    pub(crate) fn violation(&self) -> Option<Violation> {
        self.violation.borrow().clone()
    }

    pub(crate) fn is_sabotaged(&self, by: Sabotage) -> bool {
        self.sabotage == Some(by)
    }

    /// A host's current or most recent process.
    pub(crate) fn process_of(&self, host: Host) -> Process {
        match host {
            Host::User => self.background.clone(),
            Host::Member(index) => self.members[index].process(),
            Host::Conductor(index) => self.conductors[index].process(),
            Host::Machine(index) => self.machines[index].process(),
        }
    }

    pub(crate) fn command(&self, actor: &str, at: Timestamp, body: CommandBody) -> Command {
        let id = CommandId::new(self.exec.uuid());
        Command::new(id, actor, at, body)
    }
}
