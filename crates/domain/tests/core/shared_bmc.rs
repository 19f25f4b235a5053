//! Two nodes that refer to the same system of the same BMC.

use bessemer_domain::identity::rules::check_bmc;
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::NodeSpec;
use bessemer_domain::order::Action;
use bessemer_domain::plan::Step;
use bessemer_domain::{CommandBody, State};
use uuid::Uuid;

use crate::world::World;

/// Creates a node from `DRIVER KEY=VALUE...`, and makes it the subject.
pub(crate) fn create(world: &mut World, number: u128, settings: &str) {
    let (driver, pairs) = settings.split_once(' ').unwrap();
    let pairs = pairs.split(' ').map(|pair| pair.split_once('=').unwrap());
    let driver_info = pairs.map(|(key, value)| (format!("{driver}_{key}"), value.into())).collect();
    let spec = Box::new(NodeSpec { driver: driver.to_owned(), driver_info, ..NodeSpec::default() });
    world.register_for("c1", 1, &["fake", "ipmi", "redfish"]);
    world.subject = NodeId::new(Uuid::from_u128(number));
    world.expect(CommandBody::CreateNode {
        node: world.subject,
        name: None,
        spec,
        ports: Vec::new(),
        has_system: false,
        has_automatic_lessee: false,
    });
}

#[test]
fn bmc_addresses_are_normalized_before_comparison() {
    let first = "redfish address=bmc system_id=/redfish/v1/Systems/1";
    let blade = "ipmi address=bmc bridging=single target_channel=7 target_address=0x82";
    for (one, other, is_shared) in [
        (first, "redfish address=https://BMC.:443/", true),
        (first, "redfish address=http://bmc:80/redfish/v1/Systems/1/", true),
        (first, "redfish address=bmc system_id=/redfish/v1/Systems/", true),
        (first, "ipmi address=bmc port=623", true),
        (first, "redfish address=bmc system_id=/redfish/v1/Systems/2", false),
        (first, "redfish address=bmc:8443", false),
        (first, "redfish address=bmc/rack2/redfish/v1", false),
        ("redfish address=[fd00:0::1]", "ipmi address=FD00::1", true),
        (blade, "ipmi address=bmc bridging=single target_channel=7 target_address=130", true),
        (blade, "ipmi address=bmc bridging=single target_channel=6 target_address=130", false),
        (blade, "ipmi address=bmc", false),
    ] {
        let mut world = World::new();
        create(&mut world, 1, one);
        create(&mut world, 2, other);
        let restored: State =
            serde_json::from_str(&serde_json::to_string(&world.state).unwrap()).unwrap();
        for state in [&world.state, &restored] {
            let failed = state.nodes().filter(|node| check_bmc(state, node).is_err()).count();
            assert_eq!(failed, if is_shared { 2 } else { 0 }, "{one}, {other}");
        }
        world.expect(CommandBody::DeleteNode { node: world.subject, expected_version: None });
        assert!(world.state.nodes().all(|node| check_bmc(&world.state, node).is_ok()));
    }
}

pub(crate) fn scenario() -> World {
    let mut world = World::new();
    for number in [1, 2] {
        create(&mut world, number, "ipmi address=bmc");
        world.verb(Action::Manage).unwrap();
        world.settle();
    }
    world.verb(Action::Provide).unwrap();
    world.begin(Step::PrepareCleaning);
    world
}

#[test]
fn plan_fails_without_touching_the_machine() {
    let world = scenario();
    assert_eq!(world.state.failure_reason(world.subject), Some("BMC_SHARED"));
    assert_eq!(world.effect_of("c1", 1), None, "not even the power is changed");
}
