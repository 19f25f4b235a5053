//! The recorded facts about a BMC, and the mode of each boot.

use bessemer_domain::CommandBody;
use bessemer_domain::boot::BootMode::{Bios, Uefi};
use bessemer_domain::boot::SeenBoot;
use bessemer_domain::boot::queries::boot_mode::{Purpose, choose};
use bessemer_domain::identity::{BootChangeCause, MachineFact};
use bessemer_domain::node::FieldChange;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::order::Action;
use bessemer_domain::plan::Step;

use crate::node_record::observe;
use crate::world::{World, node_id};

const SYSTEM: &str = "/redfish/v1/Systems/DGX";

/// The BMC shows legacy mode while the agent runs in UEFI mode.
const MISREPORTED: SeenBoot = SeenBoot::new(Uefi, Some(Bios));

pub(crate) fn scenario() -> World {
    let mut world = World::available();
    world.verb(Action::Manage).unwrap();
    world.settle();
    world.verb(Action::Provide).unwrap();
    world.begin(Step::EraseDevicesMetadata);
    // A conductor that takes over repeats these observations.
    for _ in 0..2 {
        observe(&mut world, Observation::SystemChosen(SYSTEM.to_owned()));
        observe(&mut world, Observation::BootSeen(MISREPORTED));
    }
    world.settle();
    world
}

#[test]
fn chosen_system_lasts_until_the_node_has_another_bmc() {
    let mut world = scenario();
    world.set_property("cpus", 4.into());
    assert_eq!(world.state.chosen_system(node_id()).unwrap(), SYSTEM);
    let changes = vec![
        FieldChange::Driver("redfish".to_owned()),
        FieldChange::DriverInfoKey("redfish_address".into(), Some("192.0.2.7".into())),
    ];
    world.register_for("c2", 2, &["redfish"]);
    world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
    assert_eq!(world.state.chosen_system(node_id()), None);
}

#[test]
fn seen_boot_lasts_until_another_mode_is_set() {
    let mut world = scenario();
    world.record(vec![MachineFact::BootMode(Uefi, BootChangeCause::Observed)]);
    assert_eq!(world.state.seen_boot(node_id()), Some(MISREPORTED));
    world.record(vec![MachineFact::BootMode(Bios, BootChangeCause::Deployment)]);
    assert_eq!(world.state.seen_boot(node_id()), None);
}

#[test]
fn boot_has_the_named_mode_or_else_the_machines() {
    let honest = |mode| Some(SeenBoot::new(mode, Some(mode)));
    // The BMC shows legacy mode in each case.
    for (named, seen, purpose, expected) in [
        ("", None, Purpose::Work, Bios),
        ("uefi", None, Purpose::Work, Uefi),
        ("uefi", None, Purpose::System(None), Uefi),
        ("uefi", None, Purpose::Request, Bios),
        ("", Some(MISREPORTED), Purpose::Work, Uefi),
        ("", Some(MISREPORTED), Purpose::Deployment(None), Uefi),
        ("", Some(MISREPORTED), Purpose::Request, Uefi),
        ("bios", Some(MISREPORTED), Purpose::Work, Bios),
        // Somebody has changed the mode in the firmware's menus.
        ("", honest(Uefi), Purpose::Work, Bios),
        // The node names the mode of its next deployment.
        ("uefi", honest(Bios), Purpose::System(None), Bios),
        ("uefi", None, Purpose::System(Some(Bios)), Bios),
    ] {
        let mut world = World::new();
        if !named.is_empty() {
            world.set_property("capabilities", format!("boot_mode:{named}").into());
        }
        let chosen = choose(world.node(), seen, Some(Bios), purpose).unwrap();
        assert_eq!(chosen, Some(expected), "{named} {seen:?} {purpose:?}");
    }
}
