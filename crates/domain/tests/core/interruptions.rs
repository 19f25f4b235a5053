//! What interrupts the work on a machine: aborts, maintenance, reports that come too late. None of it touches a machine that
//! nobody has touched, and nothing that was asked for is forgotten.

use std::time::Duration;

use bessemer_domain::machine::ProvisionVerb;
use bessemer_domain::model::node::{
    DeployInterface, DeploymentSpec, Fault, FieldChange, PowerState, PowerTarget, ProvisionState,
    Step, StepReport, StepStatus,
};
use bessemer_domain::queries::effects::{Effect, waiting_on};
use bessemer_domain::{Command, CommandBody, Timestamp};

use crate::world::{World, deployment, node_id};

fn maintenance(world: &mut World, reason: Option<&str>) {
    let reason = reason.map(str::to_owned);
    world.expect(CommandBody::SetMaintenance { node: node_id(), expected_version: None, reason });
}

fn power(world: &mut World, target: PowerTarget) {
    world.expect(CommandBody::SetPower {
        node: node_id(),
        expected_version: None,
        target,
        limit_seconds: None,
        boot_device: None,
    });
}

fn power_report(world: &World, requested_at: Option<Timestamp>, seen: PowerState) -> CommandBody {
    let (node, epoch) = (node_id(), world.node().epoch());
    CommandBody::ReportPower { node, epoch, requested_at, result: Ok(seen) }
}

#[test]
fn a_machine_is_switched_off_only_once_it_was_touched() {
    for (step, is_touched) in
        [(None, false), (Some(Step::PrepareImage), false), (Some(Step::Deploy), true)]
    {
        let mut world = World::active(deployment());
        world.verb(ProvisionVerb::Rebuild(None)).unwrap();
        if let Some(step) = step.clone() {
            world.begin(step);
        }
        world.verb(ProvisionVerb::Abort).unwrap();
        assert_eq!(world.node().provision.state, ProvisionState::DeployFailed);
        let request = world.node().power.request.as_ref().map(|request| request.target);
        assert_eq!(request, is_touched.then_some(PowerTarget::Off), "aborted at {step:?}");
    }
}

#[test]
fn what_was_not_left_to_others_is_cleaned_whatever_the_next_deployment_would_be() {
    let mut world = World::active(deployment());
    let changes = vec![FieldChange::DeployInterface(Some(DeployInterface::Noop))];
    world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
    world.verb(ProvisionVerb::Undeploy).unwrap();
    world.begin(Step::EraseDevicesMetadata);
}

#[test]
fn what_a_tenant_deploys_with_noop_is_cleaned_all_the_same() {
    let mut world = World::active(deployment());
    let noop = DeploymentSpec { deploy_interface: DeployInterface::Noop, ..deployment() };
    world.verb(ProvisionVerb::Rebuild(Some(Box::new(noop)))).unwrap();
    world.settle();
    world.verb(ProvisionVerb::Undeploy).unwrap();
    world.begin(Step::EraseDevicesMetadata);
}

#[test]
fn a_machine_that_is_to_be_switched_off_is_so_whatever_comes_next() {
    let mut world = World::active(deployment());
    world.verb(ProvisionVerb::Rebuild(None)).unwrap();
    world.begin(Step::Deploy);
    for _ in 0..2 {
        world.verb(ProvisionVerb::Abort).unwrap();
        let request = world.node().power.request.as_ref().map(|request| request.target);
        assert_eq!(request, Some(PowerTarget::Off));
        world.verb(ProvisionVerb::Rebuild(None)).unwrap();
    }
}

#[test]
fn a_removal_that_nobody_carries_out_can_be_given_up() {
    let mut world = World::active(deployment());
    world.verb(ProvisionVerb::Undeploy).unwrap();
    world.verb(ProvisionVerb::Abort).unwrap();
    assert_eq!(world.node().provision.state, ProvisionState::Error);
    maintenance(&mut world, Some("its conductors are gone"));
    world.expect(CommandBody::DeleteNode { node: node_id(), expected_version: None });
}

#[test]
fn power_is_changed_in_maintenance_too() {
    let mut world = World::active(deployment());
    maintenance(&mut world, Some("memory"));
    power(&mut world, PowerTarget::Off);
    assert_eq!(
        waiting_on(&world.state, world.node()).unwrap().what,
        "the BMC to carry out power off"
    );
    assert!(matches!(world.effect_of("c1", 1), Some(Effect::SetPower { .. })));
    world.settle();
    assert_eq!(world.node().power.state, Some(PowerState::Off));
}

#[test]
fn time_in_maintenance_is_not_the_steps() {
    let mut world = World::active(deployment());
    world.verb(ProvisionVerb::Rebuild(None)).unwrap();
    world.begin(Step::Deploy);
    let until = |world: &World| match world.node().current_step().unwrap().2.status {
        StepStatus::Running { until, .. } => until,
        ref other => panic!("{other:?}"),
    };
    let before = until(&world);
    maintenance(&mut world, Some("fan"));
    let set_at = world.state.now();
    for day in 1..40 {
        // Time goes on with commands, and another reason begins no other maintenance.
        maintenance(&mut world, Some(&format!("fan, day {day}")));
    }
    maintenance(&mut world, None);
    let lasted = world.state.now().since(set_at);
    assert!(lasted > Duration::from_secs(30));
    assert_eq!(until(&world), before + lasted);
}

#[test]
fn what_became_of_an_earlier_request_does_not_end_the_next_one() {
    let mut world = World::active(deployment());
    power(&mut world, PowerTarget::Off);
    let first = world.node().power.request.as_ref().unwrap().since;
    power(&mut world, PowerTarget::On);
    let second = world.node().power.request.as_ref().unwrap().since;
    world.expect(power_report(&world, Some(first), PowerState::Off));
    assert!(world.node().power.request.is_some(), "the machine is still to be switched on");
    world.expect(power_report(&world, Some(second), PowerState::On));
    assert_eq!(world.node().power.request, None);
}

#[test]
fn an_nmi_that_was_begun_is_known_to_be_by_whoever_takes_over() {
    let mut world = World::active(deployment());
    let request = |world: &World| world.node().power.request.clone().unwrap();
    power(&mut world, PowerTarget::Nmi);
    let (node, epoch, first) = (node_id(), world.node().epoch(), request(&world).since);
    let begin = || CommandBody::BeginPower { node, epoch, requested_at: first };
    let wanted = world.effect_of("c1", 1);
    world.expect(begin());
    assert!(request(&world).is_begun);
    assert_eq!(world.effect_of("c1", 1), wanted, "who has begun it goes on");
    power(&mut world, PowerTarget::Nmi);
    world.expect(begin());
    assert!(!request(&world).is_begun, "that was said of the first one");
}

#[test]
fn the_cause_of_a_failure_outlives_what_goes_wrong_afterwards() {
    let mut world = World::active(deployment());
    world.verb(ProvisionVerb::Rebuild(None)).unwrap();
    world.begin(Step::Deploy);
    let (reason, message) = ("AGENT".to_owned(), "no agent called back".to_owned());
    world.report(StepReport::Failed { reason, message });
    let (node, epoch) = (node_id(), world.node().epoch());
    let result = Err("the BMC is silent".to_owned());
    world.expect(CommandBody::ReportPower { node, epoch, requested_at: None, result });
    let told = world.node().last_error.clone().unwrap();
    assert_eq!(told, "no agent called back; then: the BMC is silent");
    world.expect(power_report(&world, None, PowerState::Off));
    assert_eq!(world.node().last_error.as_deref(), Some("no agent called back"));
}

#[test]
fn trouble_with_the_power_is_over_once_the_next_plan_has_changed_it() {
    let mut world = World::active(deployment());
    world.verb(ProvisionVerb::Rebuild(None)).unwrap();
    world.begin(Step::Deploy);
    world.verb(ProvisionVerb::Abort).unwrap();
    world.verb(ProvisionVerb::Rebuild(None)).unwrap();
    let (node, epoch) = (node_id(), world.node().epoch());
    let result = Err("the BMC is silent".to_owned());
    world.expect(CommandBody::ReportPower { node, epoch, requested_at: None, result });
    assert_eq!(world.node().fault, Some(Fault::Power));
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert_eq!((world.node().fault, &world.node().last_error), (None, &None));
}

#[test]
fn numbers_are_what_they_were_once_a_member_has_read_them() {
    let score = serde_json::Value::from(0.952_244_455_291_193_7_f64);
    let changes = vec![FieldChange::ExtraKey("score".to_owned(), Some(score))];
    let body = CommandBody::UpdateNode { node: node_id(), expected_version: None, changes };
    let sent = Command::new(
        bessemer_domain::model::ids::CommandId::new(uuid::Uuid::nil()),
        "test",
        Timestamp::from_micros(1),
        body,
    );
    let read: Command = serde_json::from_slice(&serde_json::to_vec(&sent).unwrap()).unwrap();
    assert_eq!(read, sent);
}
