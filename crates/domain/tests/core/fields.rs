//! Node fields that forbid verbs, or that can change only in some states.

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::{FieldChange, NodeSpec, ProvisionState, Trait};
use bessemer_domain::order::{Action, DeployOrder};
use bessemer_domain::plan::Step;
use bessemer_domain::{CommandBody, ErrorKind, State};
use uuid::Uuid;

use crate::world::{Outcome, World, deployment, node_id};

fn update(world: &mut World, changes: Vec<FieldChange>) -> Outcome {
    world.send(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes })
}

fn refused_field(outcome: Outcome) -> String {
    match outcome.unwrap_err() {
        ErrorKind::Invalid(invalid) => invalid.field,
        other => panic!("{other}"),
    }
}

#[test]
fn protected_node_rejects_undeploy_rebuild_and_delete() {
    let protect = || {
        vec![FieldChange::Protected(true), FieldChange::ProtectedReason("the database".to_owned())]
    };
    let mut world = World::available();
    assert_eq!(refused_field(update(&mut world, protect())), "spec.protected");

    let mut world = World::active(deployment());
    update(&mut world, protect()).unwrap();
    let delete = CommandBody::DeleteNode { node: node_id(), expected_version: None };
    for outcome in [
        world.verb(Action::Undeploy),
        world.verb(Action::Rebuild(DeployOrder::repeat())),
        world.send(delete),
    ] {
        let refused = outcome.unwrap_err();
        assert!(matches!(refused, ErrorKind::Protected { .. }), "{refused}");
        assert!(refused.to_string().contains("is protected (the database)"), "{refused}");
    }
    update(&mut world, vec![FieldChange::Protected(false)]).unwrap();
    assert_eq!(world.node().spec.protected, None);
    world.verb(Action::Undeploy).unwrap();
}

#[test]
fn retired_node_is_not_offered_again() {
    let mut world = World::available();
    let retire = || vec![FieldChange::Retired(true), FieldChange::RetiredReason("old".to_owned())];
    update(&mut world, retire()).unwrap();
    assert_eq!(world.node().provision.state, ProvisionState::Manageable);

    let mut world = World::active(deployment());
    update(&mut world, retire()).unwrap();
    world.verb(Action::Undeploy).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Manageable);
    let refused = world.verb(Action::Provide).unwrap_err();
    assert!(refused.to_string().contains("is retired (old)"), "{refused}");

    // The same holds with automated cleaning disabled.
    let mut world = World::active(deployment());
    update(&mut world, retire()).unwrap();
    update(&mut world, vec![FieldChange::AutomatedClean(Some(false))]).unwrap();
    world.verb(Action::Undeploy).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Manageable);
}

#[test]
fn changing_resource_class_of_active_node_requires_maintenance() {
    let class = |name: &str| vec![FieldChange::ResourceClass(name.to_owned())];
    let mut world = World::active(deployment());
    update(&mut world, class("gold")).unwrap();
    assert_eq!(refused_field(update(&mut world, class("silver"))), "spec.resource_class");
    let reason = Some("moved".to_owned());
    let set = CommandBody::SetMaintenance { node: node_id(), expected_version: None, reason };
    world.expect(set);
    update(&mut world, class("silver")).unwrap();
}

#[test]
fn driver_info_update_is_refused_while_busy_except_in_inspect_wait() {
    let address =
        |to: &str| vec![FieldChange::DriverInfoKey("address".to_owned(), Some(to.into()))];
    let mut world = World::new();
    world.verb(Action::Manage).unwrap();
    let refused = update(&mut world, address("a")).unwrap_err();
    assert!(matches!(refused, ErrorKind::Busy { .. }), "{refused}");
    world.settle();
    world.verb(Action::Inspect).unwrap();
    world.begin(Step::PrepareInspection);
    assert_eq!(world.node().provision.state, ProvisionState::InspectWait);
    update(&mut world, address("b")).unwrap();
}

#[test]
fn traits_are_set_individually_and_limited_in_number() {
    let named = |name: String| name.parse::<Trait>().unwrap();
    let mut world = World::new();
    update(&mut world, vec![FieldChange::Trait(named("CUSTOM_A".into()), true)]).unwrap();
    update(&mut world, vec![FieldChange::Trait(named("CUSTOM_B".into()), true)]).unwrap();
    update(&mut world, vec![FieldChange::Trait(named("CUSTOM_A".into()), false)]).unwrap();
    let held: Vec<_> = world.node().spec.traits.iter().map(Trait::as_str).collect();
    assert_eq!(held, ["CUSTOM_B"]);
    let many = (0..51).map(|number| named(format!("CUSTOM_{number}"))).collect();
    assert_eq!(refused_field(update(&mut world, vec![FieldChange::Traits(many)])), "spec.traits");
}

#[test]
fn system_uuid_lookup_ignores_case() {
    let is =
        |uuid: &str| vec![FieldChange::PropertiesKey("system_uuid".to_owned(), Some(uuid.into()))];
    let found = |state: &State, uuid: &str| state.nodes_by_system_uuid(uuid).count();
    let mut world = World::new();
    update(&mut world, is("6B1C")).unwrap();
    let stored = serde_json::to_vec(&world.state).unwrap();
    let read: State = serde_json::from_slice(&stored).unwrap();
    assert_eq!((found(&world.state, "6b1C"), found(&read, "6b1c")), (1, 1));
    update(&mut world, is("77aa")).unwrap();
    assert_eq!((found(&world.state, "6b1c"), found(&world.state, "77aa")), (0, 1));
    world.expect(CommandBody::DeleteNode { node: node_id(), expected_version: None });
    assert_eq!(found(&world.state, "77aa"), 0);
}

#[test]
fn parent_must_exist_form_no_cycle_and_outlive_its_children() {
    let parent_of = |parent| vec![FieldChange::ParentNode(Some(parent))];
    let mut world = World::new();
    let missing = NodeId::new(Uuid::from_u128(0xdead));
    assert_eq!(refused_field(update(&mut world, parent_of(missing))), "spec.parent_node");
    assert_eq!(refused_field(update(&mut world, parent_of(node_id()))), "spec.parent_node");

    let child = NodeId::new(Uuid::from_u128(0x0b));
    let parent_node = Some(node_id());
    let spec = NodeSpec { driver: "fake".to_owned(), parent_node, ..NodeSpec::default() };
    let (name, ports, spec) = (None, Vec::new(), Box::new(spec));
    world.expect(CommandBody::CreateNode {
        node: child,
        name,
        spec,
        ports,
        has_system: false,
        has_automatic_lessee: false,
    });
    let children: Vec<_> = world.state.children_of(node_id()).map(|node| node.id).collect();
    assert_eq!(children, [child]);
    assert_eq!(refused_field(update(&mut world, parent_of(child))), "spec.parent_node");
    let delete = |node| CommandBody::DeleteNode { node, expected_version: None };
    assert_eq!(refused_field(world.send(delete(node_id()))), "node");
    // A deserialized state has the index of children too.
    let stored = serde_json::to_vec(&world.state).unwrap();
    let read: State = serde_json::from_slice(&stored).unwrap();
    assert_eq!(read.children_of(node_id()).count(), 1);
    world.expect(delete(child));
    assert_eq!(world.state.children_of(node_id()).count(), 0);
    world.expect(delete(node_id()));
}
