//! Runs seeds of the simulation, and prints how to replay one that fails.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::num::NonZero;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use bessemer_simulation::disks::{self, WORLDS};
use bessemer_simulation::search::{Coverage, Sequence};
use bessemer_simulation::tenures::{Kind, Rules, Search};
use bessemer_simulation::{run, run_comparing_copies, transcript};
use clap::{Parser, Subcommand, ValueEnum};
use parking_lot::Mutex;
use strum::VariantArray;

/// Runs the core in a model of the cluster, in virtual time, once for each seed.
#[derive(Debug, Parser)]
struct Arguments {
    /// The number of seeds.
    #[arg(long, global = true, default_value_t = 1000)]
    seeds: u64,
    /// The first seed.
    #[arg(long, global = true, default_value_t = 0)]
    first: u64,
    /// Run only this seed.
    #[arg(long, global = true, conflicts_with_all = ["seeds", "first"])]
    seed: Option<u64>,
    /// Compare every copy of a node with its original after each command. In the search, this
    /// gives shorter sequences, with and without projects.
    #[arg(long, global = true)]
    copies: bool,
    #[command(subcommand)]
    mode: Option<Mode>,
}

#[derive(Debug, Subcommand)]
enum Mode {
    /// Send every kind of command to the core alone, and check the machines.
    Search {
        /// Go on after a violation, and count the seeds that show each kind.
        #[arg(long)]
        keep_going: bool,
        /// The work of several projects, with the invariants of isolation.
        #[arg(long, conflicts_with = "copies")]
        tenants: bool,
    },
    /// Visit every state of a few small machines, with the rules for disks. It uses no seeds.
    Disks {
        /// The most changes to the hardware in one sequence.
        #[arg(long, default_value_t = 2)]
        changes: u8,
        /// Search only these worlds.
        #[arg(value_parser = WORLDS.map(|it| it.name))]
        worlds: Vec<String>,
    },
    /// Visit every state of a node that changes hands. It uses no seeds.
    Tenures {
        /// The most values that the node and its disks hold at once.
        #[arg(long, default_value_t = 2)]
        values: usize,
        /// The most changes of owner or lessee while it holds any. Default: no limit.
        #[arg(long)]
        changes: Option<u8>,
        /// Change only the lessee.
        #[arg(long)]
        fixed_owner: bool,

        /// Search only the worlds of these kinds of values.
        worlds: Vec<Kind>,
    },
    /// Print the histories of the search, with and without projects, for a release to freeze.
    Record,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let (first, count) =
        arguments.seed.map_or((arguments.first, arguments.seeds), |seed| (seed, 1));
    let start = Instant::now();
    let commands = AtomicU64::new(0);
    let passed = match &arguments.mode {
        None => for_each_seed(first, count, |seed| {
            let report =
                if arguments.copies { run_comparing_copies(seed, None) } else { run(seed) };
            if report.failure.is_some() {
                return Err(report);
            }
            if count == 1 {
                println!("{report}");
            }
            Ok(())
        }),
        Some(Mode::Search { keep_going: true, tenants }) => {
            count_violations(first, count, |seed| sequence(seed, *tenants, arguments.copies))
        }
        Some(Mode::Search { keep_going: false, tenants }) => {
            let total = Mutex::new(Coverage::default());
            let passed = for_each_seed(first, count, |seed| {
                let mut coverage = Coverage::default();
                let checked = sequence(seed, *tenants, arguments.copies).check(&mut coverage);
                commands.fetch_add(coverage.commands(), Ordering::Relaxed);
                total.lock().add(&coverage);
                checked
            });
            println!("{}", total.into_inner());
            passed
        }
        Some(Mode::Disks { changes, worlds }) => return search_disks(*changes, worlds),
        Some(Mode::Tenures { values, changes, fixed_owner, worlds }) => {
            let rules = Rules::Current;
            let search = |world| Search {
                world,
                rules,
                values: *values,
                changes: *changes,
                fixed_owner: *fixed_owner,
            };
            return search_tenures(worlds, search);
        }
        Some(Mode::Record) => return record(first, count),
    };
    if !passed {
        return ExitCode::FAILURE;
    }
    let seconds = start.elapsed().as_secs_f64();
    let rate = match commands.into_inner() {
        0 => format!("{:.1} seeds/s", count as f64 / seconds),
        commands => format!("{commands} commands, {:.0} commands/s", commands as f64 / seconds),
    };
    println!("{count} seeds from {first} on: no invariant broken; {seconds:.1} s, {rate}");
    ExitCode::SUCCESS
}

fn search_tenures(worlds: &[Kind], search: impl Fn(Kind) -> Search + Sync) -> ExitCode {
    let worlds = if worlds.is_empty() { Kind::value_variants() } else { worlds };
    let passed = for_each_seed(0, worlds.len() as u64, |index| {
        let world = worlds[index as usize];
        let report = search(world).run(None);
        println!("{world:?}: {report}");
        if report.violations.is_empty() { Ok(()) } else { Err("a law is broken") }
    });
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn search_disks(changes: u8, names: &[String]) -> ExitCode {
    let worlds =
        WORLDS.iter().filter(|it| names.is_empty() || names.iter().any(|name| name == it.name));
    let worlds: Vec<_> = worlds.collect();
    let total = AtomicU64::new(0);
    let expected = Mutex::new(disks::Counts::new());
    let passed = for_each_seed(0, worlds.len() as u64, |index| {
        let world = worlds[index as usize];
        disks::search(world, changes, None).map(|(states, counts)| {
            println!("{states:9} states: {}", world.name);
            for (name, count) in counts {
                *expected.lock().entry(name).or_default() += count;
            }
            total.fetch_add(states as u64, Ordering::Relaxed);
        })
    });
    if !passed {
        return ExitCode::FAILURE;
    }
    let expected = expected.into_inner();
    expected.iter().for_each(|(name, count)| println!("expected failure {name}: {count}"));
    let mut gone = disks::Expected::VARIANTS.iter().filter(|it| !expected.contains_key(it));
    if let Some(name) = gone.next().filter(|_| names.is_empty() && changes >= 2) {
        eprintln!("the expected failure {name} no longer occurs; remove it");
        return ExitCode::FAILURE;
    }
    println!(
        "{} states with up to {changes} changes: {} expected failures, and no other violation",
        total.into_inner(),
        expected.len()
    );
    ExitCode::SUCCESS
}

const fn sequence(seed: u64, tenants: bool, copies: bool) -> Sequence {
    match (tenants, copies) {
        (_, true) => Sequence::of_copies(seed),
        (true, false) => Sequence::of_tenants(seed),
        (false, false) => Sequence::new(seed),
    }
}

/// Prints each kind of violation with its first seed. Returns whether there is none.
fn count_violations(first: u64, count: u64, sequence: impl Fn(u64) -> Sequence) -> bool {
    let mut kinds = BTreeMap::new();
    for seed in first..first + count {
        for violation in sequence(seed).violations() {
            kinds.entry(violation).or_insert((0, seed)).0 += 1;
        }
    }
    for ((invariant, message), (seeds, seed)) in &kinds {
        println!("{seeds:5} seeds, first {seed}: `{invariant}`: {message}");
    }
    kinds.is_empty()
}

/// Runs seeds on all processors until one fails, and prints the failure. Returns whether all pass.
fn for_each_seed<E: Display>(
    first: u64,
    count: u64,
    check: impl Fn(u64) -> Result<(), E> + Sync,
) -> bool {
    let next = AtomicU64::new(first);
    let has_failed = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(|| {
                while !has_failed.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed - first >= count {
                        return;
                    }
                    if let Err(failure) = check(seed) {
                        has_failed.store(true, Ordering::Relaxed);
                        eprintln!("{failure}");
                    }
                }
            });
        }
    });
    !has_failed.into_inner()
}

fn record(first: u64, count: u64) -> ExitCode {
    for seed in first..first + count {
        let sequence = if seed.is_multiple_of(2) {
            Sequence { actions: 800, ..Sequence::new(seed) }
        } else {
            Sequence::of_tenants(seed)
        };
        let lines = transcript::record(&seed.to_string(), &sequence.inputs())
            .expect("the core reads its own commands");
        println!("{}", lines.join("\n"));
    }
    ExitCode::SUCCESS
}
