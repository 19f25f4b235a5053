//! Controller RAID as a step of a deployment.

use bessemer_domain::disk::survey::{Survey, SurveyedDisk};
use bessemer_domain::disk::{self, Volumes};
use bessemer_domain::inspection::Disk;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::plan::{StepReport, StepResult};

use super::*;
use crate::node_record::observe;

pub(super) fn disk(serial: &str) -> Disk {
    Disk { serial: serial.to_owned(), size_bytes: 8 << 30, ..Disk::default() }
}

pub(super) fn survey(world: &mut World, serials: &[&str], is_outdated: bool) {
    let mut survey = Survey::default();
    survey.disks.extend(serials.iter().map(|it| SurveyedDisk::unexamined(disk(it))));
    survey.is_outdated = is_outdated;
    observe(world, Observation::Surveyed { survey, missing: Vec::new(), fates: Vec::new() });
}

/// A rebuild of a system on the disk `SYSTEM`, while its RAID step runs.
fn in_raid_step(priority: u32, request: DeploymentSpec) -> World {
    let mut world = World::available();
    order(&mut world, Action::Deploy(image("old").into()));
    world.begin(Step::WriteImage);
    survey(&mut world, &["SYSTEM", "DATA"], false);
    observe(&mut world, Observation::RootDisk(disk("SYSTEM")));
    world.settle();
    let step = RequestedStep { priority, ..raid_step(true) };
    rebuild(&mut world, DeploymentSpec { deploy_steps: vec![step], ..request });
    let mut steps = world.node().plan.iter().flat_map(|it| &it.steps).map(|it| &it.step);
    let step = steps.find(|it| it.interface() == "raid").unwrap().clone();
    world.begin(step);
    world
}

fn complete(world: &mut World, root_serial: Option<&str>) {
    let root_device = root_serial.and_then(|it| json!({ "serial": it }).as_object().cloned());
    let volumes = Volumes { volumes: Vec::new(), has_changed: true, root_device };
    world.report(StepReport::Completed(Box::new(StepResult::Volumes(volumes))));
}

#[test]
fn deployment_without_own_hints_goes_to_its_root_volume() {
    for (request, expected) in [(image("new"), "ROOT"), (hinted("SYSTEM", image("new")), "SYSTEM")]
    {
        let mut world = in_raid_step(90, request);
        complete(&mut world, Some("ROOT"));
        assert_eq!(world.node().deployment.as_ref().unwrap().spec.root_device["serial"], expected);
    }
}

#[test]
fn step_after_the_write_keeps_the_volume_of_the_system() {
    for (priority, kept) in [(90, 0), (70, 1)] {
        let world = in_raid_step(priority, image("new"));
        assert_eq!(disk::queries::system_disks(&world.state, world.node()).unwrap().len(), kept);
    }
}

#[test]
fn disk_is_chosen_again_after_a_change_of_volumes() {
    let mut world = in_raid_step(90, image("new"));
    complete(&mut world, None);
    assert_eq!(world.state.root_disk(world.node()), None);
    let request = disk::queries::root_request(&world.state, world.node());
    assert_eq!(request.home_to_keep().unwrap().disk(), Some(&disk("SYSTEM")));
}
