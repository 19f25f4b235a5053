//! Erase reports, step notes and cleaning runbooks.

use bessemer_domain::disk::erasure::{Erasure, Level, Medium, Outcome};
use bessemer_domain::node::FieldChange;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::order::Action;
use bessemer_domain::plan::Step;
use bessemer_domain::{CommandBody, State};
use serde_json::json;

use crate::world::{World, deployment, inventory, node_id, requested};

fn observe(world: &mut World, observation: Observation) {
    world.expect(CommandBody::Observe {
        node: node_id(),
        epoch: world.node().epoch(),
        observation: Box::new(observation),
    });
}

pub(crate) fn scenario() -> World {
    let mut world = World::active(deployment());
    let steps = [
        requested("reboot", 90),
        requested("erase_devices_metadata", 80),
        requested("clear_tpm", 70),
    ];
    let spec =
        serde_json::from_value(json!({"kind": "runbook", "name": "CUSTOM_A", "steps": steps}))
            .unwrap();
    world.expect(CommandBody::CreateTemplate { template: uuid::Uuid::from_u128(9).into(), spec });
    world.update(FieldChange::Trait("CUSTOM_A".parse().unwrap(), true)).unwrap();
    world
        .update(FieldChange::DriverInfoKey("cleaning_runbook".into(), Some("CUSTOM_A".into())))
        .unwrap();
    world.set_property("erase_minimum_level", "clear".into());
    world.verb(Action::Undeploy).unwrap();
    world.begin(Step::EraseDevices);
    let plan = world.node().plan.as_ref().unwrap().id;
    let mut erasure = Erasure {
        media: vec![Medium::of(&inventory(1 << 30).disks[0]).with(Outcome::Erased, "")],
        ..Erasure::default()
    };
    erasure.media[0].level = Some(Level::Clear);
    // A conductor that takes over repeats these observations.
    for _ in 0..2 {
        observe(&mut world, Observation::MissingDrivers(vec!["network controller".into()]));
        observe(&mut world, Observation::StepNote { plan, index: 1, note: "skipped sdb".into() });
        observe(&mut world, Observation::Erased(plan, erasure.clone()));
    }
    world.begin(Step::EraseDevicesMetadata);
    observe(&mut world, Observation::Erased(plan, Erasure::default()));
    world.settle();
    world
}

#[test]
fn runbook_keeps_its_order_and_cannot_remove_an_erase_step() {
    let world = scenario();
    let names: Vec<_> =
        world.node().plan.as_ref().unwrap().steps.iter().map(|it| it.step.name()).collect();
    assert_eq!(names[1..5], ["erase_devices", "reboot", "erase_devices_metadata", "clear_tpm"]);
}

#[test]
fn restore_marks_report_outdated() {
    let mut world = scenario();
    crate::occupants::restore(&mut world);
    assert!(world.state.last_erasure(node_id()).unwrap().is_outdated);
}

#[test]
fn full_report_is_recorded_once_and_kept_in_snapshot() {
    let mut world = scenario();
    let events: Vec<_> = world
        .history
        .iter()
        .filter(|it| it.record.event.name() == "node.erasure_recorded")
        .collect();
    let [event] = events[..] else { panic!("{} reports", events.len()) };
    let snapshot: State = serde_json::from_value(json!(world.state)).unwrap();
    let last = snapshot.last_erasure(node_id()).cloned().unwrap();
    assert_eq!(
        (last.revision, last.hash, last.is_outdated),
        (event.record.revision, event.hash, false)
    );
    assert_eq!(last.report.step, "deploy.erase_devices");
    assert!(!last.report.ordered_by.is_empty());
    assert_eq!(snapshot.step_notes(node_id()).len(), 1);
    world.verb(Action::Deploy(deployment().into())).unwrap();
    assert!(world.state.last_erasure(node_id()).unwrap().is_outdated);
}
