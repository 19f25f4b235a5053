//! A model of the replicated log. Entries are totally ordered, and acknowledged ones are never
//! lost. Leaders change, and a proposal that times out may still commit.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use crate::network::Host;
use crate::sync::Watch;
use crate::world::{MEMBERS, World};

/// The timeout of a proposal or a linearizable read.
const PROPOSAL_LIMIT: Duration = Duration::from_secs(5);

/// Pause before a proposal that found no leader is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// An encoded batch of commands.
pub(crate) type Entry = Rc<[u8]>;

/// The log and its leader.
#[derive(Debug, Default)]
pub(crate) struct Raft {
    pub(crate) committed: Watch<Vec<Entry>>,
    leader: Watch<Option<usize>>,
    /// Proposals that a leader has accepted but not yet replicated to a quorum.
    uncommitted: RefCell<BTreeMap<u64, Entry>>,
    /// The log position of each committed proposal, by proposal number.
    positions: Watch<BTreeMap<u64, usize>>,
    proposals: Cell<u64>,
}

impl Raft {
    pub(crate) fn leader(&self) -> Option<usize> {
        *self.leader.get()
    }

    /// Whether an uncommitted proposal has a command with this name.
    pub(crate) fn has_uncommitted(&self, command: &str) -> bool {
        self.uncommitted.borrow().values().any(|it| String::from_utf8_lossy(it).contains(command))
    }

    fn commit(&self, number: u64) {
        let Some(entry) = self.uncommitted.borrow_mut().remove(&number) else { return };
        let position = self.committed.update(|log| {
            log.push(entry);
            log.len()
        });
        self.positions.update(|positions| positions.insert(number, position));
    }
}

impl World {
    /// Whether a member reaches a majority, itself included.
    pub(crate) fn reaches_majority(&self, member: usize) -> bool {
        let is_reachable = |other: &usize| {
            self.members[*other].process().is_alive()
                && !self.network.is_cut(Host::Member(member), Host::Member(*other))
        };
        self.members[member].process().is_alive()
            && (0..MEMBERS).filter(is_reachable).count() * 2 > MEMBERS
    }

    /// Elects a leader whenever no leader reaches a quorum.
    pub(crate) async fn elections(self: Rc<Self>) {
        loop {
            let leader = self.raft.leader();
            if !leader.is_some_and(|leader| self.reaches_majority(leader)) {
                self.depose();
                self.exec.pause(300..=1_200).await;
                let able: Vec<_> = (0..MEMBERS).filter(|it| self.reaches_majority(*it)).collect();
                if !able.is_empty() {
                    let elected = able[self.exec.below(able.len())];
                    self.note(&format!("raft: member {elected} leads"));
                    self.raft.leader.set(Some(elected));
                }
            }
            self.exec.pause(50..=150).await;
        }
    }

    /// Ends the leader's term. Each uncommitted proposal is randomly committed or dropped.
    pub(crate) fn depose(&self) {
        if self.raft.leader().is_some() {
            self.note("raft: no leader");
            self.raft.leader.set(None);
        }
        let uncommitted: Vec<_> = self.raft.uncommitted.borrow().keys().copied().collect();
        for number in uncommitted {
            if self.exec.chance(50) {
                self.raft.commit(number);
            } else {
                self.raft.uncommitted.borrow_mut().remove(&number);
            }
        }
    }

    /// Appends an entry through `member`. Returns its position, or `None` on a timeout.
    pub(crate) async fn append(self: &Rc<Self>, member: usize, entry: Entry) -> Option<usize> {
        let this = Rc::clone(self);
        let appending = async move {
            let leader = this.reachable_leader(member).await;
            this.raft.proposals.set(this.raft.proposals.get() + 1);
            let number = this.raft.proposals.get();
            this.raft.uncommitted.borrow_mut().insert(number, entry);
            let (raft, leads) = (Rc::clone(&this), this.process_of(Host::Member(leader)));
            this.exec.spawn(&leads, async move {
                raft.exec.pause(1..=8).await;
                if raft.raft.leader() == Some(leader) && raft.reaches_majority(leader) {
                    raft.raft.commit(number);
                }
            });
            this.raft.positions.until(|positions| positions.get(&number).copied()).await
        };
        self.exec.timeout(PROPOSAL_LIMIT, appending).await
    }

    /// The log length that a leader confirms. A linearizable read waits until that much is applied.
    pub(crate) async fn read_index(self: &Rc<Self>, member: usize) -> Option<usize> {
        let this = Rc::clone(self);
        let confirming = async move {
            this.reachable_leader(member).await;
            this.raft.committed.get().len()
        };
        self.exec.timeout(PROPOSAL_LIMIT, confirming).await
    }

    async fn reachable_leader(&self, member: usize) -> usize {
        loop {
            if let Some(leader) = self.raft.leader() {
                if leader != member {
                    self.exec.sleep(self.latency()).await;
                }
                let cut = self.network.is_cut(Host::Member(member), Host::Member(leader));
                if self.raft.leader() == Some(leader) && !cut && self.reaches_majority(leader) {
                    return leader;
                }
            }
            self.exec.sleep(RETRY_PAUSE).await;
        }
    }
}
