//! The site's erase priorities, and the order of clean steps.

use bessemer_domain::CommandBody;
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::queries::warnings;
use bessemer_domain::order::{Action, Order};
use bessemer_domain::plan::cleaning::CleaningPolicy;
use bessemer_domain::plan::{PlanKind, Step};

use crate::world::{World, deployment};

/// The erase steps of the cleaning after an undeploy.
fn erase_steps(devices: Option<u32>, metadata: Option<u32>, node_erases: bool) -> Vec<String> {
    let mut world = World::active(deployment());
    let policy = CleaningPolicy {
        erase_devices_priority: devices,
        erase_devices_metadata_priority: metadata,
    };
    world.expect(CommandBody::ConfigureCleaning { policy });
    world.update(FieldChange::EraseDevices(node_erases)).unwrap();
    world.verb(Action::Undeploy).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Available);
    let plan = world.node().plan.as_ref().filter(|plan| plan.kind == PlanKind::Clean);
    let steps = plan.map_or(&[][..], |plan| &plan.steps[1..plan.steps.len() - 1]);
    steps.iter().map(|planned| format!("{} {}", planned.step.name(), planned.priority())).collect()
}

#[test]
fn cleaning_orders_and_omits_steps_by_priority() {
    assert_eq!(erase_steps(None, None, false), ["erase_devices_metadata 99"]);
    assert_eq!(erase_steps(Some(0), Some(10), false), ["erase_devices_metadata 10"]);
    assert_eq!(
        erase_steps(Some(500), None, false),
        ["erase_devices 500", "erase_devices_metadata 99"]
    );
    assert_eq!(erase_steps(Some(10), Some(0), false), ["erase_devices 10"]);
    assert_eq!(erase_steps(Some(0), Some(0), false), [""; 0]);
}

#[test]
fn node_erase_devices_overrides_site_policy() {
    assert_eq!(erase_steps(Some(0), Some(0), true), ["erase_devices 10"]);
}

#[test]
fn erasure_that_is_listed_before_a_deletion_runs_before_it() {
    use Step::{DeleteVolumes, EraseDevices, EraseDevicesMetadata};
    for (listed, expected, is_reordered) in [
        ([EraseDevices, DeleteVolumes], [EraseDevices, DeleteVolumes], false),
        ([EraseDevicesMetadata, DeleteVolumes], [EraseDevicesMetadata, DeleteVolumes], false),
        ([DeleteVolumes, EraseDevices], [DeleteVolumes, EraseDevices], false),
        ([EraseDevices, EraseDevicesMetadata], [EraseDevicesMetadata, EraseDevices], true),
    ] {
        let mut world = World::available();
        world.verb(Action::Manage).unwrap();
        world.settle();
        let verb = Action::Clean(listed.to_vec());
        let body = CommandBody::from(Order::new(world.subject, verb));
        let warnings = warnings::of_order(&world.state, world.node(), body.action().unwrap());
        assert_eq!(warnings.iter().any(|it| it.contains("in this order")), is_reordered);
        world.expect(body);
        let steps = &world.node().plan.as_ref().unwrap().steps;
        assert_eq!([&steps[1].step, &steps[2].step], expected.each_ref());
    }
}
