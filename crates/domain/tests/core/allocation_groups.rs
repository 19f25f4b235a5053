//! Groups of allocations, their selectors and placement, and expiry.

use std::collections::BTreeSet;
use std::time::Duration;

use bessemer_domain::allocation::{AddressRange, AllocationOutcome, AllocationSpec, GroupRequest};
use bessemer_domain::identity::MachineHealth;
use bessemer_domain::model::ids::{AllocationId, ConductorId, NodeId, NodeName};
use bessemer_domain::node::{FieldChange, NodeSpec};
use bessemer_domain::order::Action;
use bessemer_domain::rollout::RolloutVerb;
use bessemer_domain::site::SiteCommand;
use bessemer_domain::{Command, CommandBody, Timestamp};
use proptest::prelude::*;
use serde_json::json;
use uuid::Uuid;

use crate::world::{World, deployment};
use crate::{rollouts, shared_bmc};

const DAY: Duration = Duration::from_hours(24);

pub(crate) fn node(number: usize) -> NodeId {
    Uuid::from_u128(0x100 + number as u128).into()
}

/// One available node for each letter, which is its rack. Racks `a` and `b` are in room 1.
pub(crate) fn fleet(racks: &str) -> World {
    let mut world = World::new();
    for (number, rack) in racks.chars().enumerate() {
        let extra = json!({
            "rack": rack, "place": { "room": if rack < 'c' { 1.0 } else { 2.0 } },
            "example.org/tags": [rack, true], "labels": { "k8s.io/zone": rack },
        });
        let spec = Box::new(NodeSpec {
            driver: "fake".to_owned(),
            resource_class: "gold".to_owned(),
            traits: (number == 0).then(|| "CUSTOM_GPU".parse().unwrap()).into_iter().collect(),
            extra: serde_json::from_value(extra).unwrap(),
            ..NodeSpec::default()
        });
        let node = node(number);
        world.expect(CommandBody::CreateNode {
            node,
            name: None,
            spec,
            ports: Vec::new(),
            has_system: false,
            has_automatic_lessee: false,
        });
        world.expect(CommandBody::MakeAvailable { node });
    }
    world.subject = node(0);
    world
}

/// `options` has `KEY:VALUE` pairs, separated by semicolons.
pub(crate) fn request(world: &World, count: u64, options: &str) -> CommandBody {
    let mut request = GroupRequest::default();
    let id = |number| Uuid::from_u64_pair(world.commands.len() as u64, number).into();
    request.allocations = (0..count).map(id).collect();
    request.spec.resource_class = "gold".to_owned();
    for (key, value) in options.split(';').filter_map(|it| it.split_once(':')) {
        match key {
            "name" => request.spec.name = Some(NodeName::try_new(value).unwrap()),
            "class" => request.spec.resource_class = value.to_owned(),
            "owner" => request.spec.owner = value.to_owned(),
            "trait" => request.spec.traits = [value.parse().unwrap()].into(),
            "candidate" => request.spec.candidate_nodes.push(node(value.parse().unwrap())),
            "select" => request.placement.selector = value.parse().unwrap(),
            "same" => request.placement.same = Some(value.parse().unwrap()),
            "spread" => request.placement.spread = Some(value.parse().unwrap()),
            "max" => request.placement.max_per_value = Some(value.parse().unwrap()),
            "addresses" => {
                let range = AddressRange::try_new(value, "10.1.0.1", &[], String::new());
                request.addresses = Some(range.unwrap());
            }
            "ttl" => request.ttl_seconds = Some(value.parse().unwrap()),
            _ => panic!("{key}"),
        }
    }
    CommandBody::AllocateNodes { request: Box::new(request) }
}

/// The sorted racks of the new nodes, or `CONDITION leaves COUNT`, or another error.
pub(crate) fn allocate(world: &mut World, count: u64, options: &str) -> String {
    let before = all(world);
    if let Err(rejection) = world.send(request(world, count, options)) {
        assert_eq!(all(world), before);
        let command = world.commands.last().unwrap();
        let refused = world.state.check(command).unwrap_err();
        let fields = refused.metadata();
        return match fields.get("condition") {
            Some(condition) => format!("{condition} leaves {}", fields["found"]),
            None => rejection.to_string(),
        };
    }
    let new =
        world.state.nodes().filter(|it| it.allocation.is_some_and(|id| !before.contains(&id)));
    let mut racks: Vec<_> = new.map(|it| it.spec.extra["rack"].as_str().unwrap()).collect();
    racks.sort_unstable();
    racks.concat()
}

fn all(world: &World) -> BTreeSet<AllocationId> {
    world.state.allocations_after(None).map(|it| it.id).collect()
}

#[test]
fn lists_by_node_and_by_group_equal_a_filtered_scan() {
    let mut world = fleet("aaabb");
    assert_eq!(allocate(&mut world, 3, "name:big"), "aaa");
    assert_eq!(allocate(&mut world, 1, "name:small"), "b");
    let state = &world.state;
    assert_eq!(state.listed_allocations(None, None, Some("big")).count(), 3);
    for after in all(&world).into_iter().map(Some).chain([None]) {
        for node in state.nodes().map(|it| Some(it.id)).chain([None]) {
            for group in [None, Some("big"), Some("small"), Some("other")] {
                let scanned = state.allocations_after(after).filter(|it| {
                    let own = it.membership.as_ref().map(|it| &*it.group);
                    (node.is_none() || it.outcome.node() == node)
                        && (group.is_none() || own == group)
                });
                let listed = state.listed_allocations(after, node, group);
                assert!(listed.eq(scanned), "{after:?} {node:?} {group:?}");
            }
        }
    }
}

fn now(world: &World) -> Timestamp {
    world.commands.last().unwrap().at
}

/// Each command takes a second. Returns the number of allocations that remain.
fn expire(world: &mut World) -> usize {
    world.expect(CommandBody::ExpireAllocations { allocations: all(world) });
    all(world).len()
}

fn renew(world: &mut World, ttl_seconds: Option<u32>) {
    world.expect(CommandBody::RenewAllocations { allocations: all(world), ttl_seconds });
}

/// Returns the condition for which an allocation of Ironic's kind fails.
fn allocate_one(world: &mut World) -> Option<String> {
    let spec = Box::new(AllocationSpec { resource_class: "gold".into(), ..Default::default() });
    let allocation = Uuid::from_u128(world.commands.len() as u128).into();
    world.expect(CommandBody::CreateAllocation { allocation, spec, node: None });
    let AllocationOutcome::Error(error) = &world.state.allocation(allocation)?.outcome else {
        return None;
    };
    Some(error.strip_prefix("no node fits: condition `")?.split_once('`')?.0.to_owned())
}

pub(crate) fn scenario() -> World {
    let mut world = fleet("aabb");
    assert_eq!(allocate(&mut world, 3, "same:extra.rack"), "same leaves 2");
    assert_eq!(allocate(&mut world, 4, "select:!owner;spread:extra.rack"), "aabb");
    assert_eq!(allocate_one(&mut world).unwrap(), "unallocated");
    world.expect(CommandBody::DeleteAllocations { allocations: all(&world) });
    assert_eq!(allocate(&mut world, 2, "name:job;same:extra.rack;ttl:600"), "aa");
    renew(&mut world, Some(1));
    world.verb(Action::Deploy(deployment().into())).unwrap();
    assert_eq!(expire(&mut world), 1);
    assert_eq!(allocate(&mut world, 1, "ttl:600"), "a");
    world
}

#[test]
fn allocate_places_a_group_or_names_the_condition() {
    for (racks, count, options, expected) in [
        ("aabb", 3, "", "aab"),
        ("aabb", 5, "", "resource_class leaves 4"),
        ("aabb", 2, "trait:CUSTOM_GPU", "traits leaves 1"),
        ("aabb", 2, "candidate:3;candidate:3", "candidate_nodes leaves 1"),
        ("abc", 2, "class:;select:extra.rack!=b", "ac"),
        ("abc", 2, "select:trait!=CUSTOM_GPU,extra.missing!=1,!extra.missing,extra.place", "bc"),
        ("abc", 1, "select:extra.labels.k8s.io/zone=b", "b"),
        ("abc", 1, "select:extra.place.room=2", "c"),
        ("abc", 2, "select:extra.example.org/tags in (b,c)", "bc"),
        ("abc", 2, "select:extra.rack notin (a,b)", "selector leaves 1"),
        ("aaabbc", 2, "same:extra.rack", "bb"),
        ("aaabbc", 4, "same:extra.rack", "same leaves 3"),
        ("aa", 2, "same:extra.row", "placement_key leaves 0"),
        ("aa", 2, "same:extra.example.org/tags", "placement_key leaves 0"),
        ("aaabbc", 3, "spread:extra.rack", "abc"),
        ("aaabbc", 4, "spread:extra.rack", "aabc"),
        ("aaab", 4, "spread:extra.rack", "spread leaves 3"),
        ("aaab", 4, "spread:extra.rack;max:3", "aaab"),
        ("aabb", 3, "spread:extra.rack;max:1", "spread leaves 2"),
        ("aaa", 2, "spread:extra.rack", "spread leaves 1"),
        ("aaccd", 2, "same:extra.place.room;spread:extra.rack", "cd"),
        ("a", 0, "", "count `0` must be between 1 and 1000"),
        ("a", 1, "max:1", "max_per_value `1` needs `spread`"),
        ("a", 1, "ttl:0", "ttl_seconds `0` must be between one second and 366 days"),
    ] {
        assert_eq!(allocate(&mut fleet(racks), count, options), expected, "{racks} {options}");
    }
}

#[test]
fn spread_does_not_settle_for_fewer_racks_while_one_is_full() {
    let mut world = fleet("abbcc");
    assert_eq!(allocate(&mut world, 1, ""), "a");
    assert_eq!(allocate(&mut world, 3, "spread:extra.rack"), "spread leaves 2");
}

#[test]
fn refused_group_leaves_its_name_free() {
    let mut world = fleet("aaaaaa");
    assert_eq!(allocate(&mut world, 4, "name:first"), "aaaa");
    assert_eq!(allocate(&mut world, 4, "name:second"), "unallocated leaves 2");
    assert!(allocate(&mut world, 1, "name:first").contains("already used"));
    assert_eq!(allocate(&mut world, 2, "name:second"), "aa");
}

#[test]
fn shortage_of_a_project_counts_only_its_nodes() {
    let mut world = fleet("aaa");
    world.update(FieldChange::Owner("red".into())).unwrap();
    let body = request(&world, 2, "owner:red");
    assert_eq!(
        world.send_as(Some("red"), body).unwrap_err().to_string(),
        "condition `resource_class` leaves 1 of the 2 needed: a node must have the resource class \
         `gold`, and there are no others"
    );
    assert_eq!(allocate(&mut world, 3, ""), "owner leaves 2");
}

#[test]
fn critical_health_excludes_a_node_unless_the_setting_is_off() {
    let mut world = fleet("a");
    world.expect(CommandBody::SyncHealth {
        node: node(0),
        conductor: ConductorId::try_new("c1").unwrap(),
        incarnation: Uuid::from_u128(1).into(),
        health: MachineHealth::Critical,
        cause: None,
    });
    let values = [("allocations.exclude_critical_health".into(), Some("false".into()))].into();
    world.expect(CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values }] });
    assert_eq!(allocate(&mut world, 1, "ttl:1"), "a");
    assert_eq!(expire(&mut world), 0);
    let values = [("allocations.exclude_critical_health".into(), None)].into();
    world.expect(CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values }] });
    assert_eq!(allocate(&mut world, 1, ""), "health leaves 0");
    assert_eq!(allocate_one(&mut world).unwrap(), "health");
}

#[test]
fn expiry_waits_for_the_renewed_deadline_and_starts_no_work() {
    let mut world = fleet("a");
    allocate(&mut world, 1, "ttl:2");
    renew(&mut world, None);
    assert_eq!(expire(&mut world), 1);
    let before = world.history.len();
    assert_eq!(expire(&mut world), 0);
    let events: Vec<_> = world.events().skip(before).map(|it| it.name()).collect();
    assert_eq!(events, ["allocation.expired", "allocation.deleted", "node.returned"]);
}

#[test]
fn expiry_spares_a_node_that_was_deployed_or_adopted() {
    let spec = || Box::new(deployment());
    for verbs in [
        vec![Action::Deploy((*spec()).into()), Action::Abort],
        vec![Action::Manage, Action::Adopt((*spec()).into())],
    ] {
        let mut world = fleet("aa");
        allocate(&mut world, 2, "ttl:1");
        verbs.into_iter().for_each(|verb| drop(world.verb(verb).unwrap()));
        world.settle();
        world.send(CommandBody::DeleteAllocations { allocations: all(&world) }).unwrap_err();
        assert_eq!(all(&world).len(), 2);
        assert_eq!(expire(&mut world), 1);
        renew(&mut world, Some(1));
        assert_eq!(world.state.expiry(world.node().allocation.unwrap()), None);
    }
}

#[test]
fn expiry_spares_a_node_that_is_held_after_a_restore() {
    let mut world = fleet("a");
    allocate(&mut world, 1, "ttl:1");
    world.state.restore(Uuid::nil().into(), world.state.tip().revision, now(&world), "test");
    assert_eq!(expire(&mut world), 1);
}

#[test]
fn expiry_waits_for_a_rollout_that_has_yet_to_deploy_the_node() {
    let mut world = fleet("aa");
    allocate(&mut world, 2, "ttl:1");
    rollouts::create(&mut world, 1, &rollouts::spec(1, 1, 0), &[node(0), node(1)]).unwrap();
    assert_eq!(expire(&mut world), 2);
    rollouts::steer(&mut world, RolloutVerb::Abort).unwrap();
    assert_eq!(expire(&mut world), 1);
}

#[test]
fn expiry_keeps_the_holders_config_drive_from_the_next() {
    let mut world = fleet("a");
    allocate(&mut world, 1, "ttl:1");
    for key in ["configdrive", "root_device"] {
        world.update(FieldChange::InstanceInfoKey(key.into(), Some(json!({})))).unwrap();
    }
    assert_eq!(expire(&mut world), 0);
    assert_eq!(json!(world.node().spec.instance_info), json!({ "root_device": {} }));
}

#[test]
fn deleting_a_group_keeps_its_config_drive_from_the_next() {
    let mut world = fleet("a");
    allocate(&mut world, 1, "");
    world.update(FieldChange::InstanceInfoKey("configdrive".into(), Some(json!({})))).unwrap();
    world.expect(CommandBody::DeleteAllocation { allocation: world.node().allocation.unwrap() });
    assert!(world.node().spec.instance_info.is_empty());
}

#[test]
fn group_and_allocation_cannot_have_the_same_name() {
    let mut world = fleet("aaaaaa");
    allocate(&mut world, 2, "name:job");
    let name = Some(NodeName::try_new("job").unwrap());
    let spec = AllocationSpec { name, resource_class: "gold".into(), ..Default::default() };
    let allocation = Uuid::max().into();
    let refused =
        world.send(CommandBody::CreateAllocation { allocation, spec: spec.into(), node: None });
    assert!(refused.unwrap_err().to_string().contains("a group of allocations"));
    assert!(allocate(&mut world, 2, "name:job-1").contains("already used"));
}

#[test]
fn two_nodes_of_one_machine_count_once() {
    let mut world = fleet("");
    for number in [1, 2] {
        shared_bmc::create(&mut world, number, "redfish address=bmc");
        world.expect(CommandBody::MakeAvailable { node: world.subject });
    }
    assert_eq!(allocate(&mut world, 2, "class:;select:driver=redfish"), "duplicate leaves 1");
}

#[test]
fn new_leader_leaves_time_to_renew() {
    let mut world = fleet("a");
    allocate(&mut world, 1, "ttl:30");
    let overdue = |seconds| {
        world.state.overdue_allocations(now(&world) + DAY, Duration::from_secs(seconds)).len()
    };
    assert_eq!([overdue(29), overdue(30)], [0, 1]);
}

#[test]
fn wrong_clock_neither_ends_nor_prolongs_an_allocation() {
    let mut world = fleet("aa");
    allocate(&mut world, 1, "ttl:600");
    let body = request(&world, 1, "ttl:1");
    world.apply(Command::new(Uuid::max().into(), "test", now(&world) + DAY, body)).unwrap();
    assert_eq!(expire(&mut world), 2);
    world.expect(CommandBody::CorrectClock {});
    assert_eq!(expire(&mut world), 1);
}

proptest! {
    /// Compares with a search through all subsets.
    #[test]
    fn placement_is_refused_only_if_none_exists(
        racks in "[a-d]{1,7}",
        count in 1..5_u32,
        limit in 1..4_usize,
    ) {
        let is_valid = |chosen: &str| {
            chosen.len() == count as usize
                && (chosen.chars().all(|it| it < 'c') || chosen.chars().all(|it| it >= 'c'))
                && chosen.chars().all(|it| chosen.matches(it).count() <= limit)
        };
        let subset = |mask: u32| -> String {
            racks.char_indices().filter(|(at, _)| mask >> at & 1 == 1).map(|it| it.1).collect()
        };
        let options = format!("same:extra.place.room;spread:extra.rack;max:{limit}");
        let result = allocate(&mut fleet(&racks), count.into(), &options);
        if (0..128).any(|mask| is_valid(&subset(mask))) {
            prop_assert!(is_valid(&result), "{result}");
        } else {
            prop_assert!(result.contains("leaves"), "{result}");
        }
    }
}

#[test]
fn observed_node_is_not_allocated() {
    let mut world = fleet("a");
    let values = [("observe_only".into(), Some("true".into()))].into();
    world.expect(CommandBody::ChangeSite { changes: vec![SiteCommand::Set { values }] });
    assert_eq!(allocate(&mut world, 1, ""), "observe_only leaves 0");
    assert_eq!(allocate_one(&mut world).unwrap(), "observe_only");
}
