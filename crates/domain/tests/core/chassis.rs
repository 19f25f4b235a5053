//! Chassis, and the nodes in them.

use bessemer_domain::model::ids::ChassisId;
use bessemer_domain::node::FieldChange;
use bessemer_domain::resource::Edit;
use bessemer_domain::resource::chassis::ChassisSpec;
use bessemer_domain::{CommandBody, ErrorKind};
use uuid::Uuid;

use crate::world::{Outcome, World, node_id};

fn id(number: u128) -> ChassisId {
    ChassisId::new(Uuid::from_u128(number))
}

fn put_into(world: &mut World, chassis: Option<ChassisId>) -> Outcome {
    let changes = vec![FieldChange::Chassis(chassis)];
    world.send(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes })
}

fn field_of(outcome: Outcome) -> String {
    let ErrorKind::Invalid(invalid) = outcome.unwrap_err() else { panic!("not `Invalid`") };
    invalid.field
}

#[test]
fn delete_rejects_chassis_that_has_nodes() {
    let mut world = World::new();
    assert_eq!(field_of(put_into(&mut world, Some(id(1)))), "spec.chassis_id");
    let create = Edit::Create { id: id(1), spec: Box::new(ChassisSpec::default()) };
    world.expect(CommandBody::Chassis(create));
    put_into(&mut world, Some(id(1))).unwrap();
    let delete = || CommandBody::Chassis(Edit::Delete { id: id(1) });
    assert_eq!(field_of(world.send(delete())), "chassis");
    put_into(&mut world, None).unwrap();
    world.expect(delete());
    assert!(world.state.chassis().get(id(1)).is_none());
}
