//! One node holds each machine.

use bessemer_domain::bmc::PowerState;
use bessemer_domain::identity::SystemIdentity;
use bessemer_domain::model::Topic;
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId, PortId};
use bessemer_domain::network::port::MacAddress;
use bessemer_domain::node::observation::Observation;
use bessemer_domain::node::{FieldChange, NodeSpec, ProvisionState};
use bessemer_domain::order::Action;
use bessemer_domain::{CommandBody, State};
use serde_json::json;
use uuid::Uuid;

use super::{image, order};
use crate::node_record::{board, observe};
use crate::world::{Outcome, World};

fn id(number: u128) -> NodeId {
    NodeId::new(Uuid::from_u128(0x300 + number))
}

/// Creates a node in `enroll`, and makes it the subject.
fn create(world: &mut World, number: u128, address: &str) {
    world.register_for("c1", 1, &["fake", "ipmi"]);
    let spec = NodeSpec {
        driver: "ipmi".to_owned(),
        driver_info: json!({ "ipmi_address": address }).as_object().unwrap().clone(),
        automated_clean: Some(false),
        ..NodeSpec::default()
    };
    world.subject = id(number);
    let spec = Box::new(spec);
    world.expect(CommandBody::CreateNode {
        node: id(number),
        name: None,
        spec,
        ports: Vec::new(),
        has_system: false,
        has_automatic_lessee: false,
    });
}

fn provide(world: &mut World, number: u128, identity: SystemIdentity) {
    world.subject = id(number);
    order(world, Action::Manage);
    observe(world, Observation::BmcIdentity(identity));
    world.settle();
    order(world, Action::Provide);
}

fn deploy(world: &mut World, number: u128) -> ProvisionState {
    world.subject = id(number);
    order(world, Action::Deploy(image("os").into()));
    world.settle();
    world.node().provision.state
}

/// Node 1 is the older one, and node 2 is the first to record the machine.
fn pair(addresses: [&str; 2], identity: &SystemIdentity) -> World {
    let mut world = World::new();
    create(&mut world, 1, addresses[0]);
    create(&mut world, 2, addresses[1]);
    provide(&mut world, 2, identity.clone());
    provide(&mut world, 1, identity.clone());
    world
}

fn holders(world: &World) -> [Option<NodeId>; 2] {
    [1, 2].map(|number| world.state.duplicate(id(number)).map(|it| it.of))
}

fn accept(world: &mut World, identity: SystemIdentity, port: u128, force: bool) -> Outcome {
    let address: MacAddress = "52:54:00:00:00:01".parse().unwrap();
    let ports = vec![(PortId::new(Uuid::from_u128(0x400 + port)), address)];
    let node = world.subject;
    world.send(CommandBody::AcceptMachine { node, expected_version: None, identity, ports, force })
}

#[test]
fn machine_without_a_uuid_is_taken_from_its_node_only_by_force() {
    let sled = |serial| SystemIdentity::new("", ["chassis-7", serial]);
    let mut world = World::new();
    for (number, serial) in [(2, "sled-b"), (1, "sled-a")] {
        create(&mut world, number, serial);
        provide(&mut world, number, sled(serial));
    }
    for own in [sled("sled-new"), sled(""), SystemIdentity::default()] {
        accept(&mut world, own, 1, false).unwrap();
        for seen in [sled("sled-b"), SystemIdentity::new("", ["sled-b"])] {
            let error = accept(&mut world, seen, 1, false).unwrap_err();
            assert!(error.to_string().contains("--force"), "{error}");
        }
    }
    accept(&mut world, sled("sled-b"), 1, true).unwrap();
    world.subject = id(2);
    assert_eq!(world.node().machine.identity, SystemIdentity::default());
}

#[test]
fn node_that_recorded_a_machine_first_holds_it() {
    for (addresses, identity) in
        [(["bmc", "10.0.0.1"], board(1)), (["bmc", "BMC"], SystemIdentity::default())]
    {
        let mut world = pair(addresses, &identity);
        assert_eq!(holders(&world), [Some(id(2)), None]);
        assert_eq!(deploy(&mut world, 1), ProvisionState::DeployFailed);
        assert_eq!(world.state.failure_reason(id(1)), Some("BMC_SHARED"));
        assert_eq!(world.state.blocking_duplicate(id(1)).is_some(), identity.uuid.is_some());
        assert_eq!(deploy(&mut world, 2), ProvisionState::Active);
        assert!(world.state.blocking_duplicate(id(1)).is_some());
        assert_eq!(holders(&world), [Some(id(2)), None]);
    }
}

#[test]
fn observed_node_holds_its_machine_in_any_state() {
    for is_deployed in [false, true] {
        let mut world = pair(["bmc", "BMC"], &SystemIdentity::default());
        if is_deployed {
            deploy(&mut world, 2);
        }
        world.subject = id(1);
        world.update(FieldChange::DriverInfoKey("observe_only".into(), Some(true.into()))).unwrap();
        assert_eq!(holders(&world), [None, Some(id(1))]);
        world.expect(CommandBody::ResetObservedNode { node: id(1), expected_version: None });
        assert_eq!(holders(&world), [None, Some(id(1))]);
        assert!(world.state.blocking_duplicate(id(2)).unwrap().message.contains("observe_only"));
    }
}

#[test]
fn adoption_takes_a_free_machine_but_not_a_deployed_one() {
    for (is_deployed, expected) in [(false, [None, Some(id(1))]), (true, [Some(id(2)), None])] {
        let mut world = pair(["bmc", "10.0.0.1"], &board(1));
        if is_deployed {
            deploy(&mut world, 2);
        }
        world.subject = id(1);
        order(&mut world, Action::Manage);
        order(&mut world, Action::Adopt(image("os").into()));
        assert_eq!(holders(&world), expected);
        world.settle();
        assert_eq!(world.state.failure_reason(id(1)), is_deployed.then_some("BMC_SHARED"));
        if is_deployed {
            world.subject = id(2);
            order(&mut world, Action::Undeploy);
            world.settle();
            assert_eq!(holders(&world), expected, "a refused adoption takes nothing");
        }
    }
}

#[test]
fn mark_ends_with_its_cause_also_after_a_snapshot() {
    let mut world = pair(["bmc", "10.0.0.1"], &board(1));
    let stored = serde_json::to_string(&world.state).unwrap();
    world.state = serde_json::from_str::<State>(&stored).unwrap();
    world.expect(CommandBody::DeleteNode { node: id(2), expected_version: None });
    assert_eq!(holders(&world), [None, None]);

    let mut world = pair(["bmc", "10.0.0.1"], &board(1));
    world.set_property("system_serial", json!("twin"));
    assert_eq!(holders(&world), [None, None]);

    let mut world = pair(["bmc", "bmc"], &SystemIdentity::default());
    let address = FieldChange::DriverInfoKey("ipmi_address".to_owned(), Some(json!("other")));
    world.update(address).unwrap();
    assert_eq!(holders(&world), [None, None]);
}

#[test]
fn uuid_alone_protects_only_a_deployment() {
    let mut world = pair(["bmc", "10.0.0.1"], &SystemIdentity { serials: Vec::new(), ..board(1) });
    assert_eq!(holders(&world), [None, None]);
    deploy(&mut world, 2);
    assert_eq!(holders(&world), [Some(id(2)), None]);
}

#[test]
fn forced_power_sync_does_not_act_for_a_duplicate() {
    let mut world = pair(["bmc", "10.0.0.1"], &board(1));
    for (number, acts) in [(1, false), (2, true)] {
        world.subject = id(number);
        world.expect(CommandBody::SyncPower {
            node: id(number),
            version: world.node().version,
            conductor: ConductorId::try_new("c1").unwrap(),
            incarnation: Incarnation::new(Uuid::from_u128(1)),
            seen: Ok(PowerState::On),
            force: true,
        });
        assert_eq!(world.node().power.request.is_some(), acts);
    }
}

#[test]
fn blank_report_is_no_difference_but_another_sled_is() {
    let sled = |serials: &[&str]| SystemIdentity::new("", serials);
    let own = sled(&["chassis7", "board-a"]);
    let mut world = World::new();
    create(&mut world, 1, "bmc");
    provide(&mut world, 1, own.clone());
    for (seen, warns) in
        [(sled(&[]), false), (sled(&["chassis7"]), false), (sled(&["chassis7", "board-b"]), true)]
    {
        observe(&mut world, Observation::BmcIdentity(seen));
        assert_eq!(world.state.warnings(id(1)).contains_key(&Topic::Machine), warns);
        assert_eq!(world.node().machine.identity, own);
    }
}

/// Moves the board of node 1, with its port, into the deployed node 2.
pub(super) fn move_board(world: &mut World) {
    create(world, 1, "donor");
    provide(world, 1, board(1));
    accept(world, board(1), 1, false).unwrap();
    create(world, 2, "bmc");
    provide(world, 2, board(2));
    deploy(world, 2);
    accept(world, board(1), 2, false).unwrap_err();
    accept(world, board(1), 3, true).unwrap();
    assert_eq!(world.state.node(id(1)).unwrap().machine.identity, SystemIdentity::default());
    // The donor's address still reaches the board's BMC.
    world.subject = id(1);
    observe(world, Observation::BmcIdentity(board(1)));
}

#[test]
fn forced_accept_takes_the_identity_and_the_port_from_the_donor() {
    let mut world = World::new();
    move_board(&mut world);
    assert_eq!([1, 2].map(|it| world.state.ports().of(id(it)).count()), [0, 1]);
    assert_eq!(holders(&world), [Some(id(2)), None]);
}
