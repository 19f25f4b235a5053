//! Operations on a deployed machine (rescue and service), and holds in the middle of plans.

use bessemer_domain::bmc::PowerState;
use bessemer_domain::deployment::{DeployInterface, DeploymentSpec};
use bessemer_domain::node::{Fault, FieldChange, ProvisionState, Verb};
use bessemer_domain::order::Action;
use bessemer_domain::plan::queries::{Effect, waiting_on};
use bessemer_domain::plan::{RequestedStep, Step, StepReport};
use bessemer_domain::{CommandBody, ErrorKind, Event};
use serde_json::json;

use crate::world::{World, deployment, node_id, plugin_step, ramdisk, requested};

const HASH: &str = "$6$rounds=20000$salt$hash";

fn rescue() -> Action {
    Action::Rescue { password_hash: HASH.to_owned() }
}

fn names(world: &World) -> Vec<String> {
    let plan = world.node().plan.as_ref().unwrap();
    plan.steps.iter().map(|planned| planned.step.name().to_owned()).collect()
}

fn fail(world: &mut World) {
    let (reason, message) = ("HARDWARE".to_owned(), "it smokes".to_owned());
    world.report(StepReport::Failed { reason, message });
}

/// Runs the plan up to its hold step, and starts that step.
fn until_held(world: &mut World) {
    while !matches!(world.effect_of("c1", 1), Some(Effect::RunStep { step: Step::Hold(_), .. })) {
        assert!(world.work(), "ran out of work before the hold");
    }
    world.report(StepReport::Started);
}

#[test]
fn rescue_and_unrescue_return_to_active() {
    let mut world = World::active(deployment());
    world.verb(rescue()).unwrap();
    assert_eq!(world.node().provision.target, Some(ProvisionState::Rescue));
    world.begin(Step::PrepareRescue);
    assert_eq!(world.node().provision.state, ProvisionState::RescueWait);
    assert!(world.node().expects_agent());
    assert_eq!(world.node().rescue_password_hash.as_deref(), Some(HASH));
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Rescue);
    assert_eq!(world.node().rescue_password_hash, None, "cleared once the machine has it");
    assert!(world.node().deployment.is_some());

    world.verb(Action::Unrescue).unwrap();
    assert_eq!(names(&world), ["tear_down_rescue", "prepare_instance_boot", "boot_instance"]);
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert_eq!(world.node().power.state, Some(PowerState::On));
}

#[test]
fn failed_rescue_powers_off_and_can_be_retried() {
    for stop_by_verb in [true, false] {
        let mut world = World::active(deployment());
        world.verb(rescue()).unwrap();
        world.begin(Step::PrepareRescue);
        world.interrupt();
        if stop_by_verb {
            world.verb(Action::Abort).unwrap();
        } else {
            fail(&mut world);
        }
        world.settle();
        assert_eq!(world.node().provision.state, ProvisionState::RescueFailed);
        assert_eq!(world.node().power.state, Some(PowerState::Off));
        assert_eq!(world.node().rescue_password_hash, None);
        world.verb(rescue()).unwrap();
        world.settle();
        assert_eq!(world.node().power.state, Some(PowerState::On), "stays on for the login");
        world.verb(Action::Unrescue).unwrap();
        world.settle();
        assert_eq!(world.node().provision.state, ProvisionState::Active);
    }
}

#[test]
fn unrescue_boots_ramdisk_deployment_from_its_iso() {
    let mut world = World::deploying(ramdisk());
    world.settle();
    world.verb(rescue()).unwrap();
    world.settle();
    world.verb(Action::Unrescue).unwrap();
    assert_eq!(names(&world), ["tear_down_rescue", "boot_ramdisk"]);
}

#[test]
fn service_boots_agent_only_if_a_step_needs_it() {
    let mut world = World::active(deployment());
    let steps = vec![requested("burn_in", 60), requested("reboot", 80)];
    world.verb(Action::Service(steps)).unwrap();
    let with_agent = [
        "prepare_service",
        "reboot",
        "burn_in",
        "tear_down_service",
        "prepare_instance_boot",
        "boot_instance",
    ];
    assert_eq!(names(&world), with_agent);
    world.begin(plugin_step("burn_in", 60));
    assert_eq!(world.node().provision.state, ProvisionState::ServiceWait);
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);

    world.verb(Action::Service(vec![requested("reboot", 50)])).unwrap();
    assert_eq!(names(&world), ["reboot"]);
    assert!(!world.node().expects_agent());
    world.begin(Step::asked_for(requested("reboot", 50)));
    fail(&mut world);
    assert_eq!(world.node().provision.state, ProvisionState::ServiceFailed);
    assert_eq!(world.node().fault, Some(Fault::Service));
    assert_eq!(world.effect_of("c1", 1), None, "the user's instance stays powered on");
}

#[test]
fn abort_after_failed_service_boots_the_instance() {
    let mut world = World::active(deployment());
    world.verb(Action::Service(vec![requested("burn_in", 60)])).unwrap();
    world.begin(plugin_step("burn_in", 60));
    world.verb(Action::Abort).unwrap();
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::ServiceFailed);
    assert_eq!(world.node().power.state, Some(PowerState::Off));
    world.verb(Action::Abort).unwrap();
    assert_eq!(world.node().provision.state, ProvisionState::Servicing);
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert_eq!(world.node().power.state, Some(PowerState::On));
}

#[test]
fn service_without_agent_runs_with_the_instance_booted() {
    let reboot = || Action::Service(vec![requested("reboot", 50)]);
    let hold = || requested("hold", 50);
    for steps in [vec![hold()], vec![requested("reboot", 80), hold()]] {
        let mut world = World::active(deployment());
        world.verb(Action::Service(steps)).unwrap();
        until_held(&mut world);
        world.verb(reboot()).unwrap();
        assert_eq!(names(&world), ["reboot"], "the instance is still running");
    }

    let mut world = World::active(deployment());
    world.verb(Action::Service(vec![requested("burn_in", 60)])).unwrap();
    world.begin(plugin_step("burn_in", 60));
    fail(&mut world);
    world.settle();
    world.verb(reboot()).unwrap();
    let booted_first = ["tear_down_rescue", "prepare_instance_boot", "boot_instance", "reboot"];
    assert_eq!(names(&world), booted_first);
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
}

#[test]
fn hold_ends_by_verb_or_timeout() {
    use ProvisionState::{
        Active, Available, CleanFailed, CleanHold, DeployFailed, DeployHold, Manageable,
        ServiceFailed, ServiceHold,
    };
    type Begin = fn() -> World;
    let deploy: Begin = || {
        let deploy_steps = vec![requested("hold", 50)];
        World::deploying(DeploymentSpec { deploy_steps, ..deployment() })
    };
    let clean: Begin = || {
        let mut world = World::new();
        world.verb(Action::Manage).unwrap();
        world.settle();
        let steps = vec![Step::EraseDevices, Step::asked_for(requested("hold", 50))];
        world.verb(Action::Clean(steps)).unwrap();
        world
    };
    let service: Begin = || {
        let mut world = World::active(deployment());
        world.verb(Action::Service(vec![requested("hold", 50)])).unwrap();
        world
    };
    for (begin, held, done, failed) in [
        (deploy, DeployHold, Active, DeployFailed),
        (clean, CleanHold, Manageable, CleanFailed),
        (service, ServiceHold, Active, ServiceFailed),
    ] {
        let mut world = begin();
        assert!(matches!(world.verb(Action::Unhold), Err(ErrorKind::IllegalTransition { .. })));
        until_held(&mut world);
        assert_eq!(world.node().provision.state, held);
        assert_eq!(world.node().provision.target, Some(done));
        let waiting = waiting_on(&world.state, world.node()).unwrap();
        assert_eq!(waiting.what, "a person to end the hold with `unhold`");
        let seconds = waiting.until.unwrap().since(waiting.since).as_secs();
        assert_eq!(seconds, 24 * 60 * 60);
        // The hold continues after a conductor takes over.
        world.report(StepReport::Started);
        assert_eq!(world.node().provision.state, held);
        world.verb(Action::Unhold).unwrap();
        world.settle();
        assert_eq!(world.node().provision.state, done);

        let mut world = begin();
        until_held(&mut world);
        let (reason, message) = ("TIMED_OUT".to_owned(), "nobody came".to_owned());
        world.report(StepReport::Failed { reason, message });
        assert_eq!(world.node().provision.state, failed);

        let mut world = begin();
        until_held(&mut world);
        if held == CleanHold {
            world.verb(Action::Abort).unwrap();
            assert_eq!(world.node().provision.state, CleanFailed);
        } else {
            world.verb(Action::Undeploy).unwrap();
            world.settle();
            assert_eq!(world.node().provision.state, Available);
        }
    }
}

#[test]
fn universal_step_validation_names_the_invalid_field() {
    let args = |value| json!({ "seconds": value }).as_object().unwrap().clone();
    let wait = |value| RequestedStep { args: args(value), ..requested("wait", 50) };
    let cases = [
        (wait(json!("long")), "service_steps[0].args.seconds"),
        (wait(json!(0)), "service_steps[0].args.seconds"),
        (
            RequestedStep { limit_seconds: Some(5), ..wait(json!(9)) },
            "service_steps[0].limit_seconds",
        ),
        (
            RequestedStep { args: args(json!(1)), ..requested("hold", 50) },
            "service_steps[0].args.seconds",
        ),
        (requested("reboot", 100), "service_steps[0].priority"),
    ];
    for (step, field) in cases {
        let mut world = World::active(deployment());
        let refused = world.verb(Action::Service(vec![step])).unwrap_err();
        let ErrorKind::Invalid(invalid) = refused else { panic!("{refused}") };
        assert_eq!(invalid.field, field, "{invalid}");
    }
    let mut world = World::active(deployment());
    assert!(world.verb(Action::Service(Vec::new())).is_err());
    // A step may appear more than once.
    let steps = vec![wait(json!(9)), requested("reboot", 40), requested("reboot", 30)];
    world.verb(Action::Service(steps)).unwrap();
    assert_eq!(names(&world), ["wait", "reboot", "reboot"]);
    assert_eq!(world.node().current_step().unwrap().2.step.limit().as_secs(), 69);
}

/// An active node that is provisioned externally (the `noop` deploy interface).
fn active_with_noop() -> World {
    let noop =
        DeploymentSpec { deploy_interface: DeployInterface::Noop, image: None, ..deployment() };
    let mut world = World::deploying(noop);
    assert_eq!(names(&world), ["verify"]);
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    let changes = vec![FieldChange::DeployInterface(Some(DeployInterface::Noop))];
    world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
    world
}

#[test]
fn undeploy_tears_down_rescued_noop_node() {
    let mut world = active_with_noop();
    world.verb(rescue()).unwrap();
    world.settle();
    // Also when the undeploy is aborted and requested again.
    for _ in 0..2 {
        world.verb(Action::Undeploy).unwrap();
        assert_eq!(names(&world), ["tear_down"]);
        world.verb(Action::Abort).unwrap();
    }
}

#[test]
fn noop_only_verifies_and_autodetect_records_its_choice() {
    let mut world = active_with_noop();
    let before = world.history.len();
    world.verb(Action::Undeploy).unwrap();
    assert_eq!(names(&world), ["verify"]);
    assert!(
        world.history[before..]
            .iter()
            .any(|it| matches!(it.record.event, Event::PlanStarted { .. }))
    );

    let auto = |spec| DeploymentSpec { deploy_interface: DeployInterface::Autodetect, ..spec };
    let steps = DeploymentSpec {
        image: None,
        deploy_steps: vec![requested("write_raw", 80)],
        ..deployment()
    };
    for (spec, detected) in [
        (deployment(), DeployInterface::Direct),
        (ramdisk(), DeployInterface::Ramdisk),
        (steps, DeployInterface::CustomAgent),
    ] {
        let world = World::deploying(auto(spec));
        assert_eq!(world.node().deployment.as_ref().unwrap().spec.deploy_interface, detected);
    }
    let nothing = DeploymentSpec { image: None, ..auto(deployment()) };
    assert_eq!(nothing.check().unwrap_err().field, "image");
}

#[test]
fn failed_cleaning_sets_fault_until_manage() {
    let mut world = World::deploying(deployment());
    world.settle();
    world.verb(Action::Undeploy).unwrap();
    world.begin(Step::EraseDevicesMetadata);
    fail(&mut world);
    assert_eq!(world.node().fault, Some(Fault::Clean));
    world.settle();
    assert!(world.node().provision.state.verbs().contains(&Verb::Manage));
    world.verb(Action::Manage).unwrap();
    assert_eq!(world.node().fault, None);
}
