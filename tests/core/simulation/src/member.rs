//! A model of an API member. It applies the log with `State::apply`, serves requests, expires
//! conductors' leases, and recovers from a crash with its snapshot and the log.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::model::ids::{ClusterId, ConductorId, Incarnation, NodeId};
use bessemer_domain::order::Action;
use bessemer_domain::process::lease::{CHECKS_PER_LEASE, Leases};
use bessemer_domain::{
    Command, CommandBody, FeatureLevel, Invalid, Outcome, RequestError, SealedEvent, State,
};

use crate::clock::WallClock;
use crate::executor::{Executor, Process};
use crate::network::Host;
use crate::raft::Entry;
use crate::sabotage::Sabotage;
use crate::sync::Watch;
use crate::world::World;

/// A conductor expires after this long without a heartbeat.
pub(crate) const LEASE: Duration = Duration::from_secs(3);

/// Entries between two snapshots.
const SNAPSHOT_EVERY: usize = 150;

/// A member, across restarts.
#[derive(Debug)]
pub(crate) struct Member {
    process: RefCell<Process>,
    pub(crate) clock: WallClock,
    /// The number of entries that it has applied.
    pub(crate) applied: Watch<usize>,
    pub(crate) state: RefCell<State>,
    pub(crate) history: RefCell<Vec<Rc<SealedEvent>>>,
    /// By entry, in the order of its commands.
    outcomes: RefCell<BTreeMap<usize, Vec<Outcome>>>,
    leases: RefCell<Leases>,
    /// The durable snapshot: the number of entries that it covers, and the encoded state.
    snapshot: RefCell<(usize, Vec<u8>)>,
    /// It applies nothing while its disk hangs.
    pub(crate) is_stalled: Cell<bool>,
    /// The entries that are left of its log, if it has lost acknowledged ones.
    pub(crate) log_ends_at: Cell<Option<usize>>,
}

impl Member {
    pub(crate) fn new(exec: &Executor) -> Self {
        let empty = serde_json::to_vec(&State::default()).expect("a state is plain data");
        Self {
            process: RefCell::new(exec.process()),
            clock: WallClock::default(),
            applied: Watch::default(),
            state: RefCell::new(State::default()),
            history: RefCell::default(),
            outcomes: RefCell::default(),
            leases: RefCell::default(),
            snapshot: RefCell::new((0, empty)),
            is_stalled: Cell::default(),
            log_ends_at: Cell::default(),
        }
    }

    pub(crate) fn process(&self) -> Process {
        self.process.borrow().clone()
    }
}

impl World {
    /// Kills a member's process, which loses its volatile state.
    pub(crate) fn crash_member(&self, index: usize) {
        self.note(&format!("member {index} crashes"));
        self.exec.kill(&self.members[index].process());
    }

    /// Empties a member's directory, so that it can join again and catch up.
    pub(crate) fn empty_member(&self, index: usize) {
        self.note(&format!("member {index} is replaced"));
        let member = &self.members[index];
        let empty = serde_json::to_vec(&State::default()).expect("a state is plain data");
        *member.snapshot.borrow_mut() = (0, empty);
        member.log_ends_at.set(None);
    }

    /// Starts a member from its snapshot and log.
    pub(crate) fn start_member(self: &Rc<Self>, index: usize) {
        let member = &self.members[index];
        if let Some(kept) = member.log_ends_at.get() {
            if !self.is_sabotaged(Sabotage::MemberVotesWithShortLog) {
                return self.note(&format!("member {index} refuses to start: its log was longer"));
            }
            // It helps to elect a leader that lacks the lost entries, which are then overwritten.
            self.empty_member(index);
            self.raft.committed.update(|log| {
                let (kept, lost) = log.split_at_mut(kept.max(1));
                lost.fill(Rc::clone(&kept[kept.len() - 1]));
            });
        }
        *member.process.borrow_mut() = self.exec.process();
        let (applied, stored) = &*member.snapshot.borrow();
        let mut state: State =
            serde_json::from_slice(stored).expect("a state that was written can be read");
        if self.is_sabotaged(Sabotage::SnapshotWithoutOutcomes) {
            state = without_outcomes(&state);
        }
        self.note(&format!("member {index} starts at entry {applied}"));
        let known = usize::try_from(state.tip().revision.0).unwrap_or(usize::MAX);
        member.history.borrow_mut().truncate(known);
        if self.is_sabotaged(Sabotage::MemberLosesEvent) {
            member.history.borrow_mut().pop();
        }
        let whole = self.invariants.history_is_whole.check(index, &member.history.borrow(), &state);
        self.check(whole);
        *member.state.borrow_mut() = state;
        *member.leases.borrow_mut() = Leases::default();
        member.outcomes.borrow_mut().clear();
        member.applied.set(*applied);
        let process = member.process();
        self.exec.spawn(&process, Rc::clone(self).apply_log(index));
        self.exec.spawn(&process, Rc::clone(self).expire_conductors(index));
    }

    /// Applies committed entries, with random delays.
    async fn apply_log(self: Rc<Self>, index: usize) {
        let member = &self.members[index];
        loop {
            let next = *member.applied.get();
            self.raft.committed.until(|log| (log.len() > next).then_some(())).await;
            while member.is_stalled.get() || !self.follows_leader(index) {
                self.exec.pause(50..=100).await;
            }
            if self.network.is_unreliable.get() && self.exec.chance(20) {
                self.exec.pause(0..=50).await;
            }
            let entry = Rc::clone(&self.raft.committed.get()[next]);
            self.apply(index, next + 1, &entry);
        }
    }

    /// Whether a member receives commits from a leader.
    pub(crate) fn follows_leader(&self, member: usize) -> bool {
        let leader = self.raft.leader();
        leader.is_some_and(|it| {
            it == member || !self.network.is_cut(Host::Member(it), Host::Member(member))
        })
    }

    fn apply(&self, index: usize, position: usize, entry: &Entry) {
        let member = &self.members[index];
        let mut outcomes = Vec::new();
        for command in decode(entry) {
            let (outcome, events) = member.state.borrow_mut().apply(&command);
            member.history.borrow_mut().extend(events.iter().cloned().map(Rc::new));
            self.applied(index, (position, outcomes.len()), &command, &outcome, &events);
            outcomes.push(outcome);
        }
        member.outcomes.borrow_mut().insert(position, outcomes);
        member.applied.set(position);
        if position.is_multiple_of(SNAPSHOT_EVERY) {
            let stored = serde_json::to_vec(&*member.state.borrow()).expect("it is plain data");
            *member.snapshot.borrow_mut() = (position, stored);
        }
    }

    /// Proposes commands at a member, and waits until that member has applied them.
    pub(crate) async fn propose_at(
        self: Rc<Self>,
        member: usize,
        entry: Entry,
    ) -> Option<Vec<Outcome>> {
        let position = self.append(member, entry).await?;
        let member = &self.members[member];
        member.applied.until(|applied| (*applied >= position).then_some(())).await;
        member.outcomes.borrow().get(&position).cloned()
    }

    /// A linearizable read: the state includes every command acknowledged before the call.
    pub(crate) async fn latest_state(self: &Rc<Self>, member: usize) -> Option<State> {
        let position = self.read_index(member).await?;
        let member = &self.members[member];
        let reached = member.applied.until(|applied| (*applied >= position).then_some(()));
        self.exec.timeout(Duration::from_secs(5), reached).await?;
        Some(member.state.borrow().clone())
    }

    /// Handles a heartbeat. Only a leader that a quorum confirms grants a lease.
    pub(crate) async fn heartbeat_at(
        self: Rc<Self>,
        index: usize,
        conductor: ConductorId,
        incarnation: Incarnation,
    ) -> Option<Duration> {
        let member = &self.members[index];
        let state = member.state.borrow().clone();
        let now = self.instant();
        if !member.leases.borrow_mut().renew(&state, &conductor, incarnation, now) {
            return None;
        }
        let leads = || self.raft.leader() == Some(index);
        (leads() && self.read_index(index).await.is_some() && leads()).then_some(LEASE)
    }

    /// Expires overdue conductors while this member leads. It may learn late that it was deposed.
    async fn expire_conductors(self: Rc<Self>, index: usize) {
        let member = &self.members[index];
        loop {
            self.exec.sleep(LEASE / CHECKS_PER_LEASE).await;
            let leads = self.raft.leader() == Some(index);
            let state = member.state.borrow().clone();
            let overdue = member.leases.borrow_mut().expired(leads, &state, LEASE, self.instant());
            for (conductor, incarnation) in overdue {
                if self.latest_state(index).await.is_none() {
                    continue;
                }
                self.note(&format!("member {index} expires {conductor}"));
                let body = CommandBody::ExpireConductor { conductor, incarnation };
                Rc::clone(&self).propose_own(index, body).await;
            }
        }
    }

    /// Proposes a command with the member as its actor, without retrying.
    pub(crate) async fn propose_own(
        self: Rc<Self>,
        member: usize,
        body: CommandBody,
    ) -> Option<Outcome> {
        let at = self.members[member].clock.read(self.exec.now());
        let command = self.command(&format!("member/{member}"), at, body);
        self.propose_at(member, encode(&[command])).await?.pop()
    }

    /// Gives the cluster its identity, as the bootstrapping member does.
    pub(crate) async fn bootstrap(self: Rc<Self>) {
        let cluster_id = ClusterId::new(self.exec.uuid());
        let feature_level = FeatureLevel::CURRENT;
        while Rc::clone(&self)
            .propose_own(0, CommandBody::InitialiseCluster { cluster_id, feature_level })
            .await
            .is_none()
        {}
    }

    /// Binds an agent to its node unless it is already bound, and returns the node's conductor.
    pub(crate) async fn look_up_at(
        self: Rc<Self>,
        member: usize,
        node: NodeId,
        token: String,
    ) -> Option<Result<ConductorId, RequestError>> {
        let state = self.latest_state(member).await?;
        let found = state.node(node)?;
        let owner = state.owner(found)?.clone();
        let token = crate::equipment::agent::digest(&token);
        if found.agent.as_ref().is_some_and(|agent| agent.token_digest == token) {
            return Some(Ok(owner));
        }
        let body =
            CommandBody::BindAgent { node, token_digest: token.clone(), held_digest: Some(token) };
        let at = self.members[member].clock.read(self.exec.now());
        let rehearsed = self.command("agent", at, body.clone());
        if let Err(rejection) = state.check(&rehearsed) {
            return Some(Err(rejection));
        }
        Some(self.propose_own(member, body).await?.map(|_| owner))
    }
}

/// Encodes commands as a log entry.
pub(crate) fn encode(commands: &[Command]) -> Entry {
    serde_json::to_vec(commands).expect("commands are plain data").into()
}

fn decode(entry: &Entry) -> Vec<Command> {
    serde_json::from_slice(entry).expect("commands that were written can be read")
}

/// A copy of the state without the outcomes that deduplicate commands.
fn without_outcomes(state: &State) -> State {
    let mut stored = serde_json::to_value(state).expect("a state is plain data");
    stored["outcomes"] = serde_json::Value::Array(Vec::new());
    serde_json::from_value(stored).expect("outcomes may be empty")
}

/// The command as a member proposes it: a rebuild has all that it keeps.
pub(crate) fn complete(
    state: &State,
    project: Option<&str>,
    mut body: CommandBody,
) -> Result<CommandBody, Invalid> {
    if let CommandBody::Order(order) = &mut body
        && let (Some(node), Action::Rebuild(rebuild)) = (state.node(order.node), &mut order.action)
    {
        state.complete_rebuild(node, project, rebuild)?;
    }
    Ok(body)
}
