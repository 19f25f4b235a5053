//! Rollouts: how they widen, when they stop, and that no node is ever started twice.

use std::collections::BTreeSet;

use bessemer_domain::deployment::{DeployInterface, DeploymentSpec};
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId, NodeName, RolloutId};
use bessemer_domain::node::{FieldChange, NodeSpec, ProvisionState};
use bessemer_domain::order::{Action, DeployOrder};
use bessemer_domain::plan::{Step, StepReport};
use bessemer_domain::rollout::queries::{due_checks, waiting_on};
use bessemer_domain::rollout::rules::stages;
use bessemer_domain::rollout::{
    self, HealthCheck, HealthCheckKind, Limits, Rollout, RolloutOptions, RolloutSpec, RolloutVerb,
    RolloutWork, Stage, Standing,
};
use bessemer_domain::{CommandBody, ErrorKind, Event, State, Subject};
use proptest::prelude::*;
use serde_json::json;
use uuid::Uuid;

use crate::world::{Outcome, World, deployment, with};

/// Creates `count` available nodes, named `m0`, `m1` and so on.
pub(crate) fn fleet(count: usize) -> (World, Vec<NodeId>) {
    let mut world = World::new();
    let nodes: Vec<_> =
        (0..count).map(|number| NodeId::new(Uuid::from_u128(0x100 + number as u128))).collect();
    for (number, node) in nodes.iter().enumerate() {
        world.subject = *node;
        let spec = NodeSpec {
            driver: "fake".to_owned(),
            automated_clean: Some(false),
            ..NodeSpec::default()
        };
        world.expect(CommandBody::CreateNode {
            node: *node,
            name: Some(NodeName::try_new(&format!("m{number}")).unwrap()),
            spec: Box::new(spec),
            ports: Vec::new(),
            has_system: false,
            has_automatic_lessee: false,
        });
        world.verb(Action::Manage).unwrap();
        world.settle();
        world.verb(Action::Provide).unwrap();
    }
    (world, nodes)
}

pub(crate) fn id(number: u128) -> RolloutId {
    RolloutId::new(Uuid::from_u128(0x900 + number))
}

pub(crate) fn spec(canary: u32, max_in_flight: u32, max_failed_percent: u32) -> RolloutSpec {
    RolloutSpec {
        limits: Limits { canary, max_in_flight, max_failed_percent },
        ..RolloutSpec::new(RolloutWork::Deploy(
            DeploymentSpec { image: None, deploy_interface: DeployInterface::Noop, ..deployment() }
                .into(),
        ))
    }
}

/// Adds a health check with a one-minute limit to `spec`.
pub(crate) fn checked(kind: HealthCheckKind, spec: RolloutSpec) -> RolloutSpec {
    RolloutSpec { health_check: Some(HealthCheck { kind, limit_seconds: 60 }), ..spec }
}

fn by_url(url: &str) -> HealthCheckKind {
    HealthCheckKind::Url(url.to_owned())
}

pub(crate) fn create(
    world: &mut World,
    number: u128,
    spec: &RolloutSpec,
    nodes: &[NodeId],
) -> Outcome {
    world.send(CommandBody::CreateRollout {
        rollout: id(number),
        spec: Box::new(spec.clone()),
        nodes: nodes.to_vec(),
        image_bytes: None,
        options: RolloutOptions::default(),
    })
}

pub(crate) fn steer(world: &mut World, verb: RolloutVerb) -> Outcome {
    world.send(CommandBody::SteerRollout { rollout: id(1), verb })
}

fn rollout(world: &World) -> &Rollout {
    world.state.rollout(id(1)).unwrap()
}

fn state_of(world: &World, node: NodeId) -> ProvisionState {
    world.state.node(node).unwrap().provision.state
}

/// Runs the node's deployment to completion.
pub(crate) fn succeed(world: &mut World, node: NodeId) {
    world.subject = node;
    world.settle();
}

/// Fails the node's next step.
pub(crate) fn fail(world: &mut World, node: NodeId) {
    world.subject = node;
    while world.node().claim.is_none() {
        assert!(world.work());
    }
    let (reason, message) = ("BAD".to_owned(), "the image is no good".to_owned());
    world.report(StepReport::Failed { reason, message });
}

/// The node of each deployment request, in order.
fn begun(world: &World) -> Vec<NodeId> {
    let requested = world.history.iter().filter_map(|event| match event.record.subject {
        Subject::Node(node) => {
            matches!(event.record.event, Event::DeploymentRequested { .. }).then_some(node)
        }
        _ => None,
    });
    requested.collect()
}

#[test]
fn rollout_starts_with_canary_and_widens_as_nodes_succeed() {
    let (mut world, nodes) = fleet(12);
    create(&mut world, 1, &spec(2, 5, 0), &nodes).unwrap();
    let mut widths = Vec::new();
    while let Some(node) = rollout(&world).in_flight.iter().next().copied() {
        widths.push(rollout(&world).in_flight.len());
        assert!(waiting_on(&world.state, rollout(&world)).unwrap().what.starts_with("node m"));
        succeed(&mut world, node);
    }
    assert_eq!(widths, [2, 1, 3, 4, 5, 5, 5, 5, 4, 3, 2, 1]);
    assert_eq!(begun(&world), nodes, "each node starts once, in order");
    assert_eq!(rollout(&world).standing, Standing::Completed);
    assert_eq!(waiting_on(&world.state, rollout(&world)), None);
    assert!(nodes.iter().all(|node| state_of(&world, *node) == ProvisionState::Active));
    let last = world.history.iter().rfind(|event| event.record.subject == Subject::Rollout(id(1)));
    assert_eq!(last.unwrap().record.actor, "test", "the actor is the rollout's creator");
}

#[test]
fn failed_canary_stops_rollout_until_resumed() {
    let (mut world, nodes) = fleet(4);
    create(&mut world, 1, &spec(1, 20, 100), &nodes).unwrap();
    fail(&mut world, nodes[0]);
    let Standing::Stopped(reason) = &rollout(&world).standing else { panic!("not stopped") };
    assert_eq!(reason, "the canary failed; the last one, m0: the image is no good");
    assert_eq!(begun(&world), nodes[..1]);
    let waits = waiting_on(&world.state, rollout(&world)).unwrap();
    assert_eq!(waits.what, "somebody to resume or abort it: it is stopped");

    let refused = steer(&mut world, RolloutVerb::Pause).unwrap_err();
    assert!(matches!(refused, ErrorKind::RolloutNotRunning { .. }), "{refused}");
    steer(&mut world, RolloutVerb::Resume).unwrap();
    assert_eq!(begun(&world), nodes[..2], "the next node becomes the canary");
    steer(&mut world, RolloutVerb::Abort).unwrap();
    succeed(&mut world, nodes[1]);
    assert_eq!((begun(&world).len(), rollout(&world).succeeded()), (2, 1), "no node starts");
    assert_eq!(waiting_on(&world.state, rollout(&world)), None);
    assert!(steer(&mut world, RolloutVerb::Resume).unwrap_err().to_string().contains("`aborted`"));
}

#[test]
fn rollout_stops_above_max_failed_percent() {
    let (mut world, nodes) = fleet(10);
    create(&mut world, 1, &spec(1, 3, 20), &nodes).unwrap();
    succeed(&mut world, nodes[0]);
    for node in &nodes[1..3] {
        fail(&mut world, *node);
        assert_eq!(rollout(&world).standing, Standing::Running);
    }
    fail(&mut world, nodes[3]);
    let Standing::Stopped(reason) = &rollout(&world).standing else { panic!("not stopped") };
    assert!(
        reason.starts_with("3 of 10 nodes failed, more than 20 %; the last one, m3"),
        "{reason}"
    );
    let in_flight = rollout(&world).in_flight.clone();
    assert_eq!(in_flight.len(), 1, "nodes in flight keep running");
    steer(&mut world, RolloutVerb::Resume).unwrap();
    assert_eq!(rollout(&world).in_flight.len(), 2, "one more than the number of successes");
    while let Some(node) = rollout(&world).in_flight.iter().next().copied() {
        succeed(&mut world, node);
    }
    assert_eq!(rollout(&world).standing, Standing::Completed);
    assert_eq!((rollout(&world).succeeded(), rollout(&world).failures.len()), (7, 3));
}

#[test]
fn pause_lets_nodes_in_flight_finish() {
    let (mut world, nodes) = fleet(3);
    create(&mut world, 1, &spec(1, 3, 0), &nodes).unwrap();
    steer(&mut world, RolloutVerb::Pause).unwrap();
    succeed(&mut world, nodes[0]);
    assert_eq!((begun(&world).len(), &rollout(&world).standing), (1, &Standing::Paused));
    steer(&mut world, RolloutVerb::Resume).unwrap();
    assert_eq!(begun(&world).len(), 3);
}

#[test]
fn rollout_skips_ineligible_nodes_with_a_reason() {
    let (mut world, nodes) = fleet(5);
    let set = |world: &mut World, node: NodeId, reason: &str| {
        let reason = Some(reason.to_owned());
        world.expect(CommandBody::SetMaintenance { node, expected_version: None, reason });
    };
    set(&mut world, nodes[0], "fan");
    world.subject = nodes[1];
    world.verb(Action::Manage).unwrap();
    create(&mut world, 2, &spec(1, 1, 0), &[nodes[2]]).unwrap();
    create(&mut world, 1, &spec(1, 1, 100), &nodes).unwrap();
    let plan = &rollout(&world).plan;
    assert_eq!(plan.nodes, nodes[3..]);
    let reasons: Vec<_> = plan.skipped.iter().map(|skipped| skipped.reason.as_str()).collect();
    assert!(reasons[0].contains("is in maintenance (fan)"), "{reasons:?}");
    assert!(reasons[1].contains("is `manageable`, which does not allow `deploy`"), "{reasons:?}");
    assert!(reasons[2].contains("is part of rollout"), "{reasons:?}");

    // A node that is set aside while it is pending is skipped.
    set(&mut world, nodes[4], "disk");
    succeed(&mut world, nodes[3]);
    assert_eq!((begun(&world).contains(&nodes[4]), rollout(&world).failures.len()), (false, 0));
    assert_eq!(rollout(&world).standing, Standing::Completed);

    let none = create(&mut world, 3, &spec(1, 1, 0), &nodes[..2]).unwrap_err().to_string();
    assert!(none.contains("nodes include no eligible node: node m0 is in"), "{none}");
}

#[test]
fn rollout_does_not_rebuild_protected_node() {
    let (mut world, nodes) = fleet(2);
    create(&mut world, 1, &spec(2, 2, 0), &nodes).unwrap();
    nodes.iter().for_each(|node| succeed(&mut world, *node));
    let changes = vec![FieldChange::Protected(true)];
    world.expect(CommandBody::UpdateNode { node: nodes[0], expected_version: None, changes });
    let rebuild = RolloutSpec { work: rebuild(), ..spec(1, 2, 0) };
    create(&mut world, 2, &rebuild, &nodes).unwrap();
    let plan = &world.state.rollout(id(2)).unwrap().plan;
    assert_eq!((&plan.nodes[..], plan.skipped.len()), (&nodes[1..], 1));
    assert!(plan.skipped[0].reason.contains("is protected"), "{}", plan.skipped[0].reason);
}

#[test]
fn rollout_skips_node_whose_disks_are_too_small() {
    let (mut world, nodes) = fleet(1);
    world.subject = nodes[0];
    world.verb(Action::Manage).unwrap();
    world.verb(Action::Inspect).unwrap();
    world.begin(Step::PrepareInspection);
    let result = crate::world::result_of(Step::PrepareInspection);
    world.report(StepReport::Completed(Box::new(result)));
    world.settle();
    world.verb(Action::Provide).unwrap();
    let plan = |bytes| {
        world.state.plan_rollout(&spec(1, 1, 0), &Default::default(), &nodes, bytes).unwrap()
    };
    assert_eq!(plan(None).nodes, nodes);
    assert_eq!(plan(Some(4 << 30)).nodes, nodes);
    let skipped = &plan(Some(5 << 30)).skipped[0];
    assert!(skipped.reason.contains("larger than the largest disk, /dev/sda"), "{skipped:?}");
}

#[test]
fn rollout_counts_aborted_rebuilt_or_deleted_node_as_failed() {
    let (mut world, nodes) = fleet(3);
    create(&mut world, 1, &spec(3, 3, 100), &nodes).unwrap();
    for node in &nodes {
        world.subject = *node;
        world.verb(Action::Abort).unwrap();
    }
    let rollout = rollout(&world);
    assert_eq!(rollout.standing, Standing::Completed);
    let reason = &rollout.failures[0].reason;
    assert!(reason.contains("deploy was ended by `abort`"), "{reason}");

    let rebuild = RolloutSpec { work: rebuild(), ..spec(3, 3, 100) };
    create(&mut world, 2, &checked(by_url("http://{name}/"), rebuild), &nodes).unwrap();
    succeed(&mut world, nodes[0]);
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    succeed(&mut world, nodes[1]);
    let reason = Some("gone".to_owned());
    world.expect(CommandBody::SetMaintenance { node: nodes[1], expected_version: None, reason });
    world.expect(CommandBody::DeleteNode { node: nodes[1], expected_version: None });
    let rollout = world.state.rollout(id(2)).unwrap();
    let reasons: Vec<_> = rollout.failures.iter().map(|it| it.reason.as_str()).collect();
    assert_eq!(reasons, ["was taken: it was given something else to do", "was deleted"]);
}

#[test]
fn url_health_check_decides_node_result() {
    let (mut world, nodes) = fleet(3);
    let kind = by_url("http://{name}.example/{id}");
    create(&mut world, 1, &checked(kind, spec(1, 2, 100)), &nodes).unwrap();
    let conductor = ConductorId::try_new("c1").unwrap();
    let due = |world: &World| due_checks(&world.state, &conductor).collect::<Vec<_>>();
    let report = |world: &mut World, node, failure: Option<&str>| {
        world.send(CommandBody::ReportHealth {
            rollout: id(1),
            node,
            conductor: conductor.clone(),
            incarnation: Incarnation::new(Uuid::from_u128(1)),
            failure: failure.map(str::to_owned),
        })
    };
    assert!(due(&world).is_empty());
    report(&mut world, nodes[0], None).unwrap_err();
    succeed(&mut world, nodes[0]);
    let [check] = &due(&world)[..] else { panic!("expected one due health check") };
    assert_eq!(check.kind, by_url(&format!("http://m0.example/{}", nodes[0])));
    let node = world.state.node(nodes[0]).unwrap();
    assert_eq!(check.until.since(node.provision.since).as_secs(), 60);
    let stage = stages(&world.state, rollout(&world)).next().unwrap().1;
    assert_eq!((stage, begun(&world).len()), (Stage::Checking, 1));
    let waits = waiting_on(&world.state, rollout(&world)).unwrap();
    assert!(waits.what.contains("http://m0.example/") && waits.until == Some(check.until));

    report(&mut world, nodes[0], None).unwrap();
    assert_eq!((due(&world).len(), begun(&world).len()), (0, 3));
    succeed(&mut world, nodes[1]);
    report(&mut world, nodes[1], Some("answers 503")).unwrap();
    assert_eq!(rollout(&world).failures[0].reason, "answers 503");
    report(&mut world, nodes[1], None).unwrap_err();
}

#[test]
fn call_back_decides_node_result() {
    let (mut world, nodes) = fleet(4);
    create(&mut world, 1, &checked(HealthCheckKind::CallBack {}, spec(1, 2, 100)), &nodes[..3])
        .unwrap();
    create(&mut world, 2, &checked(by_url("http://{name}/"), spec(1, 1, 0)), &nodes[3..]).unwrap();
    let call_back = |world: &mut World, number, node: usize, failure: Option<&str>| {
        let (rollout, node, failure) = (id(number), nodes[node], failure.map(str::to_owned));
        world.send(CommandBody::CallBack { rollout, node, failure }).map_err(|it| it.to_string())
    };
    let early = call_back(&mut world, 1, 0, None).unwrap_err();
    assert!(early.starts_with("node m0 is `deploying` in rollout"), "{early}");
    succeed(&mut world, nodes[0]);
    let waits = waiting_on(&world.state, rollout(&world)).unwrap();
    assert!(waits.what.contains("somebody to report by `rollout report`"), "{}", waits.what);
    assert!(waits.until.is_some());
    call_back(&mut world, 1, 0, None).unwrap();
    assert_eq!((rollout(&world).succeeded(), begun(&world).len()), (1, 4));
    succeed(&mut world, nodes[1]);
    call_back(&mut world, 1, 1, Some("the disk smokes")).unwrap();
    assert_eq!(rollout(&world).failures[0].reason, "the disk smokes");

    // Repeating a result changes nothing; the opposite result is rejected as too late.
    let before = world.history.len();
    call_back(&mut world, 1, 0, None).unwrap();
    call_back(&mut world, 1, 1, Some("it still does")).unwrap();
    let late = call_back(&mut world, 1, 1, None).unwrap_err();
    assert!(late.starts_with("node m1 is `failed`"), "{late}");
    assert_eq!(world.history.len(), before);
    succeed(&mut world, nodes[3]);
    let elsewhere = call_back(&mut world, 1, 3, None).unwrap_err();
    assert!(elsewhere.starts_with("node `m3` is not in rollout"), "{elsewhere}");
    let unexpected = call_back(&mut world, 2, 3, None).unwrap_err();
    assert!(unexpected.contains("has no health check by call-back"), "{unexpected}");
}

#[test]
fn health_check_kinds_are_validated_and_serialized() {
    let command = |name: &str| HealthCheckKind::Command(name.to_owned());
    let with = |kind| checked(kind, spec(1, 1, 0));
    for (kind, stored) in [
        (by_url("http://{name}/"), json!({"url": "http://{name}/", "limit_seconds": 60})),
        (command("web-answers.sh"), json!({"command": "web-answers.sh", "limit_seconds": 60})),
        (HealthCheckKind::CallBack {}, json!({"call_back": {}, "limit_seconds": 60})),
    ] {
        let spec = with(kind);
        spec.check().unwrap();
        assert_eq!(serde_json::to_value(&spec.health_check).unwrap(), stored);
        assert_eq!(serde_json::from_value::<HealthCheck>(stored).ok(), spec.health_check);
    }
    for name in ["", ".", "..", ".hidden", "../sh", "/bin/sh", "a b", "a;b", "é"] {
        let refused = with(command(name)).check().unwrap_err();
        assert_eq!((refused.field, refused.value), ("health_check.command".into(), name.into()));
    }
}

#[test]
fn finished_rollout_frees_its_name_and_oldest_are_pruned() {
    let (mut world, nodes) = fleet(1);
    let name = Some(NodeName::try_new("weekly").unwrap());
    let named = RolloutSpec { name, work: rebuild(), ..spec(1, 1, 0) };
    create(&mut world, 1, &spec(1, 1, 0), &nodes).unwrap();
    succeed(&mut world, nodes[0]);
    for number in 2..30 {
        create(&mut world, number, &named, &nodes).unwrap();
        let taken = create(&mut world, 99, &named, &nodes).unwrap_err();
        assert!(matches!(taken, ErrorKind::AlreadyExists { .. }), "{taken}");
        succeed(&mut world, nodes[0]);
    }
    assert_eq!(world.state.rollouts().count(), 20);
    assert_eq!(world.state.rollouts().next().unwrap().id, id(10));
    create(&mut world, 1, &named, &nodes).unwrap_err();
    assert!(
        world.state.version_of(&Subject::Rollout(id(1))) > 4,
        "a pruned rollout keeps its version"
    );
}

/// An action on a fleet during a rollout.
#[derive(Debug, Clone)]
enum Move {
    Work(usize),
    Fail(usize),
    Abort(usize),
    Rebuild(usize),
    Maintenance(usize, bool),
    Delete(usize),
    Steer(RolloutVerb),
}

fn moves() -> impl Strategy<Value = Vec<Move>> {
    let node = || 0..8_usize;
    let one = prop_oneof![
        30 => node().prop_map(Move::Work),
        3 => node().prop_map(Move::Fail),
        1 => node().prop_map(Move::Abort),
        1 => node().prop_map(Move::Rebuild),
        1 => (node(), any::<bool>()).prop_map(|(node, on)| Move::Maintenance(node, on)),
        1 => node().prop_map(Move::Delete),
        1 => Just(Move::Steer(RolloutVerb::Pause)),
        3 => Just(Move::Steer(RolloutVerb::Resume)),
    ];
    prop::collection::vec(one, 0..150)
}

fn apply_move(world: &mut World, nodes: &[NodeId], one: &Move) {
    let (Move::Work(at)
    | Move::Fail(at)
    | Move::Abort(at)
    | Move::Rebuild(at)
    | Move::Delete(at)
    | Move::Maintenance(at, _)) = one
    else {
        let Move::Steer(verb) = one else { unreachable!() };
        return drop(steer(world, *verb));
    };
    let node = nodes[*at];
    world.subject = node;
    if world.state.node(node).is_none() {
        return;
    }
    match one {
        Move::Work(_) => drop(world.work()),
        Move::Fail(_)
            if world.node().current_step().is_some() && world.node().maintenance.is_none() =>
        {
            fail(world, node);
        }
        Move::Abort(_) => drop(world.verb(Action::Abort)),
        Move::Rebuild(_) => drop(world.verb(Action::Rebuild(DeployOrder::repeat()))),
        Move::Maintenance(_, on) => drop(world.send(CommandBody::SetMaintenance {
            node,
            expected_version: None,
            reason: on.then(|| "random".to_owned()),
        })),
        Move::Delete(_) => {
            drop(world.send(CommandBody::DeleteNode { node, expected_version: None }));
        }
        Move::Fail(_) | Move::Steer(_) => {}
    }
}

/// Asserts the invariants of a rollout.
fn check(world: &World) {
    let rollout = rollout(world);
    let limits = rollout.spec.limits;
    let (in_flight, succeeded) = (rollout.in_flight.len(), rollout.succeeded());
    assert!(in_flight <= limits.max_in_flight as usize, "{rollout:?}");
    if succeeded < limits.canary as usize {
        assert!(in_flight + succeeded <= limits.canary as usize, "canary exceeded: {rollout:?}");
    }
    match rollout.standing {
        Standing::Running => assert!(in_flight > 0, "running but stalled: {rollout:?}"),
        Standing::Completed => assert_eq!((in_flight, rollout.pending()), (0, 0)),
        Standing::Paused | Standing::Stopped(_) | Standing::Aborted => {}
    }
    let waits = rollout::queries::waiting_on(&world.state, rollout);
    let is_over = rollout.standing.is_final() && in_flight == 0;
    assert_eq!(waits.is_none(), is_over, "must wait unless finished: {rollout:?}");
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 150, ..ProptestConfig::default() })]

    #[test]
    fn random_actions_keep_limits_and_start_no_node_twice(
        moves in moves(),
        canary in 1_u32..4,
        max_in_flight in 1_u32..6,
        max_failed_percent in 0_u32..101,
    ) {
        let (mut world, nodes) = fleet(8);
        create(&mut world, 1, &spec(canary, max_in_flight, max_failed_percent), &nodes).unwrap();
        for one in &moves {
            apply_move(&mut world, &nodes, one);
            check(&world);
        }
        let begun: Vec<_> = world.events().filter_map(|event| match event {
            Event::RolloutNodeBegun { node } => Some(*node),
            _ => None,
        }).collect();
        prop_assert_eq!(begun.iter().collect::<BTreeSet<_>>().len(), begun.len());
        let mut replayed = State::default();
        world.history.iter().for_each(|event| replayed.evolve(event));
        prop_assert_eq!(replayed.rollout(id(1)), world.state.rollout(id(1)));
        let stored = serde_json::to_string(&world.state).unwrap();
        let read: State = serde_json::from_str(&stored).unwrap();
        prop_assert_eq!(serde_json::to_string(&read).unwrap(), stored);
    }
}

#[test]
fn kexec_is_for_the_nodes_after_the_canary() {
    use bessemer_domain::boot::kexec::KexecPhase;

    let (mut world, nodes) = fleet(2);
    let spec = Box::new(spec(1, 1, 0));
    let order = CommandBody::CreateRollout {
        rollout: id(1),
        spec,
        nodes: nodes.clone(),
        image_bytes: None,
        options: RolloutOptions::default(),
    };
    world.expect(with(order, |it| it.options.kexec = true));
    assert_eq!(world.state.kexec(nodes[0]), Some(KexecPhase::Canary));
    succeed(&mut world, nodes[0]);
    assert_eq!(world.state.kexec(nodes[1]), Some(KexecPhase::Requested));
}

/// The deployment of [`spec`], as a rebuild.
pub(crate) fn rebuild() -> RolloutWork {
    RolloutWork::Rebuild(Box::new(spec(1, 1, 0).order().unwrap().clone()))
}
