//! Every copy of a node equals the member's record. `tests/core/test_searches.py` runs more seeds.

use bessemer_simulation::search::{Coverage, Sequence};
use bessemer_simulation::{Sabotage, run_comparing_copies};

fn check(seed: u64) {
    if let Err(counterexample) = Sequence::of_copies(seed).check(&mut Coverage::default()) {
        panic!("{counterexample}");
    }
}

#[test]
fn copies_agree_in_another_sequence() {
    check(0);
}

#[test]
fn copies_agree_after_every_kind_of_command() {
    check(1);
}

#[test]
fn copies_agree_among_tenants() {
    check(2);
}

#[test]
fn copies_agree_while_conductors_and_members_fail() {
    let report = run_comparing_copies(0, None);
    assert!(report.failure.is_none() && report.entries > 100, "{report}");
}

#[test]
fn nodes_that_are_sent_without_their_private_parts_break_the_invariant() {
    let failure =
        run_comparing_copies(0, Some(Sabotage::GainedNodesLackPrivateParts)).failure.unwrap();
    assert!(failure.invariant == "copies_agree" && failure.what.starts_with("a gained node"));
}
