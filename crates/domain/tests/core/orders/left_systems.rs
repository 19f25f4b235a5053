//! The disk of an adopted system, and of a system that a deployment leaves behind.

use bessemer_domain::disk::DiskPolicy;
use bessemer_domain::disk::queries::{known_after, python_agent_root, work};
use bessemer_domain::disk::survey::{
    Contents, DiskPlan, DiskRules, Fate, ListedMedium, MediumKind, Source, Survey, SurveyedDisk,
    plan,
};
use bessemer_domain::identity::MachineFact;
use bessemer_domain::inspection::Disk;

use super::*;

fn disk(serial: &str, gib: u64) -> Disk {
    let name = format!("/dev/{serial}");
    Disk { name, serial: serial.to_owned(), size_bytes: gib << 30, ..Disk::default() }
}

fn listed(disks: &[&Disk]) -> Vec<ListedMedium> {
    let medium = |it: &&Disk| ListedMedium::new("HBA", (*it).clone(), MediumKind::DirectDrive);
    disks.iter().map(medium).collect()
}

/// Adopts a machine whose BMC lists these drives, and boots the agent of a rebuild.
fn rebuilding(drives: &[&Disk], request: DeploymentSpec) -> World {
    let mut world = World::new();
    world.verb(Action::Manage).unwrap();
    world.settle();
    order(&mut world, Action::Adopt(image("old").into()));
    world.begin(Step::VerifyPower);
    if !drives.is_empty() {
        let survey = Survey { source: Source::Bmc, listed: listed(drives), ..Survey::default() };
        observe(
            &mut world,
            Observation::Surveyed { survey, missing: Vec::new(), fates: Vec::new() },
        );
    }
    world.settle();
    rebuild(&mut world, request);
    world.begin(Step::Deploy);
    world
}

/// Records the survey of a bootable and a blank disk, and returns the plan for them.
fn survey(world: &mut World, [bootable, blank]: [&Disk; 2], has_list: bool) -> DiskPlan {
    let table =
        Contents { partition_table: "gpt".to_owned(), boots_by_uefi: true, ..Contents::default() };
    let mut survey = Survey { source: Source::Agent, ..Survey::default() };
    for (disk, contents) in
        [(bootable, table), (blank, Contents { is_blank: true, ..Contents::default() })]
    {
        survey.disks.push(SurveyedDisk {
            contents: Some(contents),
            ..SurveyedDisk::unexamined(disk.clone())
        });
    }
    survey.listed = listed(&[bootable, blank][..if has_list { 2 } else { 0 }]);
    let known = known_after(&world.state, world.node(), survey);
    let (survey, missing) = (known.survey.clone(), known.missing);
    observe(world, Observation::Surveyed { survey, missing, fates: Vec::new() });
    plan(&known.survey, &DiskRules::default(), &work(&world.state, world.node()))
}

fn system_disk(world: &World) -> Option<Disk> {
    world.state.home(world.node())?.disk().cloned()
}

/// An adopted system is found, and a rebuild leaves its disk.
pub(crate) fn scenario() -> World {
    let [old, new] = [disk("OLD", 16), disk("NEW", 8)];
    let mut world = rebuilding(&[&old, &new], hinted("NEW", image("new")));
    let (node, epoch) = (world.subject, world.node().epoch());
    let facts = vec![MachineFact::BootTokenRequired(true)];
    world.expect(CommandBody::RecordMachine { node, epoch, facts });
    let fates = survey(&mut world, [&old, &new], true).fates;
    assert_eq!([fates[0].fate, fates[1].fate], [Fate::AtRisk, Fate::Written]);
    observe(&mut world, Observation::RootDisk(new));
    world.settle();
    world
}

#[test]
fn rebuild_to_another_disk_remembers_the_one_that_it_leaves() {
    let world = scenario();
    assert_eq!(system_disk(&world), Some(disk("NEW", 8)));
    assert_eq!(world.state.left_disk(world.node()), Some(disk("OLD", 16)));
}

#[test]
fn deployment_after_an_undeployment_without_cleaning_leaves_the_old_disk_too() {
    let mut world = scenario();
    world.update(bessemer_domain::node::FieldChange::AutomatedClean(Some(false))).unwrap();
    order(&mut world, Action::Undeploy);
    world.settle();
    order(&mut world, Action::Deploy(hinted("THIRD", image("new")).into()));
    world.begin(Step::Deploy);
    observe(&mut world, Observation::RootDisk(disk("THIRD", 8)));
    world.begin(Step::WriteImage);
    assert_eq!(world.state.left_disk(world.node()), Some(disk("NEW", 8)));
}

#[test]
fn adopted_system_stays_on_its_disk_if_the_drives_are_those_of_the_adoption() {
    let [system, spare] = [disk("SYSTEM", 16), disk("SPARE", 8)];
    let mut world = rebuilding(&[&system, &spare], image("new"));
    assert_eq!(survey(&mut world, [&system, &spare], true).root, Some(0));
    assert_eq!(system_disk(&world), Some(system));
}

#[test]
fn data_disk_with_boot_code_is_not_taken_for_a_replaced_system_disk() {
    let [data, new] = [disk("DATA", 16), disk("NEW", 8)];
    let mut world = rebuilding(&[&disk("SYSTEM", 8), &data], image("new"));
    let planned = survey(&mut world, [&data, &new], true);
    assert_eq!((planned.root, planned.fates[0].fate), (Some(1), Fate::Kept));
    assert_eq!(system_disk(&world), None);
}

#[test]
fn without_a_list_a_smaller_blank_disk_needs_a_hint() {
    let [data, new] = [disk("DATA", 16), disk("NEW", 8)];
    let mut world = rebuilding(&[], image("new"));
    for _boot in 0..2 {
        let refusal = survey(&mut world, [&data, &new], false).refusal.unwrap();
        assert!(refusal.message.contains("has replaced"), "{}", refusal.message);
    }
    let mut world = rebuilding(&[], hinted("NEW", image("new")));
    let planned = survey(&mut world, [&data, &new], false);
    assert_eq!((planned.root, planned.fates[0].fate), (Some(1), Fate::Kept));
    let mut world = rebuilding(&[], image("new"));
    assert_eq!(survey(&mut world, [&disk("SYSTEM", 8), &disk("SPARE", 16)], false).root, Some(0));
}

#[test]
fn replacement_of_a_protected_disk_that_no_agent_has_seen_needs_a_hint() {
    let [data, new] = [disk("DATA", 16), disk("NEW", 8)];
    let system = Disk { model: "KEPT".to_owned(), ..disk("SYSTEM", 8) };
    let mut world = rebuilding(&[&system, &data], image("new"));
    survey(&mut world, [&data, &new], true);
    let skip = vec![[("model".to_owned(), "KEPT".to_owned())].into()];
    let rules =
        DiskRules { policy: DiskPolicy { skip, ..DiskPolicy::default() }, ..DiskRules::default() };
    let seen = world.state.survey(world.subject).unwrap();
    let refusal = plan(seen, &rules, &work(&world.state, world.node())).refusal.unwrap();
    assert!(refusal.message.contains("has replaced"), "{}", refusal.message);
}

#[test]
fn python_agent_rebuilds_an_adopted_system_among_several_drives_only_with_a_hint() {
    let [system, data] = [disk("SYSTEM", 16), disk("DATA", 8)];
    for (drives, request, is_accepted) in [
        (&[&system, &data][..], image("new"), false),
        (&[&system, &data], hinted("SYSTEM", image("new")), true),
        (&[&system], image("new"), true),
    ] {
        let world = rebuilding(drives, request);
        let root = python_agent_root(&world.state, world.node());
        assert_eq!(root.is_ok(), is_accepted, "{drives:?}: {root:?}");
    }
}

/// Records an agent's survey of disks with these contents, and returns it.
fn examine(world: &mut World, disks: [(&Disk, Contents); 2]) -> Survey {
    let examined = |(disk, contents): (&Disk, _)| SurveyedDisk {
        contents: Some(contents),
        ..SurveyedDisk::unexamined(disk.clone())
    };
    let survey =
        Survey { source: Source::Agent, disks: disks.map(examined).into(), ..Survey::default() };
    observe(
        world,
        Observation::Surveyed { survey: survey.clone(), missing: Vec::new(), fates: Vec::new() },
    );
    survey
}

#[test]
fn left_disk_is_at_risk_although_it_was_blank_in_the_last_survey() {
    let [old, new] = [disk("OLD", 8), disk("NEW", 8)];
    let mut world = World::deploying(image("old"));
    world.begin(Step::Deploy);
    let blank = Contents { is_blank: true, ..Contents::default() };
    let survey = examine(&mut world, [(&old, blank.clone()), (&new, blank)]);
    observe(&mut world, Observation::RootDisk(old));
    world.settle();
    rebuild(&mut world, hinted("NEW", image("new")));
    let fates = plan(&survey, &DiskRules::default(), &work(&world.state, world.node())).fates;
    assert_eq!([fates[0].fate, fates[1].fate], [Fate::AtRisk, Fate::Written]);
}

#[test]
fn data_disk_with_boot_code_keeps_its_table_if_the_system_has_lost_its_own() {
    let [system, data] = [disk("SYSTEM", 8), disk("DATA", 16)];
    let mut world = rebuilding(&[&system, &data], hinted("SYSTEM", image("new")));
    let table = Contents { partition_table: "gpt".to_owned(), ..Contents::default() };
    let bootable = Contents { boots_by_bios: true, ..table.clone() };
    let survey = examine(&mut world, [(&system, table), (&data, bootable)]);
    let fates = plan(&survey, &DiskRules::default(), &work(&world.state, world.node())).fates;
    assert_eq!([fates[0].fate, fates[1].fate], [Fate::Written, Fate::Kept]);
}
