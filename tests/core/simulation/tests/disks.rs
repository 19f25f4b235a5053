//! The smallest search of the rules for disks, and the proof that it needs each rule.

use bessemer_simulation::disks::{Law, Rule, WORLDS, search};

/// `cargo simulate disks` allows more changes.
#[test]
fn no_world_has_a_violation_with_one_change() {
    for world in &WORLDS {
        let (states, expected) = search(world, 1, None).unwrap_or_else(|found| panic!("{found}"));
        assert!(states > 50, "{} has only {states} states", world.name);
        println!("{}: expected failures {expected:?}", world.name);
    }
}

#[test]
fn search_fails_without_any_one_rule() {
    for (rule, name, violation) in [
        (Rule::RememberCount, "protected-by-size", Law::LeavesNoData),
        (Rule::SubtractVolumes, "raid", Law::Cleans),
        (Rule::RequireListedMedia, "plain", Law::LeavesNoData),
        (Rule::NameDisksThatLeft, "plain", Law::NamesUnerased),
        (Rule::WarnOfUncleanedDisks, "plain", Law::WarnsOfUncleaned),
        (Rule::RememberSystemDisk, "storage-by-name", Law::KeepsSystemDisk),
        (Rule::TakeBlankReplacement, "storage", Law::Deploys),
        (Rule::MoveOnlyIfComplete, "storage-no-list", Law::KeepsSystemDisk),
        (Rule::RememberRootVolume, "twin-in-a-bay", Law::WritesRootVolume),
        (Rule::CreateRootVolumeAlone, "twin-volumes", Law::Deploys),
        (Rule::ProtectVolumes, "raid-protected", Law::KeepsProtected),
        (Rule::WriteDespiteUnmatchedProtection, "protected-by-serial", Law::Deploys),
        (Rule::CheckDiskBeforeAbort, "plain", Law::ReturnsOnlyToSystem),
    ] {
        let world = WORLDS.iter().find(|it| it.name == name).unwrap();
        let found = search(world, 1, Some(rule)).expect_err(&format!("{rule:?} is not needed"));
        assert_eq!(found.violation, violation, "{rule:?}: {found}");
    }
}
