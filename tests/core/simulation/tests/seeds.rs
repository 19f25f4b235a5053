//! The seeds of every build, and the proof that invariants can fail.

use std::time::Duration;

use bessemer_simulation::{Report, Sabotage, run, run_jobs, run_with};

/// Seeds of every build; `cargo simulate` runs more.
const SEEDS: u64 = 50;

/// The number of seeds within which a defect must be found.
const SEEDS_TO_FIND: u64 = 1_000;

#[test]
fn no_seed_breaks_an_invariant() {
    for seed in 0..SEEDS {
        let report = run(seed);
        assert!(report.failure.is_none(), "{report}");
        assert!(report.entries > 100 && report.elapsed > Duration::from_secs(90), "{report}");
    }
}

#[test]
fn competing_jobs_get_whole_groups_while_leaders_change() {
    for seed in 0..10 {
        let report = run_jobs(seed, None);
        assert!(report.failure.is_none() && report.entries > 50, "{report}");
    }
}

#[test]
fn jobs_that_allocate_singly_break_the_invariant() {
    let failure = run_jobs(0, Some(Sabotage::JobAllocatesSingly)).failure;
    assert_eq!(failure.map(|it| it.invariant), Some("allocations_are_whole"));
}

#[test]
fn run_is_deterministic_for_a_seed() {
    let digests =
        |seeds: std::ops::Range<u64>| -> Vec<_> { seeds.map(|seed| run(seed).digest).collect() };
    assert_eq!(digests(0..3), digests(0..3));
    assert_ne!(run(1).digest, run(2).digest);
}

/// The first report of a broken invariant with `sabotage` built in.
fn found(sabotage: Sabotage) -> Option<Report> {
    // A known seed is tried first, to save minutes.
    let known = matches!(sabotage, Sabotage::ConductorIgnoresLease).then_some(350);
    known
        .into_iter()
        .chain(0..SEEDS_TO_FIND)
        .map(|seed| run_with(seed, Some(sabotage)))
        .find(|report| report.failure.is_some())
}

#[test]
fn every_defect_is_found_by_its_invariant() {
    let defects: &[(Sabotage, &[&str])] = &[
        (Sabotage::AgentForgetsAnswers, &["steps_once"]),
        (Sabotage::TableFirst, &["no_half_image"]),
        (Sabotage::PublisherSkipsFence, &["stream_in_order"]),
        (Sabotage::PublisherSkipsAudit, &["everything_comes_to_rest"]),
        (Sabotage::ConductorIgnoresLease, &["one_driver"]),
        (Sabotage::ConductorMissesChanges, &["everything_comes_to_rest"]),
        (Sabotage::SnapshotWithoutOutcomes, &["members_agree", "outcomes_once"]),
        (Sabotage::RolloutIgnoresRacks, &["rollouts_in_bounds"]),
        (Sabotage::MemberLosesEvent, &["history_is_whole"]),
        (Sabotage::MemberVotesWithShortLog, &["members_agree", "outcomes_once"]),
    ];
    let mut missed = Vec::new();
    for (sabotage, invariants) in defects {
        let report = found(*sabotage);
        let failure = report.as_ref().and_then(|report| report.failure.as_ref());
        let by = failure.map_or("nothing", |failure| failure.invariant);
        println!("{sabotage:?}: {by}, seed {:?}", report.as_ref().map(|report| report.seed));
        if !invariants.contains(&by) {
            missed.push(format!("{sabotage:?} was found by {by} in {SEEDS_TO_FIND} seeds"));
        }
    }
    assert!(missed.is_empty(), "{missed:#?}");
}
