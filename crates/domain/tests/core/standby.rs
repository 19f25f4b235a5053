//! Fast track, early boot and staging.

use bessemer_domain::agent::EarlyBoot;
use bessemer_domain::bmc::{ManagementChange, PowerState, PowerTarget};
use bessemer_domain::boot::BootMode;
use bessemer_domain::deployment::{DeployInterface, DeploymentSpec};
use bessemer_domain::identity::MachineFact;
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::{Action, DeployOrder, Order};
use bessemer_domain::plan::queries::{Effect, waiting_on};
use bessemer_domain::plan::{Step, StepReport, StepResult};
use bessemer_domain::{CommandBody, Timestamp};

use crate::management;
use crate::world::{Outcome, World, deployment, ramdisk, raw_over_http};

pub(crate) fn bind(world: &mut World, token_digest: &str) -> Outcome {
    world.send(CommandBody::BindAgent {
        node: world.subject,
        token_digest: token_digest.to_owned(),
        held_digest: None,
    })
}

pub(crate) fn keep_after(world: &mut World, tear_down: Step) {
    world.begin(tear_down);
    if world.node().agent.is_none() {
        bind(world, "kept").unwrap();
    }
    world.report(StepReport::Completed(Box::new(StepResult::AgentKept { idle_seconds: 600 })));
}

/// A `manageable` node whose inspection has kept the agent.
fn inspected() -> World {
    let mut world = World::new();
    world.verb(Action::Manage).unwrap();
    world.settle();
    world.verb(Action::Inspect).unwrap();
    keep_after(&mut world, Step::TearDownInspection);
    assert!(world.node().has_idle_agent());
    world
}

pub(crate) fn provided() -> World {
    let mut world = inspected();
    world.verb(Action::Provide).unwrap();
    keep_after(&mut world, Step::TearDownCleaning);
    world
}

pub(crate) fn deploy(world: &mut World, spec: DeploymentSpec) {
    world.verb(Action::Deploy(spec.into())).unwrap();
}

pub(crate) fn stage(world: &mut World, spec: DeploymentSpec) -> Outcome {
    world.send(CommandBody::from(Order::new(world.subject, Action::Stage(spec.into()))))
}

fn boot_early(world: &mut World, phase: EarlyBoot) {
    let (node, epoch) = (world.subject, world.node().epoch());
    world.expect(CommandBody::RecordMachine {
        node,
        epoch,
        facts: vec![MachineFact::EarlyBoot(phase)],
    });
}

pub(crate) fn fail(world: &mut World) {
    world.report(StepReport::Failed {
        reason: "IMAGE_CHECKSUM_MISMATCH".to_owned(),
        message: "wrong".to_owned(),
    });
}

fn expire(world: &mut World, until: Timestamp) {
    world.expect(CommandBody::ExpireIdleAgent {
        node: world.subject,
        epoch: world.node().epoch(),
        until,
    });
}

fn idle_until(world: &World) -> Timestamp {
    world.node().machine.idle.as_ref().unwrap().until
}

fn is_powering_off(world: &World) -> bool {
    world.node().power.request.as_ref().is_some_and(|request| request.target == PowerTarget::Off)
}

/// The frozen scenario.
pub(crate) fn scenario() -> World {
    let mut world = provided();
    let until = idle_until(&world);
    expire(&mut world, until);
    world.settle();
    stage(&mut world, deployment()).unwrap();
    world.begin(Step::PrepareImage);
    boot_early(&mut world, EarlyBoot::Started);
    fail(&mut world);
    world.settle();
    stage(&mut world, deployment()).unwrap();
    world.begin(Step::PrepareImage);
    boot_early(&mut world, EarlyBoot::Started);
    boot_early(&mut world, EarlyBoot::PoweredOn);
    world.begin(Step::PrepareCleaning);
    bind(&mut world, "second").unwrap();
    keep_after(&mut world, Step::TearDownCleaning);
    world
}

#[test]
fn fast_track_reuses_agent_until_the_instance_boots() {
    let mut world = provided();
    assert_eq!(world.node().power.state, Some(PowerState::On));
    assert_eq!(waiting_on(&world.state, world.node()), None);
    assert!(bind(&mut world, "stranger").is_err());

    deploy(&mut world, deployment());
    world.begin(Step::Deploy);
    assert!(world.node().has_idle_agent());
    assert!(bind(&mut world, "stranger").is_err());
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert_eq!((&world.node().agent, &world.node().machine.idle), (&None, &None));

    world.verb(Action::Undeploy).unwrap();
    world.begin(Step::PrepareCleaning);
    assert!(!world.node().has_standby_agent());
}

#[test]
fn instances_that_need_no_agent_end_the_idle_one() {
    let noop =
        DeploymentSpec { image: None, deploy_interface: DeployInterface::Noop, ..deployment() };
    let mut adopted = inspected();
    adopted.verb(Action::Adopt(deployment().into())).unwrap();
    let deployed = [noop, ramdisk()].map(|spec| {
        let mut world = provided();
        deploy(&mut world, spec);
        world
    });
    for mut world in deployed.into_iter().chain([adopted]) {
        world.settle();
        assert_eq!(world.node().agent, None);
        assert_eq!(
            world.effect_of("c1", 1),
            None,
            "an instance is never powered off at the idle limit"
        );
    }
}

#[test]
fn idle_limit_powers_off_unless_a_plan_came_first() {
    let mut world = provided();
    let until = idle_until(&world);
    assert!(
        matches!(world.effect_of("c1", 1), Some(Effect::Idle { until: limit, .. }) if limit == until)
    );
    expire(&mut world, Timestamp::default());
    assert!(!is_powering_off(&world));
    expire(&mut world, until);
    assert!(is_powering_off(&world) && world.node().agent.is_none());

    let mut world = provided();
    deploy(&mut world, deployment());
    let until = idle_until(&world);
    expire(&mut world, until);
    assert!(!is_powering_off(&world) && world.node().has_idle_agent());
}

#[test]
fn soft_power_off_does_not_wait_for_an_idle_ramdisk() {
    let mut world = provided();
    let (node, target) = (world.subject, PowerTarget::SoftOff);
    world.expect(CommandBody::from(Order::new(node, Action::power(target))));
    assert!(is_powering_off(&world) && world.node().machine.idle.is_none());
}

#[test]
fn successor_claims_a_node_with_an_idle_agent() {
    let mut world = provided();
    world.register("c1", 2);
    assert_eq!(world.effect_of("c1", 2), Some(Effect::Claim));
    assert!(world.node().has_idle_agent());
}

#[test]
fn changing_credentials_or_ramdisk_marks_idle_agent_outdated() {
    for key in ["redfish_password", "deploy_iso"] {
        let mut world = provided();
        let is_outdated = |world: &World| world.state.is_idle_agent_outdated(world.subject);
        assert!(!is_outdated(&world));
        world.update(FieldChange::DriverInfoKey(key.to_owned(), Some("new".into()))).unwrap();
        assert!(world.node().has_idle_agent() && is_outdated(&world), "{key}");
        deploy(&mut world, deployment());
        world.settle();
        assert!(!is_outdated(&world));
    }
}

#[test]
fn changing_bmc_or_boot_mode_drops_idle_agent_but_keeps_timeout() {
    let changes: [fn(&mut World); 2] = [
        |world| {
            drop(
                world
                    .update(FieldChange::DriverInfoKey(
                        "directory".to_owned(),
                        Some("/other".into()),
                    ))
                    .unwrap(),
            )
        },
        |world| {
            drop(
                management::set_management(world, ManagementChange::BootMode(BootMode::Bios))
                    .unwrap(),
            )
        },
    ];
    for change in changes {
        let mut world = provided();
        world.set_property("cpus", 4.into());
        assert!(world.node().has_idle_agent());
        change(&mut world);
        world.settle();
        assert!(!world.node().has_idle_agent());
        assert!(matches!(world.effect_of("c1", 1), Some(Effect::Idle { .. })));
    }
}

#[test]
fn refused_image_leaves_the_idle_agent_for_the_next_attempt() {
    let mut world = provided();
    deploy(&mut world, deployment());
    world.begin(Step::PrepareImage);
    fail(&mut world);
    assert!(world.node().has_idle_agent() && !is_powering_off(&world));
}

#[test]
fn only_an_available_machine_may_boot_early() {
    let mut world = World::available();
    deploy(&mut world, deployment());
    world.begin(Step::PrepareImage);
    boot_early(&mut world, EarlyBoot::Started);
    boot_early(&mut world, EarlyBoot::PoweredOn);
    bind(&mut world, "early").unwrap();
    world.begin(Step::Deploy);
    assert!(world.node().has_standby_agent() && world.node().agent.is_some());
    world.settle();

    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    world.begin(Step::PrepareImage);
    boot_early(&mut world, EarlyBoot::Started);
    assert_eq!(world.node().machine.early_boot, None);
    fail(&mut world);
    assert!(!is_powering_off(&world));
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    assert_eq!(world.node().machine.early_boot, None, "the instance still runs");
}

#[test]
fn early_boot_is_powered_off_after_a_failure_or_an_abort() {
    for end in [fail, |world: &mut World| drop(world.verb(Action::Abort).unwrap())] {
        let mut world = World::available();
        deploy(&mut world, deployment());
        world.begin(Step::PrepareImage);
        boot_early(&mut world, EarlyBoot::Started);
        end(&mut world);
        assert!(is_powering_off(&world));
    }
}

#[test]
fn staged_image_is_recorded_until_the_next_deployment() {
    let mut world = World::available();
    stage(&mut world, deployment()).unwrap();
    assert!(!world.node().is_offered());
    world.settle();
    let node = world.node();
    assert!(node.is_offered() && node.deployment.is_none());
    assert_eq!(node.machine.staged.as_ref().unwrap().source, "http://images/debian.qcow2");
    deploy(&mut world, deployment());
    assert_eq!(world.node().machine.staged, None);
}

#[test]
fn staging_that_fails_or_is_aborted_returns_to_available() {
    for end in [fail, |world: &mut World| drop(world.verb(Action::Abort).unwrap())] {
        let mut world = World::available();
        stage(&mut world, deployment()).unwrap();
        world.begin(Step::WriteImage);
        end(&mut world);
        let node = world.node();
        assert!(node.is_offered() && node.last_error.is_some() && is_powering_off(&world));
        assert_eq!((&node.deployment, &node.machine.staged, node.fault), (&None, &None, None));
    }
}

#[test]
fn staging_rejects_active_node_and_unsupported_deployments() {
    let refusal = |world: &mut World, spec| stage(world, spec).unwrap_err().to_string();
    assert!(
        refusal(&mut World::active(deployment()), deployment()).contains("does not allow `stage`")
    );
    let mut world = World::available();
    assert!(refusal(&mut world, raw_over_http()).contains("image_download_source"));
    world.update(FieldChange::DeployInterface(Some(DeployInterface::Ansible))).unwrap();
    assert!(refusal(&mut world, deployment()).contains("deploy_interface"));
}
