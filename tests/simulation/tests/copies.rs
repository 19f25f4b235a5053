//! Every copy of a node equals the member's record. `./scripts/simulate search --copies` runs more
//! seeds.

use bessemer_simulation::search::{Coverage, Sequence};

fn check(seed: u64) {
    if let Err(counterexample) = Sequence::of_copies(seed).check(&mut Coverage::default()) {
        panic!("{counterexample}");
    }
}

#[test]
fn copies_agree_across_upgrades() {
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
