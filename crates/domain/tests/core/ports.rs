//! Port updates.

use bessemer_domain::model::ids::PortId;
use bessemer_domain::network::port::{LinkKey, MacAddress, PortChange, PortSpec};
use bessemer_domain::{CommandBody, ErrorKind, State};
use serde_json::json;
use uuid::Uuid;

use crate::world::{Outcome, World, node_id};

fn id(number: u128) -> PortId {
    PortId::new(Uuid::from_u128(number))
}

fn address(last: u8) -> MacAddress {
    format!("52:54:00:00:00:{last:02}").parse().unwrap()
}

/// A node with ports 1 and 2.
fn world() -> World {
    let mut world = World::new();
    for number in [1, 2] {
        let spec = Box::new(PortSpec::new(node_id(), address(number)));
        world.expect(CommandBody::CreatePort { port: id(number.into()), spec });
    }
    world
}

fn update(world: &mut World, version: Option<u64>, changes: Vec<PortChange>) -> Outcome {
    world.send(CommandBody::UpdatePort { port: id(1), expected_version: version, changes })
}

#[test]
fn update_reindexes_port_by_new_address() {
    let mut world = world();
    update(&mut world, None, vec![PortChange::Address(address(3))]).unwrap();
    let with = |number| LinkKey::Address(address(number));
    assert!(world.state.ports().find(&with(1)).is_none());
    let port = world.state.ports().find(&with(3)).unwrap();
    assert_eq!((port.id, port.version), (id(1), 2));
    assert!(port.updated_at > port.created_at);
    assert_eq!(world.state.ports().of(node_id()).count(), 2);
    let again: State = serde_json::from_value(json!(world.state)).unwrap();
    assert_eq!(again.ports().find(&with(3)), Some(port));
}

#[test]
fn update_rejects_duplicate_address_stale_version_and_unknown_port() {
    let mut world = world();
    let taken = update(&mut world, None, vec![PortChange::Address(address(2))]).unwrap_err();
    assert!(matches!(taken, ErrorKind::AlreadyExists { .. }), "{taken}");
    let old = update(&mut world, Some(9), vec![PortChange::PxeEnabled(false)]).unwrap_err();
    assert!(matches!(old, ErrorKind::VersionConflict { expected: 9, current: 1, .. }), "{old}");
    let changes = vec![PortChange::PxeEnabled(false)];
    let unknown = CommandBody::UpdatePort { port: id(9), expected_version: None, changes };
    assert!(matches!(world.send(unknown).unwrap_err(), ErrorKind::NotFound { .. }));
}

#[test]
fn update_merges_keys_and_emits_no_event_without_a_change() {
    let mut world = world();
    for key in ["rack", "unit"] {
        let change = PortChange::ExtraKey(key.to_owned(), Some(json!(7)));
        update(&mut world, None, vec![change]).unwrap();
    }
    let revision = world.state.tip().revision;
    update(&mut world, None, vec![PortChange::PxeEnabled(true)]).unwrap();
    assert_eq!(world.state.tip().revision, revision);
    assert_eq!(world.state.ports().get(id(1)).unwrap().spec.extra.len(), 2);
}
