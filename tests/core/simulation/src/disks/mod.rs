//! A breadth-first search of the rules for disks.
//!
//! A machine has three bays, and a controller for two volumes. The search tries every sequence of
//! orders, of any length, with a bounded number of changes to the hardware between them. Each order
//! meets every kernel order, and is interrupted after each effect.
//!
//! `orders` calls the core's functions as a conductor does. `oracle` judges the results by the
//! machine alone, and calls none of them.

mod expected;
mod machine;
mod oracle;
mod orders;
mod report;
mod world;

use std::collections::{HashSet, VecDeque};
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};

use self::machine::{Change, Machine};

pub use self::expected::{Counts, Expected};
pub use self::oracle::Law;
pub use self::orders::Rule;
use self::orders::{Conductor, Order, Record};
pub use self::world::{WORLDS, World};

#[derive(Debug, Clone, Hash)]
struct State {
    machine: Machine,
    record: Record,
}

#[derive(Debug, Clone, Copy)]
enum Move {
    Change(Change),
    /// With the point at which it has ended.
    Order(Order, &'static str),
}

/// The shortest sequence that breaks a rule of the oracle.
#[derive(Debug)]
pub struct Counterexample {
    /// The oracle's finding.
    pub violation: Law,
    world: &'static str,
    moves: Vec<Move>,
    machine: String,
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "world `{}`: {}", self.world, self.violation)?;
        for step in &self.moves {
            match step {
                Move::Change(change) => writeln!(f, "  {change:?}")?,
                Move::Order(order, end) => writeln!(f, "  {order:?}: {end}")?,
            }
        }
        write!(f, "before the last order: {}", self.machine)
    }
}

/// Returns the number of states, and of each expected failure. The rule `without` is left out, to show that the search needs it.
///
/// # Errors
/// The first violation.
pub fn search(
    world: &World,
    changes: u8,
    without: Option<Rule>,
) -> Result<(usize, Counts), Counterexample> {
    let conductor = Conductor { world, without, expected: Default::default() };
    let start = State { machine: Machine::new(world, changes), record: Record::new(world) };
    let mut visited = HashSet::from([fingerprint(&start)]);
    // For each state but the first, its predecessor and the move from there.
    let mut origins: Vec<(Option<usize>, Move)> = Vec::new();
    let mut queue = VecDeque::from([(None, start)]);
    while let Some((origin, state)) = queue.pop_front() {
        let mut successors = Vec::new();
        for change in state.machine.changes(world) {
            let machine = state.machine.after(change);
            successors
                .push((Move::Change(change), State { machine, record: state.record.clone() }));
        }
        for order in Order::possible(world, &state.machine) {
            let ends = conductor.run(order, &state).map_err(|violation| {
                let earlier = std::iter::successors(origin, |it: &usize| origins[*it].0);
                let mut moves: Vec<_> = earlier.map(|it| origins[it].1).collect();
                moves.reverse();
                moves.push(Move::Order(order, "the violation"));
                let machine = format!("{:?}", state.machine);
                Counterexample { violation, world: world.name, moves, machine }
            })?;
            successors.extend(ends.into_iter().map(|(end, it)| (Move::Order(order, end), it)));
        }
        for (step, next) in successors {
            if visited.insert(fingerprint(&next)) {
                queue.push_back((Some(origins.len()), next));
                origins.push((origin, step));
            }
        }
    }
    Ok((visited.len(), conductor.expected.take()))
}

/// Among a million states, two collide with a probability of 3 in 100 million.
fn fingerprint(state: &State) -> u64 {
    let mut hasher = DefaultHasher::new();
    state.hash(&mut hasher);
    hasher.finish()
}
