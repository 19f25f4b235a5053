//! The smallest searches of the rules for tenures, and the proof that they can fail.

use bessemer_simulation::tenures::{Kind, Law, Rule, Rules, Search};
use clap::ValueEnum;

const fn small(world: Kind, rules: Rules, values: usize) -> Search {
    Search { world, rules, values, changes: Some(1), fixed_owner: false }
}

/// These two worlds take minutes with two values.
const fn values_in(world: Kind) -> usize {
    if matches!(world, Kind::System | Kind::Medium) { 1 } else { 2 }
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

/// `./scripts/test --suite search-tenures` allows more changes.
#[test]
fn no_world_breaks_a_law_with_one_change() {
    for &world in Kind::value_variants() {
        assert_holds(small(world, Rules::Current, values_in(world)));
    }
}

#[test]
fn upgrade_breaks_no_law() {
    for &world in Kind::value_variants() {
        assert_holds(small(world, Rules::Upgrade, values_in(world)));
    }
}

#[test]
fn search_fails_without_any_one_rule() {
    for (rule, world, law) in [
        (Rule::Label, Kind::Note, Law::HidesForeign(Kind::Note)),
        (Rule::Access, Kind::System, Law::ClosesDisks),
        (Rule::Rebuild, Kind::System, Law::HidesForeign(Kind::System)),
        (Rule::Sweep, Kind::Request, Law::LeavesNothing),
        (Rule::HandOver, Kind::System, Law::Undoes),
    ] {
        let rules = Rules::Without(rule);
        assert_breaks(small(world, rules, 1), law);
    }
}

/// The rules of feature level 7 are those of version 0.3.0, which had these faults.
#[test]
fn search_finds_the_faults_of_level_7() {
    for (world, values, law) in [
        // One entry in two config drives decides whose a rebuilt system is.
        (Kind::Note, 2, Law::OpensOwn),
        // A change of owner opens another tenant's disks.
        (Kind::System, 1, Law::ClosesDisks),
        (Kind::System, 1, Law::Undoes),
        (Kind::System, 1, Law::RebuildsOwn),
        (Kind::Allocation, 2, Law::SeparatesJobs),
        (Kind::Vlan, 2, Law::SeparatesNetworks),
        (Kind::Volume, 1, Law::HidesForeign(Kind::Volume)),
        (Kind::Request, 1, Law::HidesForeign(Kind::Request)),
        (Kind::Vif, 1, Law::KeepsOwn),
        (Kind::Medium, 1, Law::WarnsIfClosed),
    ] {
        assert_breaks(small(world, Rules::Level7, values), law);
    }
    // A lessee's error is hidden if an earlier one had the same text.
    let errors = Search { fixed_owner: true, ..small(Kind::Error, Rules::Level7, 2) };
    assert_breaks(errors, Law::ShowsOwn(Kind::Error));
}
