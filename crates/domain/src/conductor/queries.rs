//! A conductor's share of the state: the subjects that it needs, and the changes that keep a copy
//! of them current.
//!
//! A share is a [`State`] with subjects left out. See ADR 19.

use std::collections::HashMap;

use crate::machine::{State, Subject};
use crate::model::ids::{ConductorId, NodeId};
use crate::node::Node;
use crate::plan;

/// A conductor that follows its share.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Follower {
    /// The conductor's name.
    pub conductor: ConductorId,
    /// Whether it publishes events, and so needs the subjects that the ring gives it for that.
    pub publishes: bool,
}

/// The difference between a follower's shares of two states.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Delta {
    /// Subjects that have left the share.
    pub forgotten: Vec<Subject>,
    /// Indexes of the events whose subjects stay in the share or were created in it.
    pub events: Vec<usize>,
    /// Subjects that are sent whole: those that existed before and have entered the share, and
    /// nodes whose records were converted.
    pub gained: Vec<Subject>,
}

/// The conductors that need a subject for their work, apart from its publisher.
enum Workers<'a> {
    All,
    Named([Option<&'a ConductorId>; 2]),
}

/// Followers by name. Two processes may have the same name.
struct Followers<'a> {
    all: &'a [Follower],
    by_name: HashMap<&'a ConductorId, Vec<usize>>,
    any_publishes: bool,
}

impl<'a> Followers<'a> {
    fn new(all: &'a [Follower]) -> Self {
        let mut by_name: HashMap<_, Vec<_>> = HashMap::new();
        for (index, follower) in all.iter().enumerate() {
            by_name.entry(&follower.conductor).or_default().push(index);
        }
        Self { all, by_name, any_publishes: all.iter().any(|follower| follower.publishes) }
    }

    /// Sorted indexes of the followers whose share has the subject.
    fn of(&self, state: &State, subject: &Subject) -> Vec<usize> {
        let Workers::Named(workers) = workers(state, subject) else {
            return (0..self.all.len()).collect();
        };
        let named = |name: Option<&ConductorId>| {
            name.and_then(|name| self.by_name.get(name)).into_iter().flatten().copied()
        };
        let any_publishes = self.any_publishes || state.indexes.has_publishers;
        let publisher = any_publishes.then(|| state.publisher(subject)).flatten();
        let has_announced = publisher.is_some_and(|id| state.publish_target(id).is_some());
        let publishers =
            named(publisher).filter(|index| has_announced || self.all[*index].publishes);
        let mut indexes: Vec<_> = workers.into_iter().flat_map(named).chain(publishers).collect();
        indexes.sort_unstable();
        indexes.dedup();
        indexes
    }
}

/// Each follower's delta from `before` to `after`. `subjects` are those of the events in between,
/// in order.
///
/// The cost grows with the events, not with the followers or the fleet, unless [`moves_ring`].
#[must_use]
pub fn deltas(
    before: &State,
    after: &State,
    subjects: &[Subject],
    followers: &[Follower],
) -> Vec<Delta> {
    let mut deltas = vec![Delta::default(); followers.len()];
    let followers = Followers::new(followers);
    // Records the subject's moves, and returns the followers that get its events.
    let mut compare = |subject: &Subject| {
        let mut now = followers.of(after, subject);
        if before.version_of(subject) == 0 {
            return now;
        }
        let earlier = followers.of(before, subject);
        for index in earlier.iter().filter(|index| !now.contains(index)) {
            deltas[*index].forgotten.push(subject.clone());
        }
        for index in now.iter().filter(|index| !earlier.contains(index)) {
            deltas[*index].gained.push(subject.clone());
        }
        now.retain(|index| earlier.contains(index));
        now
    };
    let mut receivers: HashMap<Subject, Vec<usize>> = HashMap::new();
    for subject in subjects {
        for affected in std::iter::once(subject.clone()).chain(ports_of(after, subject)) {
            receivers.entry(affected).or_insert_with_key(&mut compare);
        }
    }
    if moves_ring(subjects) {
        for subject in after.subjects().filter(|subject| !receivers.contains_key(subject)) {
            compare(&subject);
        }
    }
    for (event, subject) in subjects.iter().enumerate() {
        receivers[subject].iter().for_each(|index| deltas[*index].events.push(event));
    }
    deltas
}

/// Whether events of these subjects can move any other subject to another share.
#[must_use]
pub fn moves_ring(subjects: &[Subject]) -> bool {
    subjects.iter().any(|subject| matches!(subject, Subject::Conductor(_)))
}

/// The conductor whose reports about a node would still be accepted, even if it is offline. A step
/// would report a failure if its node left the share.
fn busy_claimant<'a>(state: &State, node: &'a Node) -> Option<&'a ConductorId> {
    let claim = node.claim.as_ref().filter(|claim| !claim.released)?;
    plan::queries::has_work(state, node).then_some(&claim.conductor)
}

/// The follower's share of a state.
#[must_use]
pub fn share(state: &State, follower: &Follower) -> State {
    let followers = Followers::new(std::slice::from_ref(follower));
    state.part(state.subjects().filter(|subject| !followers.of(state, subject).is_empty()))
}

fn workers<'a>(state: &'a State, subject: &Subject) -> Workers<'a> {
    let of_node = |id: NodeId| {
        state.node(id).map_or([None; 2], |node| [state.owner(node), busy_claimant(state, node)])
    };
    match subject {
        Subject::Cluster | Subject::Conductor(_) | Subject::InspectionRule(_) => Workers::All,
        Subject::Rollout(id)
            if state.rollout(*id).is_some_and(|it| it.spec.health_check.is_some()) =>
        {
            Workers::All
        }
        Subject::Node(id) => Workers::Named(of_node(*id)),
        Subject::Port(id) => {
            Workers::Named(state.ports.get(*id).map_or([None; 2], |port| of_node(port.spec.node)))
        }
        Subject::Portgroup(_)
        | Subject::VolumeTarget(_)
        | Subject::VolumeConnector(_)
        | Subject::Chassis(_)
        | Subject::Allocation(_)
        | Subject::Template(_)
        | Subject::Rollout(_) => Workers::Named([None; 2]),
    }
}

/// The ports of a node, which move with it.
fn ports_of(state: &State, subject: &Subject) -> impl Iterator<Item = Subject> {
    let node = if let Subject::Node(id) = subject { Some(*id) } else { None };
    node.into_iter().flat_map(|node| state.ports.of(node)).map(|port| Subject::Port(port.id))
}
