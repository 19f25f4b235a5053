//! The smallest searches of the rules for tenures, and the proof that they can fail.

use bessemer_simulation::tenures::{Kind, Law, Rule, Rules, Search};
use clap::ValueEnum;

const fn small(world: Kind, rules: Rules) -> Search {
    Search { world, rules, values: 1, changes: Some(1), fixed_owner: false }
}

fn assert_holds(search: Search) {
    let report = search.run(None);
    assert!(report.violations.is_empty() && report.states > 30, "{search:?}: {report}");
}

fn assert_breaks(search: Search, law: Law) {
    let report = search.run(Some(law));
    assert!(report.violations.contains_key(&law), "{law:?} holds in {search:?}: {report}");
    println!("{law:?}: {}", report.violations[&law]);
}

/// `tests/core/test_searches.py` allows more changes and values.
#[test]
fn no_world_breaks_a_law_with_one_change() {
    for &world in Kind::value_variants() {
        // With changes of owner too, these worlds take minutes without optimization.
        let fixed_owner = [Kind::System, Kind::Medium, Kind::Error].contains(&world);
        assert_holds(Search { fixed_owner, ..small(world, Rules::Current) });
    }
}

/// The data of a lease must follow a hand-over, or its first lessee gets the disks unerased.
#[test]
fn allocations_break_no_law_with_two_changes() {
    assert_holds(Search { changes: Some(2), values: 2, ..small(Kind::Allocation, Rules::Current) });
}

#[test]
fn search_fails_without_any_one_rule() {
    for (rule, world, law) in [
        (Rule::Label, Kind::Note, Law::HidesForeign(Kind::Note)),
        (Rule::Access, Kind::System, Law::ClosesDisks),
        (Rule::Rebuild, Kind::System, Law::HidesForeign(Kind::System)),
        (Rule::Sweep, Kind::Request, Law::LeavesNothing),
        (Rule::HandOver, Kind::System, Law::Undoes),
        (Rule::Erasure, Kind::Request, Law::ErasesBetweenTenants),
    ] {
        let rules = Rules::Without(rule);
        assert_breaks(small(world, rules), law);
    }
}
