//! The smallest search of the rules for disks, and the proof that it needs each rule.

use bessemer_simulation::disks::{Rule, WORLDS, search};

/// `./scripts/simulate disks` allows more changes.
#[test]
fn no_world_has_a_violation_with_one_change() {
    for world in &WORLDS {
        let states = search(world, 1, None).unwrap_or_else(|found| panic!("{found}"));
        assert!(states > 50, "{} has only {states} states", world.name);
    }
}

#[test]
fn search_fails_without_any_one_rule() {
    for (rule, name, violation) in [
        (Rule::RememberCount, "protected-by-size", "data is left without consent"),
        (Rule::SubtractVolumes, "raid", "a cleaning fails needlessly"),
        (Rule::RequireListedMedia, "plain", "data is left without consent"),
        (Rule::NameDisksThatLeft, "plain", "a disk has left unerased, and is not named"),
        (Rule::WarnOfUncleanedDisks, "plain", "a tenant gets data without a warning"),
        (Rule::RememberSystemDisk, "storage-by-name", "the system leaves its disk"),
        (Rule::TakeBlankReplacement, "storage", "a deployment is refused needlessly"),
        (Rule::MoveOnlyIfComplete, "storage-no-list", "the system leaves its disk"),
        (Rule::RememberRootVolume, "twin-in-a-bay", "the root volume does not get the system"),
        (Rule::CreateRootVolumeAlone, "twin-volumes", "a deployment is refused needlessly"),
        (Rule::ProtectVolumes, "raid-protected", "a protected disk is erased"),
        (
            Rule::WriteDespiteUnmatchedProtection,
            "protected-by-serial",
            "a deployment is refused needlessly",
        ),
        (Rule::CheckDiskBeforeAbort, "plain", "`abort` returns to a system that is gone"),
    ] {
        let world = WORLDS.iter().find(|it| it.name == name).unwrap();
        let found = search(world, 1, Some(rule)).expect_err(&format!("{rule:?} is not needed"));
        assert_eq!(found.violation, violation, "{rule:?}: {found}");
    }
}
