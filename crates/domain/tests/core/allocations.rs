//! Allocations across the node lifecycle: a node records the allocation that holds it, and a free
//! node can be allocated.

use std::collections::BTreeMap;

use bessemer_domain::allocation::{AllocationOutcome, AllocationSpec};
use bessemer_domain::model::JsonMap;
use bessemer_domain::model::ids::{AllocationId, NodeId, NodeName};
use bessemer_domain::node::{FieldChange, NodeSpec, ProvisionState};
use bessemer_domain::order::Action;
use bessemer_domain::{CommandBody, ErrorKind, State};
use proptest::prelude::*;
use uuid::Uuid;

use crate::world::{World, deployment};

fn node(number: u128) -> NodeId {
    NodeId::new(Uuid::from_u128(0x100 + number))
}

fn allocation(number: u128) -> AllocationId {
    AllocationId::new(Uuid::from_u128(0x200 + number))
}

/// Nodes of class `gold`, offered in this order.
fn offered(count: u128) -> World {
    let mut world = World::new();
    for number in 0..count {
        let spec = NodeSpec {
            driver: "fake".to_owned(),
            resource_class: "gold".to_owned(),
            automated_clean: Some(false),
            ..NodeSpec::default()
        };
        let (node, name, ports, spec) = (node(number), None, Vec::new(), Box::new(spec));
        world.expect(CommandBody::CreateNode {
            node,
            name,
            spec,
            ports,
            has_system: false,
            has_automatic_lessee: false,
        });
        world.subject = node;
        world.verb(Action::Manage).unwrap();
        world.settle();
        world.verb(Action::Provide).unwrap();
    }
    world
}

fn allocate(world: &mut World, number: u128) -> Option<NodeId> {
    allocate_for(world, number, "")
}

fn allocate_for(world: &mut World, number: u128, owner: &str) -> Option<NodeId> {
    let (resource_class, owner) = ("gold".to_owned(), owner.to_owned());
    let spec = AllocationSpec { resource_class, owner, ..AllocationSpec::default() };
    let (allocation, spec, node) = (allocation(number), Box::new(spec), None);
    world.expect(CommandBody::CreateAllocation { allocation, spec, node });
    world.state.allocation(allocation).unwrap().outcome.node()
}

fn delete(world: &mut World, number: u128) -> Result<(), ErrorKind> {
    world.send(CommandBody::DeleteAllocation { allocation: allocation(number) }).map(drop)
}

fn backfill(world: &mut World, number: u128, of: NodeId) -> Result<(), ErrorKind> {
    let (allocation, spec) = (allocation(number), Box::new(AllocationSpec::default()));
    world.send(CommandBody::CreateAllocation { allocation, spec, node: Some(of) }).map(drop)
}

#[test]
fn allocation_matches_lessee_not_owner() {
    let mut world = offered(1);
    let changes =
        vec![FieldChange::Owner("theirs".to_owned()), FieldChange::Lessee("ours".to_owned())];
    let update = CommandBody::UpdateNode { node: node(0), expected_version: None, changes };
    world.expect(update);
    assert_eq!(allocate_for(&mut world, 1, "theirs"), None);
    assert_eq!(allocate_for(&mut world, 2, ""), None);
    assert_eq!(allocate_for(&mut world, 3, "ours"), Some(node(0)));
}

#[test]
fn allocation_takes_oldest_offer_and_delete_frees_the_node() {
    let mut world = offered(2);
    assert_eq!(allocate(&mut world, 1), Some(node(0)));
    assert_eq!(allocate(&mut world, 2), Some(node(1)));
    assert_eq!(allocate(&mut world, 3), None);
    let AllocationOutcome::Error(why) = &world.state.allocation(allocation(3)).unwrap().outcome
    else {
        panic!("the allocation succeeded")
    };
    assert!(why.starts_with("no node fits: condition `unallocated` leaves 0"), "{why}");
    // Deleting a failed allocation frees no node.
    delete(&mut world, 3).unwrap();
    delete(&mut world, 1).unwrap();
    assert_eq!(allocate(&mut world, 4), Some(node(0)));
    assert!(delete(&mut world, 1).is_err(), "already deleted");
}

#[test]
fn undeploy_deletes_allocation_and_delete_is_refused_while_active() {
    let mut world = offered(1);
    allocate(&mut world, 1);
    world.subject = node(0);
    world.verb(Action::Deploy(deployment().into())).unwrap();
    world.settle();
    assert!(matches!(delete(&mut world, 1), Err(ErrorKind::IllegalTransition { .. })));
    world.verb(Action::Undeploy).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Available);
    assert_eq!(world.node().allocation, None);
    assert!(world.state.allocation(allocation(1)).is_none());
    assert_eq!(allocate(&mut world, 2), Some(node(0)));
}

#[test]
fn backfill_accepts_available_or_active_node_and_reused_id() {
    let mut world = offered(1);
    world.subject = node(0);
    for _deployment in 0..2 {
        backfill(&mut world, 1, node(0)).unwrap();
        assert_eq!(world.node().allocation, Some(allocation(1)));
        assert!(backfill(&mut world, 2, node(0)).is_err(), "already allocated");
        world.verb(Action::Deploy(deployment().into())).unwrap();
        world.settle();
        world.verb(Action::Undeploy).unwrap();
        world.settle();
        assert_eq!(world.node().allocation, None);
    }
    world.verb(Action::Deploy(deployment().into())).unwrap();
    world.settle();
    backfill(&mut world, 2, node(0)).unwrap();
}

/// Asserts that allocations and nodes refer to each other, that no node is allocated twice, and
/// that free nodes are offered oldest first.
fn check(state: &State) {
    let mut holders = BTreeMap::new();
    for allocation in state.allocations_after(None) {
        if let Some(node) = allocation.outcome.node() {
            assert_eq!(holders.insert(node, allocation.id), None, "allocated twice");
        }
    }
    for node in state.nodes() {
        assert_eq!(node.allocation, holders.get(&node.id).copied(), "{node:?}");
    }
    let queue: Vec<_> = state.offered("gold").map(|node| node.id).collect();
    let mut free: Vec<_> = state.nodes().filter(|it| it.spec.resource_class == "gold").collect();
    free.retain(|node| node.is_offered());
    free.sort_by_key(|node| (node.provision.since, node.id));
    assert_eq!(queue, free.iter().map(|node| node.id).collect::<Vec<_>>());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 100, ..ProptestConfig::default() })]

    #[test]
    fn random_commands_never_allocate_a_node_twice(
        moves in prop::collection::vec((0_u8..9, 0_u128..3), 0..80),
    ) {
        let mut world = offered(3);
        let mut requests = 0;
        for (what, which) in moves {
            world.subject = node(which);
            let alive = world.state.node(world.subject).is_some();
            match what {
                0 | 1 => {
                    requests += 1;
                    let free = world.state.offered("gold").count();
                    let given = allocate(&mut world, requests);
                    prop_assert_eq!(given.is_some(), free > 0);
                }
                2 => drop(delete(&mut world, which + requests.saturating_sub(3))),
                3 => drop(world.verb(Action::Deploy(deployment().into()))),
                4 => drop(world.verb(Action::Undeploy)),
                5 => drop(world.verb(Action::Manage)),
                6 => drop(world.verb(Action::Provide)),
                7 => {
                    let reason = (requests % 2 == 0).then(|| "a look".to_owned());
                    let (node, expected_version) = (world.subject, None);
                    drop(world.send(CommandBody::SetMaintenance { node, expected_version, reason }));
                }
                _ if alive => world.settle(),
                _ => {}
            }
            check(&world.state);
        }
        let stored = serde_json::to_vec(&world.state).unwrap();
        let read: State = serde_json::from_slice(&stored).unwrap();
        check(&read);
        prop_assert_eq!(serde_json::to_vec(&read).unwrap(), stored);
    }
}

#[test]
fn rename_keeps_allocation_names_unique() {
    let mut world = offered(2);
    let nodes = [allocate(&mut world, 1), allocate(&mut world, 2)];
    let name = |name: &str| NodeName::try_new(name).unwrap();
    let mut rename = |number, to: &str, expected_version| {
        let (allocation, name, extra) = (allocation(number), Some(name(to)), JsonMap::new());
        world.send(CommandBody::UpdateAllocation { allocation, expected_version, name, extra })
    };
    rename(1, "web", Some(1)).unwrap();
    rename(1, "web", None).unwrap();
    assert!(matches!(rename(2, "web", None), Err(ErrorKind::AlreadyExists { .. })));
    assert!(matches!(rename(1, "db", Some(1)), Err(ErrorKind::VersionConflict { .. })));
    rename(1, "db", Some(2)).unwrap();
    rename(2, "web", None).unwrap();
    let node_of = |named| world.state.allocation_by_name(&name(named)).unwrap().outcome.node();
    assert_eq!([node_of("db"), node_of("web")], nodes);
}
