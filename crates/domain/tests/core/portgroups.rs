//! Port groups, and the ports in them.

use bessemer_domain::model::ids::{NodeId, NodeName, PortId, PortgroupId};
use bessemer_domain::network::port::{LinkKey, PortChange, PortSpec, check_link};
use bessemer_domain::network::portgroup::PortgroupSpec;
use bessemer_domain::node::NodeSpec;
use bessemer_domain::resource::Edit;
use bessemer_domain::{CommandBody, ErrorKind, State, Subject};
use serde_json::json;
use uuid::Uuid;

use crate::world::{Outcome, World, node_id};

pub(crate) fn group_id(number: u128) -> PortgroupId {
    PortgroupId::new(Uuid::from_u128(number))
}

fn port_id(number: u128) -> PortId {
    PortId::new(Uuid::from_u128(number))
}

pub(crate) fn group(node: NodeId, name: &str) -> PortgroupSpec {
    PortgroupSpec {
        node,
        address: None,
        name: Some(NodeName::try_new(name).unwrap()),
        mode: "802.3ad".to_owned(),
        standalone_ports_supported: true,
        properties: serde_json::Map::new(),
        physical_network: String::new(),
        category: String::new(),
        extra: serde_json::Map::new(),
    }
}

fn edit(world: &mut World, edit: Edit<PortgroupSpec>) -> Outcome {
    world.send(CommandBody::Portgroup(edit))
}

fn create(world: &mut World, number: u128, spec: PortgroupSpec) -> Outcome {
    edit(world, Edit::Create { id: group_id(number), spec: Box::new(spec) })
}

fn change(world: &mut World, port: u128, changes: Vec<PortChange>) -> Outcome {
    world.send(CommandBody::UpdatePort { port: port_id(port), expected_version: None, changes })
}

fn field_of(outcome: Outcome) -> String {
    match outcome.unwrap_err() {
        ErrorKind::Invalid(invalid) => invalid.field,
        ErrorKind::AlreadyExists { field, .. } => field,
        other => panic!("{other}"),
    }
}

/// Group 1 of the node, with ports 11 and 12.
fn world() -> World {
    let mut world = World::new();
    create(&mut world, 1, group(node_id(), "bond0")).unwrap();
    for number in [11_u128, 12] {
        let address = format!("52:54:00:00:00:{number:02}").parse().unwrap();
        let portgroup = Some(group_id(1));
        let spec = PortSpec { portgroup, ..PortSpec::new(node_id(), address) };
        world.expect(CommandBody::CreatePort { port: port_id(number), spec: Box::new(spec) });
    }
    world
}

#[test]
fn group_accepts_only_ports_of_its_node_and_network() {
    let mut world = world();
    let other = NodeId::new(Uuid::from_u128(0x0c));
    let spec = NodeSpec { driver: "fake".to_owned(), ..NodeSpec::default() };
    let ports = Vec::new();
    world.expect(CommandBody::CreateNode {
        node: other,
        name: None,
        spec: Box::new(spec),
        ports,
        has_system: false,
        has_automatic_lessee: false,
    });
    create(&mut world, 2, group(other, "bond1")).unwrap();
    for wrong in [2, 3] {
        let moved = change(&mut world, 11, vec![PortChange::Portgroup(Some(group_id(wrong)))]);
        assert_eq!(field_of(moved), "spec.portgroup_id");
    }
    let elsewhere = || vec![PortChange::PhysicalNetwork("storage".to_owned())];
    assert_eq!(field_of(change(&mut world, 11, elsewhere())), "spec.physical_network");

    // Changing the group's physical network also changes that of its ports.
    let spec =
        PortgroupSpec { physical_network: "storage".to_owned(), ..group(node_id(), "bond0") };
    let update = Edit::Update { id: group_id(1), expected_version: Some(1), spec: Box::new(spec) };
    let accepted = edit(&mut world, update).unwrap();
    assert_eq!(accepted.subject, Some(Subject::Portgroup(group_id(1))));
    let mut ports = world.state.ports().of(node_id());
    assert!(ports.all(|port| port.spec.physical_network == "storage"));
    assert_eq!(world.state.ports().get(port_id(12)).unwrap().version, 2);
}

#[test]
fn group_name_and_address_are_unique_and_node_is_immutable() {
    let mut world = world();
    let address = Some("52:54:00:00:00:20".parse().unwrap());
    create(&mut world, 2, PortgroupSpec { address, ..group(node_id(), "bond1") }).unwrap();
    let taken = PortgroupSpec { address, ..group(node_id(), "bond2") };
    assert_eq!(field_of(create(&mut world, 3, taken)), "address");
    assert_eq!(field_of(create(&mut world, 3, group(node_id(), "bond0"))), "name");
    assert_eq!(field_of(create(&mut world, 1, group(node_id(), "bond3"))), "id");
    let elsewhere = Box::new(group(NodeId::new(Uuid::from_u128(0x0c)), "bond0"));
    let update = Edit::Update { id: group_id(1), expected_version: None, spec: elsewhere };
    assert_eq!(field_of(edit(&mut world, update)), "spec.node_id");
    let stored: State = serde_json::from_value(json!(world.state)).unwrap();
    let key = LinkKey::Name(NodeName::try_new("bond1").unwrap());
    assert_eq!(stored.portgroups().find(&key).unwrap().id, group_id(2));
    assert_eq!(stored.portgroups().of(node_id()).count(), 2);
}

#[test]
fn group_is_deleted_only_when_empty_or_with_its_node() {
    let mut world = world();
    let delete = || Edit::Delete { id: group_id(1) };
    assert_eq!(field_of(edit(&mut world, delete())), "portgroup");
    for port in [11, 12] {
        change(&mut world, port, vec![PortChange::Portgroup(None)]).unwrap();
    }
    edit(&mut world, delete()).unwrap();
    assert_eq!(field_of(create(&mut world, 1, group(node_id(), "bond0"))), "id");

    create(&mut world, 2, group(node_id(), "bond0")).unwrap();
    change(&mut world, 11, vec![PortChange::Portgroup(Some(group_id(2)))]).unwrap();
    world.expect(CommandBody::DeleteNode { node: node_id(), expected_version: None });
    assert_eq!(
        (world.state.ports().iter().count(), world.state.portgroups().iter().count()),
        (0, 0)
    );
    let last: Vec<_> = world.events().map(|event| event.name()).collect();
    let expected = ["node.deleted", "port.deleted", "port.deleted", "portgroup.deleted"];
    assert_eq!(last[last.len() - 4..], expected);
    let subjects: Vec<_> = world.state.subjects().collect();
    assert!(subjects.contains(&Subject::Portgroup(group_id(2))), "its history is published");
}

#[test]
fn link_validation_requires_a_complete_endpoint() {
    for right in [
        json!({}),
        json!({"switch_id": "0a:1b:2c:3d:4e:5f", "port_id": "Ethernet3/1", "switch_info": "s"}),
        json!({"switch_id": "00000a1b2c3d4e5f", "port_id": "7"}),
        json!({"hostname": "dpu", "port_id": "rep0"}),
        json!({"network_type": "unmanaged"}),
    ] {
        check_link(right.as_object().unwrap()).unwrap();
    }
    for (wrong, field) in [
        (json!({"switch_id": "0a:1b:2c:3d:4e:5f"}), "spec.local_link_connection"),
        (json!({"port_id": "7"}), "spec.local_link_connection"),
        (json!({"network_type": "managed"}), "spec.local_link_connection"),
        (json!({"switch_id": "left", "port_id": "7"}), "spec.local_link_connection.switch_id"),
        (json!({"port_id": 7}), "spec.local_link_connection.port_id"),
        (json!({"colour": "red"}), "spec.local_link_connection.colour"),
    ] {
        assert_eq!(check_link(wrong.as_object().unwrap()).unwrap_err().field, field, "{wrong}");
    }
}
