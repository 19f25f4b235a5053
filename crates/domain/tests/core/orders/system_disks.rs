//! The record of the system's disk, and its conversion from feature level 7.

use bessemer_domain::disk::queries::python_agent_root;
use bessemer_domain::disk::survey::{
    ListedMedium, MediumKind, RootVolume, Source, Survey, SurveyedDisk,
};
use bessemer_domain::inspection::Disk;
use bessemer_domain::model::Topic;

use super::volumes::{disk, survey};
use super::*;
use crate::world::anaconda;

fn system_disk(world: &World) -> Option<Disk> {
    world.state.home(world.node())?.disk().cloned()
}

/// Starts to write the disk.
fn write(world: &mut World, serial: &str) {
    world.begin(Step::Deploy);
    interrupt(world);
    survey(world, &[serial, "DATA"], false);
    observe(world, Observation::RootDisk(disk(serial)));
    world.begin(Step::WriteImage);
}

fn deploy(world: &mut World) {
    order(world, Action::Deploy(image("old").into()));
    write(world, "SYSTEM");
    world.settle();
}

fn deployed() -> World {
    let mut world = World::available();
    deploy(&mut world);
    world
}

/// A rebuild that has failed, because its agent has not found the system's disk.
fn without_disk() -> World {
    let mut world = deployed();
    rebuild(&mut world, image("new"));
    world.begin(Step::Deploy);
    interrupt(&mut world);
    let mut survey = Survey::default();
    survey.disks.push(SurveyedDisk::unexamined(disk("DATA")));
    survey.listed.push(ListedMedium::new("HBA", disk("DATA"), MediumKind::DirectDrive));
    survey.missing_count = 1;
    let missing = vec![disk("SYSTEM")];
    observe(&mut world, Observation::Surveyed { survey, missing, fates: Vec::new() });
    observe(&mut world, Observation::Warning(Topic::SystemDisk, Some("it is gone".to_owned())));
    fail(&mut world);
    world.settle();
    world
}

pub(crate) fn scenario() -> World {
    let mut world = without_disk();
    world.verb(Action::Abort).unwrap_err();
    rebuild(&mut world, image("new"));
    let volume = RootVolume::new(ListedMedium::new("RAID", disk("NEW"), MediumKind::Volume));
    observe(&mut world, Observation::RootVolume(Some(Box::new(volume))));
    write(&mut world, "NEW");
    world.settle();
    world
}

#[test]
fn abort_is_refused_while_the_disk_is_gone() {
    let mut world = without_disk();
    assert!(!world.state.can_revert(world.node()));
    let refusal = world.verb(Action::Abort).unwrap_err().to_string();
    assert!(refusal.contains("no system to return to: it is gone"), "{refusal}");

    observe(&mut world, Observation::Warning(Topic::SystemDisk, None));
    order(&mut world, Action::Abort);
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
}

#[test]
fn system_on_a_reconnected_disk_can_be_adopted() {
    let mut world = without_disk();
    order(&mut world, Action::Adopt(image("old").into()));
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert!(world.state.system(world.node()).unwrap().is_adopted);
    assert!(world.state.warnings(world.subject).is_empty());
}

#[test]
fn warning_of_an_earlier_order_does_not_stop_abort() {
    let mut world = deployed();
    observe(&mut world, Observation::Warning(Topic::SystemDisk, Some("it was loose".to_owned())));
    rebuild(&mut world, image("typo"));
    fail_at(&mut world, Step::PrepareImage);
    assert!(world.state.can_revert(world.node()));
}

#[test]
fn installer_gets_the_root_volume_by_its_wwn() {
    let mut world = World::available();
    let mut volume = RootVolume::new(ListedMedium::default());
    volume.device = Some(Disk { wwn: "0x6001".to_owned(), ..disk("") });
    observe(&mut world, Observation::RootVolume(Some(Box::new(volume))));
    let spec = world.state.with_hints(world.node(), &anaconda()).unwrap();
    assert_eq!(json!(spec.root_device), json!({"wwn": "0x6001"}));
}

#[test]
fn python_agent_takes_a_replacement_only_in_the_same_bay() {
    let own = Disk { by_path: "bay-1".to_owned(), ..disk("SYSTEM") };
    let mut world = World::available();
    order(&mut world, Action::Deploy(image("old").into()));
    observe(&mut world, Observation::RootDisk(own.clone()));
    world.settle();
    let mut survey = Survey { source: Source::PythonAgent, ..Survey::default() };
    survey.disks.push(SurveyedDisk::unexamined(own));
    // The agent has not found the disk by its id.
    survey.is_outdated = true;
    observe(&mut world, Observation::Surveyed { survey, missing: Vec::new(), fates: Vec::new() });
    for _ in 0..2 {
        rebuild(&mut world, image("new"));
        world.begin(Step::WriteImage);
        let root = python_agent_root(&world.state, world.node()).unwrap();
        assert_eq!(json!(root.hints), json!({"by_path": "bay-1"}));
        observe(&mut world, Observation::RootDisk(root.disk.unwrap()));
        world.settle();
    }
}

#[test]
fn write_moves_the_system_and_ends_the_warning() {
    let world = scenario();
    assert_eq!(system_disk(&world), Some(disk("NEW")));
    assert!(!world.state.warnings(world.subject).contains_key(&Topic::SystemDisk));
    assert!(!world.state.root_volume(world.subject).unwrap().is_unused);
}

#[test]
fn disk_is_remembered_until_an_erasure() {
    for (enabled, expected) in [(false, Some(disk("SYSTEM"))), (true, None)] {
        let mut world = deployed();
        world.expect(CommandBody::SetAutomatedClean { enabled });
        order(&mut world, Action::Undeploy);
        world.settle();
        assert_eq!(system_disk(&world), expected);
    }
}
