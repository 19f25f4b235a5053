//! One sequence in progress: the core, the machines, and the observers of both.

use std::sync::Arc;
use std::time::Duration;

use bessemer_domain::model::ids::{ClusterId, CommandId, NodeId, RestorationId};
use bessemer_domain::node::Node;
use bessemer_domain::{
    Command, CommandBody, FeatureLevel, Invalid, Outcome, SealedEvent, State, Subject, Timestamp,
};
use fastrand::Rng;
use serde_json::json;
use uuid::Uuid;

use super::Sequence;
use super::coverage::Coverage;
use super::fleet::{MACHINES, Machine, SLOTS};
use super::generate::{self, Action};
use super::oracle::Oracle;
use crate::invariants::copies_agree::CopiesAgree;
use crate::invariants::{Verdict, Violation};
use crate::member::complete;
use crate::{Sabotage, transcript};

/// 2026-01-01.
const START: Timestamp = Timestamp::from_micros(1_767_225_600_000_000);
/// The projects that own and lease nodes.
pub(super) const PROJECTS: [&str; 3] = ["red", "green", "blue"];

/// The sender of a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Operator,
    /// The project that owns the node.
    Owner,
    /// The project that leases the node.
    Lessee,
    /// A conductor, a member or an agent.
    Service,
}

impl Role {
    pub(super) const ALL: [Self; 4] = [Self::Operator, Self::Owner, Self::Lessee, Self::Service];
}

/// The nodes before a command. A copy of the whole state would slow the search down.
pub(super) struct Nodes(Vec<Arc<Node>>);

impl Nodes {
    fn of(state: &State) -> Self {
        Self(state.nodes_of(None, None).cloned().collect())
    }

    pub(super) fn node(&self, id: NodeId) -> Option<&Node> {
        self.0.iter().map(Arc::as_ref).find(|node| node.id == id)
    }
}

pub(super) struct Run {
    pub(super) sequence: Sequence,
    pub(super) state: State,
    pub(super) machines: Vec<Machine>,
    pub(super) oracle: Oracle,
    pub(super) coverage: Coverage,
    /// The random numbers of the current action.
    pub(super) rng: Rng,
    /// The node slot that the current action is about.
    pub(super) slot: usize,
    pub(super) now: Timestamp,
    history: Vec<SealedEvent>,
    copies: Option<CopiesAgree>,
    last_command: Option<Command>,
    /// Readable lines, if they are wanted.
    pub(super) trace: Option<Vec<String>>,
    /// Lines for a transcript, if they are wanted.
    pub(super) inputs: Option<Vec<String>>,
}

impl Run {
    pub(super) fn new(sequence: &Sequence) -> Self {
        Self {
            sequence: *sequence,
            state: State::default(),
            machines: (0..MACHINES).map(Machine::new).collect(),
            oracle: Oracle::new(sequence.judges_orders),
            coverage: Coverage::default(),
            rng: Rng::with_seed(sequence.seed),
            slot: 0,
            now: START,
            history: Vec::new(),
            copies: sequence.compares_copies.then(|| CopiesAgree::new(sequence.sabotage)),
            last_command: None,
            trace: None,
            inputs: None,
        }
    }

    /// Forms the cluster, and enrolls a node for each slot.
    pub(super) fn set_up(&mut self) {
        let cluster_id = ClusterId::new(self.uuid());
        self.report(CommandBody::InitialiseCluster {
            cluster_id,
            feature_level: FeatureLevel::CURRENT,
        });
        generate::set_up(self);
        self.trace.iter_mut().for_each(Vec::clear);
    }

    pub(super) fn perform(&mut self, action: &Action) {
        self.rng = Rng::with_seed(action.seed);
        self.slot = self.rng.usize(..SLOTS);
        self.now = self.now + Duration::from_secs(self.rng.u64(1..60));
        (action.generator)(self);
    }

    /// Sends an operator's command. Returns whether it was accepted.
    pub(super) fn request(&mut self, body: CommandBody) -> bool {
        self.send(Role::Operator, body)
    }

    /// Sends a service's command. Returns whether it was accepted.
    pub(super) fn report(&mut self, body: CommandBody) -> bool {
        self.send(Role::Service, body)
    }

    pub(super) fn command(&mut self, role: Role, body: CommandBody) -> Result<Command, Invalid> {
        // The senders' clocks differ.
        let at = self.now - Duration::from_millis(self.rng.u64(..2000));
        let owner =
            if let CommandBody::CreateAllocation { spec, .. } = &body { &*spec.owner } else { "" };
        let project = (!owner.is_empty() && self.chance(30)).then(|| owner.to_owned());
        let body = complete(&self.state, None, body)?;
        Ok(Command {
            project,
            ..Command::new(CommandId::new(self.uuid()), format!("{role:?}"), at, body)
        })
    }

    pub(super) fn send(&mut self, role: Role, body: CommandBody) -> bool {
        self.outcome(role, body).is_ok()
    }

    pub(super) fn outcome(&mut self, role: Role, body: CommandBody) -> Outcome {
        let command = self.command(role, body.clone())?;
        self.record_input(|| json!(command).to_string());
        let before = Nodes::of(&self.state);
        let (outcome, events) = self.state.apply(&command);
        self.note(|| {
            let line = match &command.body {
                body if role == Role::Service => format!("  {}", body.name()),
                body => format!("{role:?}: {}", json!(body)),
            };
            let names: Vec<_> = events.iter().map(|it| it.record.event.name()).collect();
            match &outcome {
                Ok(_) => format!("{line} -> {}", names.join(" ")),
                Err(rejection) => format!("{line} -> rejected: {rejection}"),
            }
        });
        self.coverage.record(role, &command.body, outcome.is_ok(), &before, &events);
        if let Err(violation) = self.oracle.allocations.applied(&command, &events) {
            self.oracle.fail(violation);
        }
        if outcome.is_ok() {
            self.oracle.accepted(&body, &events, &before, &self.state, &self.machines);
        } else if let Err(violation) = super::oracle::fitness::check_refused(&command, &self.state)
        {
            self.oracle.fail(violation);
        }
        self.record_events(events);
        self.last_command = Some(command);
        outcome
    }

    fn record_events(&mut self, events: Vec<SealedEvent>) {
        if let Some(Err(violation)) =
            self.copies.as_mut().map(|it| it.applied(&self.state, &events))
        {
            self.oracle.fail(violation);
        }
        self.history.extend(events);
    }

    /// Sends the last command again, as a client does after a timeout.
    pub(super) fn retry(&mut self) {
        let Some(mut command) = self.last_command.take() else { return };
        command.first_sent_at = Some(command.at);
        command.fingerprint = u64::from(self.chance(10));
        self.record_input(|| json!(command).to_string());
        let (_, events) = self.state.apply(&command);
        if !events.is_empty() {
            let message = format!("a retry of {} has events", command.body.name());
            self.oracle.fail(Violation::new("outcomes_once", message));
        }
    }

    /// Restarts the member from a snapshot.
    pub(super) fn restart(&mut self) {
        self.record_input(|| transcript::RESTART.to_owned());
        let snapshot = transcript::encode(&self.state);
        self.state = State::decode(&snapshot).expect("a member reads its own snapshot");
        if transcript::encode(&self.state) != snapshot {
            let message = "a snapshot has changed by being read and written";
            self.oracle.fail(Violation::new("members_agree", message));
        }
    }

    /// Restores the cluster from a backup that was just taken.
    pub(super) fn restore(&mut self) {
        let id = RestorationId::new(self.uuid());
        let at = self.now;
        self.record_input(|| format!("{}{}", transcript::RESTORE, json!([id, at])));
        self.note(|| "the cluster is restored".to_owned());
        let event = self.state.restore(id, self.state.tip().revision, at, transcript::RESTORER);
        self.oracle.systems.restored(&self.state);
        self.record_events(vec![event]);
    }

    /// Checks that the events alone lead to the same state.
    pub(super) fn check_replay(&self) -> Verdict {
        let mut replayed = State::default();
        self.history.iter().for_each(|event| replayed.evolve(event));
        let stored = |state: &State| {
            let mut json = json!(state);
            // Rejected commands change these, and have no events.
            for field in ["outcomes", "outcomes_forgotten_upto", "now"] {
                json[field].take();
            }
            json
        };
        if stored(&replayed) == stored(&self.state) {
            return Ok(());
        }
        Err(Violation::new("history_is_whole", "the events lead to another state"))
    }

    /// The id of the slot's node, or of its next one: a deleted node's id is never reused.
    pub(super) fn node_id(&self) -> NodeId {
        let ids = (0..).map(|count| NodeId::new(Uuid::from_u64_pair(self.slot as u64, count)));
        let mut usable = ids.filter(|id| {
            self.state.node(*id).is_some() || self.state.version_of(&Subject::Node(*id)) == 0
        });
        usable.next().expect("the range has no end")
    }

    pub(super) fn node(&self) -> Option<Arc<Node>> {
        let id = self.node_id();
        self.state.shared_node(id).cloned()
    }

    pub(super) fn note(&mut self, line: impl FnOnce() -> String) {
        if let Some(trace) = &mut self.trace {
            trace.push(line());
        }
    }

    fn record_input(&mut self, line: impl FnOnce() -> String) {
        if let Some(inputs) = &mut self.inputs {
            inputs.push(line());
        }
    }

    pub(super) fn is_sabotaged(&self, sabotage: Sabotage) -> bool {
        self.sequence.sabotage == Some(sabotage)
    }

    pub(super) fn uuid(&mut self) -> Uuid {
        Uuid::from_u128(self.rng.u128(..))
    }

    pub(super) fn chance(&mut self, percent: u32) -> bool {
        self.rng.u32(..100) < percent
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.rng.usize(..items.len())].clone()
    }

    /// One of the ids, or an unknown one if there is none.
    pub(super) fn pick_id<T: Clone + From<Uuid>>(&mut self, ids: Vec<T>) -> T {
        if ids.is_empty() { self.uuid().into() } else { self.pick(&ids) }
    }

    /// No version, the current one, or rarely a stale one.
    pub(super) fn expected_version(&mut self, subject: &Subject) -> Option<u64> {
        let version = self.state.version_of(subject);
        match self.rng.u32(..40) {
            0 => Some(version + 1),
            1..8 => Some(version),
            _ => None,
        }
    }
}
