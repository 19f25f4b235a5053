//! The seeds of the search that every build runs, and the proof that its invariants can fail.

use bessemer_domain::Command;
use bessemer_simulation::Sabotage;
use bessemer_simulation::search::{Coverage, Sequence};

/// `cargo simulate search` runs more.
const MIN_SEEDS: u64 = 20;
/// A new command changes every sequence, and so the first seed that reaches a rare event.
const MAX_SEEDS: u64 = 100;

#[test]
fn search_reaches_every_command_and_breaks_no_invariant() {
    let mut coverage = Coverage::default();
    for seed in 0..MAX_SEEDS {
        if let Err(counterexample) = Sequence::new(seed).check(&mut coverage) {
            panic!("{counterexample}");
        }
        // The ends of rare steps need more seeds.
        let mut required = coverage.unreached().into_iter().filter(|it| !it.0.starts_with("steps"));
        if seed + 1 >= MIN_SEEDS && required.all(|(_, names)| names.is_empty()) {
            return;
        }
    }
    panic!("{coverage}");
}

#[test]
fn search_repeats_a_seed_exactly() {
    let inputs = |seed| {
        let mut sequence = Sequence::new(seed);
        sequence.actions = 100;
        // The conductor draws its tokens at random, so only the kinds of the commands can be equal.
        let kind = |line: &String| Some(serde_json::from_str::<Command>(line).ok()?.body.name());
        Vec::from_iter(sequence.inputs().iter().map(kind))
    };
    assert_eq!(inputs(1), inputs(1));
    assert_ne!(inputs(1), inputs(2));
}

#[test]
fn search_finds_each_planted_defect_and_shrinks_its_sequence() {
    for (sabotage, invariant) in [
        (Sabotage::AgentIgnoresProtection, "protected_disks_stay"),
        (Sabotage::AgentIgnoresRootDisk, "rebuild_keeps_its_disk"),
        (Sabotage::EveryAgentErases, "writes_are_ordered"),
        (Sabotage::WriteIsLost, "deployed_as_asked"),
        (Sabotage::CleaningSkipsDisk, "cleaned_disks_are_empty"),
        (Sabotage::SwitchDropsCalls, "ports_are_on_their_vlans"),
    ] {
        let found = (0..200).find_map(|seed| {
            let mut sequence = Sequence::new(seed);
            sequence.actions = 250;
            sequence.sabotage = Some(sabotage);
            sequence.check(&mut Coverage::default()).err()
        });
        let found = found.unwrap_or_else(|| panic!("{sabotage:?} was not found"));
        assert!(found.invariant == invariant, "{sabotage:?}: {found}");
        assert!(found.actions <= 20, "{sabotage:?}: {found}");
    }
}

#[test]
fn search_among_tenants_breaks_no_invariant() {
    for seed in 0..40 {
        let sequence = Sequence::of_tenants(seed);
        if let Err(counterexample) = sequence.check(&mut Coverage::default()) {
            panic!("{counterexample}");
        }
    }
}
