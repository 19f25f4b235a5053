//! The seeds of the search that every build runs, and the proof that its invariants can fail.

use bessemer_domain::FeatureLevel;
use bessemer_simulation::Sabotage;
use bessemer_simulation::search::{Coverage, Sequence};

/// `./scripts/simulate search` runs more.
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
        sequence.inputs()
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

/// The rules of feature level 6 are those of version 0.2.0, which had these faults.
#[test]
fn invariants_on_orders_find_the_faults_of_level_6() {
    let mut missing = vec![
        "`deploy` overwrites a system",
        "a rebuild has the hints or the config drive of a failed request",
        "a rebuild has lost the hints or the config drive across a live system",
        "a failed order stops a system that it had not touched",
        "the way back resets a system that was not touched",
        "a BMC without an identity blocks `power on`",
        "a board cannot be moved to another node",
        "the node that has a machine cannot power it on",
    ];
    for seed in 0..200 {
        let mut sequence = Sequence::new(seed);
        sequence.level = FeatureLevel::BINDS_ORDERS;
        sequence.highest_level = sequence.level;
        sequence.orders_level = sequence.level;
        let found = sequence.violations();
        missing.retain(|fault| found.iter().all(|(_, message)| message != fault));
        if missing.is_empty() {
            return;
        }
    }
    panic!("not found: {missing:?}");
}

#[test]
fn invariants_of_isolation_find_the_faults_of_level_6() {
    let mut missing = vec![
        "a network is given to another project before a port has left it",
        "a change of lessee or owner puts two projects on one network",
        "the network of an adopted system is given to another project",
        "the agent runs on a tenant's network",
    ];
    // Known seeds are tried first, to save time.
    for seed in [1, 3, 4, 6, 21, 101, 167].into_iter().chain(0..1000) {
        let found = Sequence::of_tenants(seed, FeatureLevel::BINDS_ORDERS).violations();
        missing.retain(|fault| found.iter().all(|(_, message)| message != fault));
        if missing.is_empty() {
            return;
        }
    }
    panic!("not found: {missing:?}");
}

#[test]
fn search_among_tenants_breaks_no_invariant() {
    for seed in 0..40 {
        let sequence = Sequence::of_tenants(seed, FeatureLevel::SUPPORTED);
        if let Err(counterexample) = sequence.check(&mut Coverage::default()) {
            panic!("{counterexample}");
        }
    }
}
