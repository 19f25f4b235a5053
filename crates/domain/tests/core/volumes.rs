//! Volume connectors and targets.

use bessemer_domain::model::ids::{VolumeConnectorId, VolumeTargetId};
use bessemer_domain::resource::Edit;
use bessemer_domain::resource::volume::{VolumeConnectorSpec, VolumeTargetSpec};
use bessemer_domain::{CommandBody, ErrorKind};
use serde_json::json;
use uuid::Uuid;

use crate::world::{Outcome, World, node_id};

pub(crate) fn connector() -> VolumeConnectorSpec {
    VolumeConnectorSpec {
        node: node_id(),
        connector_type: "iqn".to_owned(),
        connector_id: "iqn.2026-01.org.example:n1".to_owned(),
        extra: serde_json::Map::new(),
    }
}

pub(crate) fn target(boot_index: u32) -> VolumeTargetSpec {
    let properties = json!({"target_portal": "10.0.0.1:3260", "auth_password": "sealed"});
    VolumeTargetSpec {
        node: node_id(),
        volume_type: "iscsi".to_owned(),
        boot_index,
        volume_id: format!("volume-{boot_index}"),
        properties: properties.as_object().unwrap().clone(),
        extra: serde_json::Map::new(),
    }
}

pub(crate) fn connector_id(number: u128) -> VolumeConnectorId {
    VolumeConnectorId::new(Uuid::from_u128(number))
}

pub(crate) fn target_id(number: u128) -> VolumeTargetId {
    VolumeTargetId::new(Uuid::from_u128(number))
}

fn on_target(world: &mut World, edit: Edit<VolumeTargetSpec>) -> Outcome {
    world.send(CommandBody::VolumeTarget(edit))
}

fn field_of(outcome: Outcome) -> String {
    match outcome.unwrap_err() {
        ErrorKind::Invalid(invalid) => invalid.field,
        ErrorKind::AlreadyExists { field, .. } => field,
        other => panic!("{other}"),
    }
}

#[test]
fn connector_id_and_boot_index_are_unique() {
    let mut world = World::new();
    let create = |number| {
        let edit = Edit::Create { id: connector_id(number), spec: Box::new(connector()) };
        CommandBody::VolumeConnector(edit)
    };
    world.expect(create(1));
    assert_eq!(field_of(world.send(create(2))), "connector_id");
    for number in [0, 1] {
        let spec = Box::new(target(number));
        on_target(&mut world, Edit::Create { id: target_id(number.into()), spec }).unwrap();
    }
    let taken = Edit::Create { id: target_id(2), spec: Box::new(target(1)) };
    assert_eq!(field_of(on_target(&mut world, taken)), "boot_index");
    let moved =
        Edit::Update { id: target_id(0), expected_version: Some(1), spec: Box::new(target(2)) };
    on_target(&mut world, moved).unwrap();
    let again = Edit::Create { id: target_id(2), spec: Box::new(target(0)) };
    on_target(&mut world, again).unwrap();
    world.expect(CommandBody::DeleteNode { node: node_id(), expected_version: None });
    let left = world.state.volume_targets().iter().count();
    assert_eq!((left, world.state.volume_connectors().iter().count()), (0, 0));
}
