//! Groups that lease their nodes, grow, and replace a member.

use bessemer_domain::fitness::Severity;
use bessemer_domain::model::ids::AllocationId;
use bessemer_domain::network::port::PortSpec;
use bessemer_domain::order::queries::warnings::of_order;
use bessemer_domain::order::{Action, DeployOrder};
use bessemer_domain::plan::{Step, StepReport, StepResult};
use bessemer_domain::rollout::RolloutOptions;
use bessemer_domain::rollout::queries::{overdue_releases, turn_of};
use bessemer_domain::{CommandBody, Event};
use serde_json::json;
use uuid::Uuid;

use crate::allocation_groups::{allocate, fleet, node};
use crate::world::{Outcome, World, deployment};
use crate::{fitness, rollout_schedules, rollouts};

fn grow(world: &mut World, count: u64) -> Outcome {
    let id = |number| Uuid::from_u64_pair(world.commands.len() as u64, number).into();
    let allocations = (0..count).map(id).collect();
    world.send(CommandBody::GrowGroup { group: "job".to_owned(), allocations, ttl_seconds: None })
}

fn member(world: &World, number: usize) -> AllocationId {
    world.state.allocation_by_name(&format!("job-{number}").parse().unwrap()).unwrap().id
}

fn replace(world: &mut World, number: usize) -> Outcome {
    world.send(CommandBody::ReplaceAllocation { allocation: member(world, number), reason: None })
}

/// Each member's name, rack and address.
fn members(world: &World) -> String {
    let line = |it: &&bessemer_domain::allocation::Allocation| {
        let rack = &world.state.node(it.outcome.node().unwrap()).unwrap().spec.extra["rack"];
        let address = it.membership.as_ref().unwrap().address.map(|it| format!("@{it}"));
        let name = it.spec.name.as_ref().unwrap();
        format!("{name}:{}{}", rack.as_str().unwrap(), address.unwrap_or_default())
    };
    Vec::from_iter(world.state.allocation_group("job").iter().map(line)).join(" ")
}

fn leases(world: &World) -> Vec<String> {
    let lease = |event: &Event| match event {
        Event::LeaseStarted { project, .. } => Some(format!("+{project}")),
        Event::LeaseEnded { project } => Some(format!("-{project}")),
        _ => None,
    };
    world.events().filter_map(lease).collect()
}

fn run(world: &mut World, action: Action) {
    world.verb(action).unwrap();
    world.settle();
}

fn cabled(racks: &str) -> World {
    let mut world = fleet(racks);
    for number in 0..racks.len() {
        let spec =
            PortSpec::new(node(number), format!("52:54:00:00:00:0{number}").parse().unwrap());
        let port = Uuid::from_u128(0x900 + number as u128).into();
        world.expect(CommandBody::CreatePort { port, spec: Box::new(spec) });
    }
    world
}

pub(crate) fn scenario() -> World {
    let mut world = cabled("abc");
    world.verb(Action::Manage).unwrap();
    world.verb(Action::Provide).unwrap();
    world.begin(Step::TearDownCleaning);
    world.report(StepReport::Completed(Box::new(StepResult::AgentKept { idle_seconds: 3600 })));
    allocate(&mut world, 2, "name:job;owner:red;addresses:10.1.0.1-9/24;candidate:0;candidate:1");
    replace(&mut world, 1).unwrap();
    world.subject = node(1);
    run(&mut world, Action::Deploy(deployment().into()));
    world
}

#[test]
fn replaced_member_keeps_its_name_and_address_and_frees_its_unused_node() {
    let world = scenario();
    assert_eq!(members(&world), "job-1:c@10.1.0.2 job-2:b@10.1.0.3");
    assert_eq!(leases(&world), ["+red", "+red", "-red", "+red"]);
    let old = world.state.node(node(0)).unwrap();
    assert_eq!((old.critical_source(), &*old.spec.lessee), (Some("replaced"), ""));
    assert!(old.idle_timeout().is_some());
    let data =
        world.node().deployment.as_ref().unwrap().member.as_ref().unwrap().network_data.as_ref();
    let data = json!(data);
    assert_eq!(world.node().host_name(), "job-2");
    assert_eq!(data["links"][0]["ethernet_mac_address"], "52:54:00:00:00:01");
    let network = &data["networks"][0];
    assert_eq!([&network["ip_address"], &network["netmask"]], ["10.1.0.3", "255.255.255.0"]);
    assert_eq!(network["routes"][0]["gateway"], "10.1.0.1");
}

#[test]
fn lease_lasts_as_long_as_its_allocation() {
    let mut world = fleet("a");
    allocate(&mut world, 1, "name:job;owner:red");
    run(&mut world, Action::Manage);
    run(&mut world, Action::Provide);
    assert_eq!(world.node().spec.lessee, "red");
    world.expect(CommandBody::DeleteAllocation { allocation: world.node().allocation.unwrap() });
    allocate(&mut world, 1, "name:job;owner:blue");
    run(&mut world, Action::Deploy(deployment().into()));
    run(&mut world, Action::Rebuild(DeployOrder::repeat()));
    assert_eq!(world.node().spec.lessee, "blue");
    run(&mut world, Action::Undeploy);
    assert_eq!(leases(&world), ["+red", "-red", "+blue", "-blue"]);
}

#[test]
fn replaced_node_keeps_its_system_lease_and_address_until_it_is_undeployed() {
    let mut world = cabled("abc");
    allocate(&mut world, 2, "name:job;owner:red;addresses:10.1.0.2-4/24");
    run(&mut world, Action::Deploy(deployment().into()));
    replace(&mut world, 1).unwrap();
    assert!(world.node().deployment.is_some() && world.node().spec.lessee == "red");
    run(&mut world, Action::Rebuild(deployment().into()));
    assert_eq!(world.node().host_name(), "job-1");
    assert_eq!(world.state.values_of(&"group".parse().unwrap(), world.node()), ["job"]);
    let spare = world.state.node(node(2)).unwrap();
    let warnings = of_order(&world.state, spare, &Action::Deploy(deployment().into()));
    assert!(warnings.concat().contains("still has a system with the address 10.1.0.2"));
    assert!(replace(&mut world, 2).unwrap_err().to_string().contains("leaves 0"));
    run(&mut world, Action::Undeploy);
    assert_eq!(world.node().spec.lessee, "");
    fitness::alert(&mut world, "replaced", None);
    grow(&mut world, 1).unwrap();
    assert_eq!(members(&world), "job-1:c@10.1.0.2 job-2:b@10.1.0.3 job-3:a@10.1.0.4");
}

#[test]
fn group_grows_under_its_own_conditions_or_not_at_all() {
    for (racks, options, added, expected) in [
        ("aaabbbb", "same:extra.rack", 1, "job-1:a job-2:a job-3:a"),
        ("aaabbbb", "same:extra.rack", 2, "job-1:a job-2:a"),
        ("aaabbc", "spread:extra.rack", 1, "job-1:a job-2:b job-3:c"),
        ("aaabb", "spread:extra.rack;max:1", 1, "job-1:a job-2:b"),
        ("abbb", "select:extra.rack=b", 1, "job-1:b job-2:b job-3:b"),
        ("abc", "addresses:10.1.0.2-3/24", 1, "job-1:a@10.1.0.2 job-2:b@10.1.0.3"),
    ] {
        let mut world = cabled(racks);
        allocate(&mut world, 2, &format!("name:job;{options}"));
        grow(&mut world, added).ok();
        assert_eq!(members(&world), expected, "{options}");
    }
}

#[test]
fn spare_meets_the_conditions_of_the_group() {
    let mut world = fleet("aaaabbbbb");
    allocate(&mut world, 2, "name:job;same:extra.rack");
    world.subject = node(2);
    fitness::alert(&mut world, "dcgm", Some(Severity::Critical));
    replace(&mut world, 1).unwrap();
    assert_eq!(world.state.allocation(member(&world, 1)).unwrap().outcome.node(), Some(node(3)));
    replace(&mut world, 2).unwrap_err();
    for selector in ["group=job", "allocation in (job-1,job-2)", "availability=leased"] {
        let selector = selector.parse().unwrap();
        assert_eq!(world.state.nodes().filter(|it| world.state.selects(&selector, it)).count(), 2);
    }
}

#[test]
fn waiting_turn_is_shown_and_is_overdue_after_its_limit() {
    let (mut world, nodes) = rollouts::fleet(2);
    let options = RolloutOptions {
        waits_for_release: true,
        release_within_seconds: Some(60),
        ..Default::default()
    };
    rollout_schedules::create(&mut world, rollouts::spec(1, 1, 0), options, &nodes).unwrap();
    let states = |world: &World| {
        nodes
            .iter()
            .map(|id| turn_of(&world.state, *id).map_or("", |it| it.state))
            .collect::<Vec<_>>()
    };
    assert_eq!(states(&world), ["waiting", "pending"]);
    let by = turn_of(&world.state, nodes[0]).unwrap().release_by.unwrap();
    assert_eq!(overdue_releases(&world.state, world.state.now()), []);
    assert_eq!(overdue_releases(&world.state, by), [(rollouts::id(1), nodes[0])]);
    rollout_schedules::release(&mut world, nodes[0]).unwrap();
    assert_eq!(
        (states(&world), overdue_releases(&world.state, by)),
        (vec!["running", "pending"], vec![])
    );
    rollouts::succeed(&mut world, nodes[0]);
    assert_eq!(states(&world), ["", "waiting"]);
    rollouts::steer(&mut world, bessemer_domain::rollout::RolloutVerb::Abort).unwrap();
    assert_eq!(states(&world), ["", ""]);
}
