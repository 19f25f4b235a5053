//! A deterministic simulation of the cluster, in one thread and virtual time.
//!
//! It runs the real core, and the real steps of the conductor. The replicated log, the network,
//! JetStream, the image cache, agents, BMCs and disks are models. A run injects faults into all of
//! them and checks named invariants, one in each file. Then the faults stop, and all requested work
//! must complete.
//!
//! [`search`] omits the processes and the network. It sends every kind of command to the core
//! alone, and so reaches far more states in the same time. [`disks`] visits every state of a few
//! small machines, with the rules for disks alone, and [`tenures`] every state of a node that
//! changes hands.

mod agent;
mod clock;

mod conductor;
mod disk;
pub mod disks;
mod equipment;
mod executor;
mod faults;
mod image_cache;
mod invariants;
mod jetstream;
mod jobs;
mod machine;
mod member;
mod network;
mod operator;
mod raft;
mod sabotage;
pub mod search;
mod sync;
pub mod tenures;
mod trace;
pub mod transcript;
mod user;
mod world;

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::time::Duration;

use bessemer_domain::rollout;
use faults::LIVENESS_LIMIT;
use invariants::Violation;
use invariants::copies_agree::{self, CopiesAgree};

pub use sabotage::Sabotage;
use world::{CONDUCTORS, MEMBERS, NODES, World};

/// The result of one seed.
#[derive(Debug)]
pub struct Report {
    pub seed: u64,
    /// Digest of the whole trace: the same for the same seed.
    pub digest: u64,
    /// Entries in the log.
    pub entries: usize,
    /// Virtual time that passed.
    pub elapsed: Duration,
    /// `None` if the run passed.
    pub failure: Option<Failure>,
}

/// A broken invariant, or a panic.
#[derive(Debug)]
pub struct Failure {
    /// The name of the invariant, whose file explains it.
    pub invariant: &'static str,
    /// The observation that contradicts it.
    pub what: String,
    /// The last lines of the trace.
    pub trace: Vec<String>,
}

impl std::fmt::Display for Report {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { seed, digest, entries, elapsed, failure } = self;
        let Some(Failure { invariant, what, trace }) = failure else {
            let seconds = elapsed.as_secs();
            return write!(f, "seed {seed}: {entries} entries, {seconds} s, trace {digest:016x}");
        };
        for line in trace {
            writeln!(f, "{line}")?;
        }
        writeln!(f, "seed {seed} broke `{invariant}`: {what}")?;
        let option = if *invariant == copies_agree::NAME { " --copies" } else { "" };
        write!(f, "replay: cargo simulate{option} --seed {seed}")
    }
}

/// Runs one seed to its end, or to the first broken invariant.
#[must_use]
pub fn run(seed: u64) -> Report {
    run_with(seed, None)
}

/// [`run`], with a deliberate defect.
#[must_use]
pub fn run_with(seed: u64, sabotage: Option<Sabotage>) -> Report {
    simulate(seed, sabotage, start_users)
}

/// [`run_with`], in which every copy of a node is compared with its original after each command.
#[must_use]
pub fn run_comparing_copies(seed: u64, sabotage: Option<Sabotage>) -> Report {
    simulate(seed, sabotage, |world| {
        world.invariants.copies_agree.replace(Some(CopiesAgree::new(sabotage)));
        start_users(world);
    })
}

/// [`run_with`], with jobs that compete for allocations in place of the users who deploy.
#[must_use]
pub fn run_jobs(seed: u64, sabotage: Option<Sabotage>) -> Report {
    simulate(seed, sabotage, start_jobs)
}

fn start_users(world: &Rc<World>) {
    for index in 0..NODES {
        world.exec.spawn(&world.background, Rc::clone(world).user(index));
    }
    world.exec.spawn(&world.background, Rc::clone(world).operator());
}

fn start_jobs(world: &Rc<World>) {
    for index in 0..NODES {
        world.exec.spawn(&world.background, Rc::clone(world).job(index));
    }
    world.exec.spawn(&world.background, Rc::clone(world).interrupt_allocations());
    world.exec.spawn(&world.background, Rc::clone(world).expire_allocations());
}

fn simulate(
    seed: u64,
    sabotage: Option<Sabotage>,
    start_clients: impl FnOnce(&Rc<World>),
) -> Report {
    let runtime = equipment::virtual_time();
    let _context = runtime.enter();
    // The conductor's retries draw their jitter from this thread's generator.
    fastrand::seed(seed);
    let world = World::new(seed, sabotage);
    let ran =
        catch_unwind(AssertUnwindSafe(|| runtime.block_on(run_phases(&world, start_clients))));
    let violation = match ran {
        Ok(()) => world.violation(),
        Err(_) => Some(Violation::new("no_panic", "a part of the cluster panicked; see above")),
    };
    let report = Report {
        seed,
        digest: world.trace.digest(),
        entries: world.raft.committed.get().len(),
        elapsed: world.exec.now(),
        failure: violation.map(|Violation { invariant, what }| Failure {
            invariant,
            what,
            trace: world.trace.last_lines(),
        }),
    };
    world.exec.clear();
    report
}

/// Runs the clients under faults, waits for quiescence, and checks the final state.
async fn run_phases(world: &Rc<World>, start_clients: impl FnOnce(&Rc<World>)) {
    world.set_clocks();
    (0..MEMBERS).for_each(|index| world.start_member(index));
    (0..CONDUCTORS).for_each(|index| world.start_conductor(index));
    world.exec.spawn(&world.background, Rc::clone(world).elections());
    world.exec.spawn(&world.background, Rc::clone(world).bootstrap());
    start_clients(world);
    world.exec.spawn(&world.background, Rc::clone(world).inject_faults());

    let calm_since = Cell::new(None);
    world
        .exec
        .run_until(|| {
            if calm_since.get().is_none() && !world.faults.get() {
                calm_since.set(Some(world.exec.now()));
            }
            let is_late =
                calm_since.get().is_some_and(|since| world.exec.now() > since + LIVENESS_LIMIT);
            world.violation().is_some() || is_late || is_at_rest(world)
        })
        .await;
    if world.violation().is_none() {
        if is_at_rest(world) {
            world.check_final_state();
        } else {
            world.check(Err(Violation::new("everything_comes_to_rest", unfinished_work(world))));
        }
    }
}

/// Whether all clients are done, all members have applied the log, and all events are published.
fn is_at_rest(world: &World) -> bool {
    let entries = world.raft.committed.get().len();
    world.clients.finished() == NODES
        && world.clients.operator_is_done.get()
        && world.members.iter().all(|member| *member.applied.get() == entries)
        && unpublished(world).is_empty()
}

fn unpublished(world: &World) -> Vec<String> {
    let state = world.members[0].state.borrow();
    let behind = |subject: &bessemer_domain::Subject| {
        world.jetstream.published(subject) != state.version_of(subject)
    };
    state.subjects().filter(behind).map(|subject| subject.to_string()).collect()
}

/// Describes the work that is unfinished at the liveness limit.
fn unfinished_work(world: &World) -> String {
    let state = world.members[0].state.borrow();
    let nodes: Vec<_> = state
        .nodes()
        .map(|node| {
            let waiting = bessemer_domain::plan::queries::waiting_on(&state, node);
            format!("{} is `{}`, waits for {waiting:?}", node.id, node.provision.state)
        })
        .collect();
    let rollouts: Vec<_> = state
        .rollouts()
        .filter_map(|rollout| {
            Some(format!(
                "rollout {}: {:?}",
                rollout.id,
                rollout::queries::waiting_on(&state, rollout)?
            ))
        })
        .collect();
    format!(
        "{} of {NODES} clients have finished; not published: {:?}; {}; {}",
        world.clients.finished(),
        unpublished(world),
        nodes.join("; "),
        rollouts.join("; ")
    )
}
