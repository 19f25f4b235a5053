//! One command that checks, cleans and deploys.

use bessemer_domain::node::{Fault, FieldChange, ProvisionState};
use bessemer_domain::order::{Action, Order};
use bessemer_domain::plan::{Step, StepReport};
use bessemer_domain::{CommandBody, Event};

use crate::world::{Outcome, World, deployment, node_id};

fn manageable() -> World {
    let mut world = World::new();
    world.verb(Action::Manage).unwrap();
    world.settle();
    world
}

fn request(world: &mut World) -> Outcome {
    world.send(CommandBody::from(Order::new(
        node_id(),
        Action::ProvideAndDeploy(deployment().into()),
    )))
}

fn fail_at(world: &mut World, step: Step) {
    request(world).unwrap();
    world.begin(step);
    world.report(StepReport::Failed { reason: "DISK_IO".to_owned(), message: "bad".to_owned() });
    world.settle();
}

pub(crate) fn scenario() -> World {
    let mut world = manageable();
    for step in [Step::PrepareImage, Step::PrepareCleaning, Step::EraseDevicesMetadata] {
        fail_at(&mut world, step);
    }
    world.verb(Action::Manage).unwrap();
    request(&mut world).unwrap();
    world.settle();
    world
}

#[test]
fn image_is_prepared_once_before_erasing_and_the_node_is_never_free() {
    let mut world = manageable();
    request(&mut world).unwrap();
    while world.node().provision.state != ProvisionState::Active {
        assert_eq!(world.node().provision.target, Some(ProvisionState::Active));
        assert!(!world.node().is_offered() && world.work());
    }
    let steps = world.events().filter_map(|event| {
        if let Event::StepCompleted { step, .. } = event {
            step.strip_prefix("deploy.")
        } else {
            None
        }
    });
    assert_eq!(
        steps.take(6).collect::<Vec<_>>(),
        [
            "prepare_image",
            "prepare_cleaning",
            "erase_devices_metadata",
            "tear_down_cleaning",
            "deploy",
            "write_image"
        ]
    );
}

#[test]
fn state_after_a_failure_shows_whether_erasing_started() {
    for (step, state, fault) in [
        (Step::PrepareImage, ProvisionState::Manageable, None),
        (Step::PrepareCleaning, ProvisionState::Manageable, None),
        (Step::EraseDevicesMetadata, ProvisionState::CleanFailed, Some(Fault::Clean)),
    ] {
        let mut world = manageable();
        fail_at(&mut world, step);
        let node = world.node();
        assert_eq!((node.provision.state, node.fault), (state, fault));
        assert_eq!((node.last_error.as_deref(), &node.deployment), (Some("bad"), &None));
    }
}

#[test]
fn later_provide_does_not_run_an_aborted_deployment() {
    let mut world = manageable();
    request(&mut world).unwrap();
    for verb in [Action::Abort, Action::Manage, Action::Provide] {
        world.verb(verb).unwrap();
        world.settle();
    }
    assert_eq!(world.node().provision.state, ProvisionState::Available);
}

#[test]
fn node_without_cleaning_is_deployed_immediately() {
    let mut world = manageable();
    world.update(FieldChange::AutomatedClean(Some(false))).unwrap();
    request(&mut world).unwrap();
    assert_eq!(world.node().provision.state, ProvisionState::Deploying);
}

#[test]
fn failure_reason_is_kept_until_the_next_plan() {
    let mut world = manageable();
    fail_at(&mut world, Step::PrepareCleaning);
    assert_eq!(world.state.failure_reason(node_id()), Some("DISK_IO"));
    request(&mut world).unwrap();
    assert_eq!(world.state.failure_reason(node_id()), None);
}
