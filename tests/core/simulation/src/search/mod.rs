//! A search for command sequences that break an invariant, without processes or a network.
//!
//! A sequence is a list of [`Action`]s. Each action is a generator and a seed, and becomes commands
//! only when it runs, against the state at that time. Any subsequence is therefore a valid
//! sequence, which is what shrinking needs.

mod agent;
mod conductor;
mod coverage;
mod fleet;
mod generate;
mod hardware;
mod oracle;
mod run;
mod shrink;

use std::collections::BTreeSet;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use self::coverage::Coverage;
use self::generate::Action;
pub(crate) use self::generate::deployments::plain_deployment;
use self::run::Run;
use crate::Sabotage;
use crate::invariants::Violation;

/// The actions from which a sequence is drawn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mix {
    /// Every kind of command, with wrong addresses and links too.
    All,
    /// The work of several projects on correctly wired machines, with the invariants of isolation.
    Tenants,
}

/// The parameters of one sequence.
#[derive(Debug, Clone, Copy)]
pub struct Sequence {
    /// Determines all actions.
    pub seed: u64,
    /// The kinds of actions.
    pub mix: Mix,
    /// The number of actions. Each sends one command or a few.
    pub actions: usize,
    /// Whether the invariants on orders must hold.
    pub judges_orders: bool,
    /// Whether every copy of a node is compared with its original after each command. That is
    /// slow.
    pub compares_copies: bool,
    /// A deliberate defect in the model.
    pub sabotage: Option<Sabotage>,
}

/// A broken invariant, with the shortest sequence that was found to break it.
#[derive(Debug)]
pub struct Counterexample {
    /// The seed of the original sequence.
    pub seed: u64,
    /// The option of `cargo simulate search` that gives this kind of sequence.
    option: &'static str,
    /// The name of the invariant.
    pub invariant: &'static str,
    /// The observation that contradicts it.
    pub message: String,
    /// The number of actions that are left.
    pub actions: usize,
    /// Their commands and events.
    pub trace: Vec<String>,
}

impl Sequence {
    /// A sequence of all kinds of commands.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self {
            seed,
            mix: Mix::All,
            actions: 2000,
            judges_orders: true,
            compares_copies: false,
            sabotage: None,
        }
    }

    /// A sequence of [`Mix::Tenants`] .
    #[must_use]
    pub const fn of_tenants(seed: u64) -> Self {
        Self {
            mix: Mix::Tenants,
            actions: 400,

            // The machines change outside of the core, which those invariants do not model.
            judges_orders: false,
            ..Self::new(seed)
        }
    }

    /// A sequence that compares the copies of nodes. Of three seeds, one has several projects.
    #[must_use]
    pub const fn of_copies(seed: u64) -> Self {
        let sequence = if seed % 3 == 2 { Self::of_tenants(seed) } else { Self::new(seed) };
        Self { actions: 400, compares_copies: true, ..sequence }
    }

    /// Runs the sequence, and adds what it reaches to `coverage`.
    ///
    /// # Errors
    /// The first broken invariant, after shrinking.
    pub fn check(&self, coverage: &mut Coverage) -> Result<(), Counterexample> {
        let actions = generate::actions(self);
        let mut run = Run::new(self);
        let broken = first_violation(&mut run, &actions);
        coverage.add(&run.coverage);
        let Some((last, violation)) = broken else { return Ok(()) };

        let breaks_it = |actions: &[Action]| {
            first_violation(&mut Run::new(self), actions)
                .is_some_and(|(_, other)| other == violation)
        };
        let shortest = shrink::minimize(actions[..=last].to_vec(), breaks_it);
        let mut run = Run::new(self);
        run.trace = Some(Vec::new());
        let violation = first_violation(&mut run, &shortest).map_or(violation, |(_, it)| it);
        Err(Counterexample {
            seed: self.seed,
            invariant: violation.invariant,
            message: violation.what,
            actions: shortest.len(),
            trace: run.trace.unwrap_or_default(),
            option: match self.mix {
                _ if self.compares_copies => " --copies",
                Mix::Tenants => " --tenants",
                Mix::All => "",
            },
        })
    }

    /// The invariant and the observation of every violation, without shrinking. After the first,
    /// the sequence goes on in a world that may be wrong already.
    #[must_use]
    pub fn violations(&self) -> BTreeSet<(&'static str, String)> {
        let mut run = Run::new(self);
        run.set_up();
        let mut found = BTreeSet::new();
        for action in generate::actions(self) {
            run.perform(&action);
            found.extend(run.oracle.violation.take().map(|it| (it.invariant, it.what)));
        }
        found
    }

    /// The inputs of the core in this sequence, as lines for a [`crate::transcript::Transcript`].
    /// Invariants are not checked.
    #[must_use]
    pub fn inputs(&self) -> Vec<String> {
        let mut run = Run::new(self);
        run.inputs = Some(Vec::new());
        run.set_up();
        generate::actions(self).iter().for_each(|action| run.perform(action));
        run.inputs.unwrap_or_default()
    }
}

/// The first broken invariant, and the index of the action that broke it.
fn first_violation(run: &mut Run, actions: &[Action]) -> Option<(usize, Violation)> {
    run.set_up();
    for (index, action) in actions.iter().enumerate() {
        if catch_unwind(AssertUnwindSafe(|| run.perform(action))).is_err() {
            return Some((index, Violation::new("no_panic", "the core or the model panicked")));
        }
        if let Some(violation) = run.oracle.violation.take() {
            return Some((index, violation));
        }
    }
    run.check_replay().err().map(|violation| (actions.len().saturating_sub(1), violation))
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, option, invariant, message, actions, trace } = self;
        trace.iter().try_for_each(|line| writeln!(f, "{line}"))?;
        writeln!(f, "seed {seed} broke `{invariant}` in {actions} actions: {message}")?;
        write!(f, "replay: cargo simulate search{option} --first {seed} --seeds 1")
    }
}
