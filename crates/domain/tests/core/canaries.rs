//! The canary of a rebuilding rollout must boot.

use bessemer_domain::CommandBody;
use bessemer_domain::model::ids::{ConductorId, NodeId};
use bessemer_domain::node::ProvisionState;
use bessemer_domain::order::Action;
use bessemer_domain::plan::{Step, StepReport};
use bessemer_domain::rollout::{RolloutSpec, RolloutVerb, RolloutWork, Standing};

use crate::rollouts::{create, fleet, id, spec, steer, succeed};
use crate::world::{World, deployment};

fn rebuilding(canary: u32) -> (World, Vec<NodeId>) {
    let (mut world, nodes) = fleet(3);
    let conductor = ConductorId::try_new("c1").unwrap();
    world.expect(CommandBody::AnnounceHttpUrl { conductor, url: Some("http://c1".to_owned()) });
    for node in &nodes {
        world.subject = *node;
        world.settle();
        world.verb(Action::Deploy(deployment().into())).unwrap();
        world.settle();
    }
    let spec =
        RolloutSpec { work: RolloutWork::Rebuild(deployment().into()), ..spec(canary, 1, 0) };
    create(&mut world, 1, &spec, &nodes).unwrap();
    world.subject = nodes[0];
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
