//! A breadth-first search of the rules for tenures.
//!
//! One node passes among the site and three projects, as owner and as lessee. The search sends
//! every action to the real core, until no state is new. Each world adds one kind of value to the
//! systems, because the rules treat the kinds independently.
//!
//! Every written value contains a mark. `oracle` knows whose each mark is, and calls no rule of the
//! core. `laws` compares that with what the core shows and allows.

mod actions;
mod cluster;
mod conductor;
mod expected;
mod fingerprint;
mod laws;
mod oracle;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt;

use self::actions::Action;
use self::cluster::Cluster;

pub use self::cluster::Rule;
pub use self::expected::Expected;
use self::fingerprint::fingerprint;
pub use self::laws::Law;
pub use self::oracle::Kind;
use self::oracle::Oracle;

/// The rules to search.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rules {
    /// Today's.
    Current,
    /// Today's, with one left out, to show that the search needs it.
    Without(Rule),
}

/// The extent of a search.
#[derive(Debug, Clone, Copy)]
pub struct Search {
    /// The kind of value that is written besides systems.
    pub world: Kind,
    /// The rules.
    pub rules: Rules,
    /// The most values that the node and its disks hold at once.
    pub values: usize,
    /// The most changes of owner or lessee while it holds any. `None` for no limit.
    pub changes: Option<u8>,
    /// Whether the node stays the site's, so that only its lessee changes.
    pub fixed_owner: bool,
}

/// The result of a search.
#[derive(Debug, Default)]
pub struct Report {
    /// The number of distinct states.
    pub states: usize,
    /// The shortest sequence that breaks each law.
    pub violations: BTreeMap<Law, String>,
    /// The number of times that each expected failure has occurred.
    pub expected: BTreeMap<Expected, usize>,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} states", self.states)?;
        self.expected
            .iter()
            .try_for_each(|(name, count)| write!(f, "\n  expected failure {name}: {count}"))?;
        self.violations.iter().try_for_each(|(law, path)| write!(f, "\n  {law:?}: {path}"))
    }
}

#[derive(Clone)]
struct Situation {
    world: Kind,
    cluster: Cluster,
    oracle: Oracle,
    changes_left: Option<u8>,
    path: Vec<Action>,
    /// The laws that a step of the machine has broken during the last action.
    broken: Vec<Law>,
}

impl Search {
    /// Visits every state, or stops at the first violation of `until`.
    #[must_use]
    pub fn run(&self, until: Option<Law>) -> Report {
        let without = match self.rules {
            Rules::Current => None,
            Rules::Without(rule) => Some(rule),
        };
        let mut queue = VecDeque::from([Situation {
            world: self.world,
            cluster: Cluster::new(self.world, without),
            oracle: Oracle::default(),
            changes_left: self.changes,
            path: Vec::new(),
            broken: Vec::new(),
        }]);
        let mut visited = HashMap::new();
        let mut report = Report::default();
        while let Some(situation) = queue.pop_front()
            && until.is_none_or(|law| !report.violations.contains_key(&law))
        {
            for action in Action::possible(self, &situation) {
                let Some((next, mut broken)) = situation.after(action) else { continue };
                // A state is visited again if it is reached with more changes left.
                let best = visited.entry(fingerprint(&next)).or_insert(None);
                let is_new = best.is_none();
                let goes_on = Some(next.changes_left) > *best;
                *best = Some(next.changes_left).max(*best);
                if is_new {
                    broken.extend(laws::of_state(&next).into_iter().chain(laws::of_undo(&next)));
                }
                for law in broken {
                    match Expected::of(law, &next) {
                        Some(name) => *report.expected.entry(name).or_default() += 1,
                        None => {
                            _ = report
                                .violations
                                .entry(law)
                                .or_insert_with(|| format!("{:?}", next.path))
                        }
                    }
                }
                queue.extend(goes_on.then_some(next));
            }
        }
        report.states = visited.len();
        report
    }
}
