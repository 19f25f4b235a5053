//! The canary of a rebuilding rollout must boot.

use bessemer_domain::CommandBody;
use bessemer_domain::model::ids::{ConductorId, NodeId};
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::Action;
use bessemer_domain::plan::{Step, StepReport};
use bessemer_domain::rollout::{RolloutSpec, RolloutVerb, RolloutWork, Standing};

use crate::rollout_schedules::per_rack;
use crate::rollouts::{create, fleet, id, spec, steer, succeed};
use crate::world::{World, deployment};

fn deployed() -> (World, Vec<NodeId>) {
    let (mut world, nodes) = fleet(3);
    let conductor = ConductorId::try_new("c1").unwrap();
    world.expect(CommandBody::AnnounceHttpUrl { conductor, url: Some("http://c1".to_owned()) });
    for node in &nodes {
        world.subject = *node;
        world.settle();
        world.verb(Action::Deploy(deployment().into())).unwrap();
        world.settle();
    }
    world.subject = nodes[0];
    (world, nodes)
}

fn rebuilding(canary: u32) -> (World, Vec<NodeId>) {
    let (mut world, nodes) = deployed();
    let spec =
        RolloutSpec { work: RolloutWork::Rebuild(deployment().into()), ..spec(canary, 1, 0) };
    create(&mut world, 1, &spec, &nodes).unwrap();
    (world, nodes)
}

fn wait_of(world: &World, node: NodeId) -> Option<Step> {
    let steps = world.state.node(node)?.plan.as_ref()?.steps.iter().map(|it| it.step.clone());
    steps.into_iter().find(|it| matches!(it, Step::WaitForBoot(_)))
}

fn standing(world: &World) -> &Standing {
    &world.state.rollout(id(1)).unwrap().standing
}

#[test]
fn silent_canary_is_active_and_stops_the_rollout_until_it_is_resumed() {
    let (mut world, nodes) = rebuilding(1);
    world.begin(wait_of(&world, nodes[0]).unwrap());
    world.report(StepReport::Failed {
        reason: "TIMED_OUT".to_owned(),
        message: "no call".to_owned(),
    });
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert!(
        matches!(standing(&world), Standing::Stopped(it) if it.contains("no call")),
        "{:?}",
        standing(&world)
    );
    assert_eq!(world.state.node(nodes[1]).unwrap().provision.state, ProvisionState::Active);
    steer(&mut world, RolloutVerb::Resume).unwrap();
    assert_eq!(world.state.node(nodes[1]).unwrap().provision.state, ProvisionState::Deploying);
    assert_eq!(wait_of(&world, nodes[1]), None);
}

#[test]
fn canary_that_reports_lets_the_others_follow_without_a_wait() {
    let (mut world, nodes) = rebuilding(1);
    succeed(&mut world, nodes[0]);
    assert_eq!((standing(&world), wait_of(&world, nodes[1])), (&Standing::Running, None));
}

#[test]
fn rollout_without_a_canary_does_not_wait() {
    let (world, nodes) = rebuilding(0);
    assert_eq!(wait_of(&world, nodes[0]), None);
}

#[test]
fn abort_frees_a_canary_that_still_waits() {
    let (mut world, nodes) = rebuilding(1);
    world.begin(wait_of(&world, nodes[0]).unwrap());
    steer(&mut world, RolloutVerb::Abort).unwrap();
    for node in nodes {
        assert_eq!(world.state.node(node).unwrap().provision.state, ProvisionState::Active);
    }
}

#[test]
fn rebuild_with_a_limit_for_racks_waits_for_a_real_system() {
    let (mut world, nodes) = deployed();
    world.register_for("c2", 2, &["redfish"]);
    world.update(FieldChange::Driver("redfish".to_owned())).unwrap();
    let spec = RolloutSpec { work: RolloutWork::Rebuild(deployment().into()), ..spec(0, 1, 0) };
    crate::rollout_schedules::create(&mut world, spec, per_rack(1, false), &nodes[..1]).unwrap();
    let last = world.node().plan.as_ref().unwrap().steps.last().unwrap();
    assert_eq!(last.step, Step::WaitForSystem);
}
