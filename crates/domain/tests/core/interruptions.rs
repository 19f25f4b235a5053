//! Interruptions of work on a machine: aborts, maintenance and late reports. None of them affects a
//! machine that the plan has not touched yet, and no request is lost.

use std::time::Duration;

use bessemer_domain::bmc::{PowerState, PowerTarget};
use bessemer_domain::deployment::{DeployInterface, DeploymentSpec};
use bessemer_domain::node::{Fault, FieldChange, ProvisionState};
use bessemer_domain::order::{Action, DeployOrder, Order};
use bessemer_domain::plan::queries::{Effect, waiting_on};
use bessemer_domain::plan::{Step, StepReport, StepStatus};
use bessemer_domain::{Command, CommandBody, Timestamp};

use crate::world::{World, deployment, node_id};

fn maintenance(world: &mut World, reason: Option<&str>) {
    let reason = reason.map(str::to_owned);
    world.expect(CommandBody::SetMaintenance { node: node_id(), expected_version: None, reason });
}

fn power(world: &mut World, target: PowerTarget) {
    world.expect(CommandBody::from(Order::new(node_id(), Action::power(target))));
}

fn power_report(world: &World, requested_at: Option<Timestamp>, seen: PowerState) -> CommandBody {
    let (node, epoch) = (node_id(), world.node().epoch());
    CommandBody::ReportPower { node, epoch, requested_at, result: Ok(seen) }
}

#[test]
fn abort_powers_off_only_a_touched_machine() {
    for (step, is_touched) in
        [(None, false), (Some(Step::PrepareImage), false), (Some(Step::Deploy), true)]
    {
        let mut world = World::active(deployment());
        world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
        if let Some(step) = step.clone() {
            world.begin(step);
        }
        if is_touched {
            world.interrupt();
        }
        world.verb(Action::Abort).unwrap();
        assert_eq!(world.node().provision.state, ProvisionState::DeployFailed);
        let request = world.node().power.request.as_ref().map(|request| request.target);
        assert_eq!(request, is_touched.then_some(PowerTarget::Off), "aborted at {step:?}");
    }
}

#[test]
fn undeploy_cleans_after_node_is_switched_to_noop() {
    let mut world = World::active(deployment());
    let changes = vec![FieldChange::DeployInterface(Some(DeployInterface::Noop))];
    world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
    world.verb(Action::Undeploy).unwrap();
    world.begin(Step::EraseDevicesMetadata);
}

#[test]
fn undeploy_cleans_after_tenant_rebuilds_with_noop() {
    let mut world = World::active(deployment());
    let noop = DeploymentSpec { deploy_interface: DeployInterface::Noop, ..deployment() };
    world.verb(Action::Rebuild(noop.into())).unwrap();
    world.settle();
    world.verb(Action::Undeploy).unwrap();
    world.begin(Step::EraseDevicesMetadata);
}

#[test]
fn pending_power_off_survives_rebuild_and_abort() {
    let mut world = World::active(deployment());
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    world.begin(Step::Deploy);
    world.interrupt();
    for _ in 0..2 {
        world.verb(Action::Abort).unwrap();
        let request = world.node().power.request.as_ref().map(|request| request.target);
        assert_eq!(request, Some(PowerTarget::Off));
        world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    }
}

#[test]
fn stalled_undeploy_can_be_aborted() {
    let mut world = World::active(deployment());
    world.verb(Action::Undeploy).unwrap();
    world.verb(Action::Abort).unwrap();
    assert_eq!(world.node().provision.state, ProvisionState::Error);
    maintenance(&mut world, Some("its conductors are gone"));
    world.expect(CommandBody::DeleteNode { node: node_id(), expected_version: None });
}

#[test]
fn set_power_works_in_maintenance() {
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
fn maintenance_extends_step_deadline() {
    let mut world = World::active(deployment());
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    world.begin(Step::Deploy);
    let until = |world: &World| match world.node().current_step().unwrap().2.status {
        StepStatus::Running { until, .. } => until,
        ref other => panic!("{other:?}"),
    };
    let before = until(&world);
    maintenance(&mut world, Some("fan"));
    let set_at = world.state.now();
    for day in 1..40 {
        // Each command advances the clock. Changing the reason does not restart maintenance.
        maintenance(&mut world, Some(&format!("fan, day {day}")));
    }
    maintenance(&mut world, None);
    let lasted = world.state.now().since(set_at);
    assert!(lasted > Duration::from_secs(30));
    assert_eq!(until(&world), before + lasted);
}

#[test]
fn stale_power_report_does_not_complete_next_request() {
    let mut world = World::active(deployment());
    power(&mut world, PowerTarget::Off);
    let first = world.node().power.request.as_ref().unwrap().since;
    power(&mut world, PowerTarget::On);
    let second = world.node().power.request.as_ref().unwrap().since;
    world.expect(power_report(&world, Some(first), PowerState::Off));
    assert!(world.node().power.request.is_some(), "the power-on request is still pending");
    world.expect(power_report(&world, Some(second), PowerState::On));
    assert_eq!(world.node().power.request, None);
}

#[test]
fn begin_power_marks_only_the_matching_nmi_as_begun() {
    let mut world = World::active(deployment());
    let request = |world: &World| world.node().power.request.clone().unwrap();
    power(&mut world, PowerTarget::Nmi);
    let (node, epoch, first) = (node_id(), world.node().epoch(), request(&world).since);
    let begin = || CommandBody::BeginPower { node, epoch, requested_at: first };
    let wanted = world.effect_of("c1", 1);
    world.expect(begin());
    assert!(request(&world).is_begun);
    assert_eq!(world.effect_of("c1", 1), wanted, "the conductor that began it continues");
    power(&mut world, PowerTarget::Nmi);
    world.expect(begin());
    assert!(!request(&world).is_begun, "the command refers to the first NMI");
}

#[test]
fn last_error_keeps_original_cause_after_power_failure() {
    let mut world = World::active(deployment());
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    world.begin(Step::Deploy);
    let (reason, message) = ("AGENT".to_owned(), "no agent called back".to_owned());
    world.report(StepReport::Failed { reason, message });
    let (node, epoch) = (node_id(), world.node().epoch());
    let result = Err("the BMC is silent".to_owned());
    world.expect(CommandBody::ReportPower { node, epoch, requested_at: None, result });
    let error = world.node().last_error.clone().unwrap();
    assert_eq!(error, "no agent called back; then: the BMC is silent");
    world.expect(power_report(&world, None, PowerState::Off));
    assert_eq!(world.node().last_error.as_deref(), Some("no agent called back"));
}

#[test]
fn power_fault_clears_when_next_plan_changes_power() {
    let mut world = World::active(deployment());
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    world.begin(Step::Deploy);
    world.verb(Action::Abort).unwrap();
    world.verb(Action::Rebuild(DeployOrder::repeat())).unwrap();
    let (node, epoch) = (node_id(), world.node().epoch());
    let result = Err("the BMC is silent".to_owned());
    world.expect(CommandBody::ReportPower { node, epoch, requested_at: None, result });
    assert_eq!(world.node().fault, Some(Fault::Power));
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    assert_eq!((world.node().fault, &world.node().last_error), (None, &None));
}

#[test]
fn command_serialization_preserves_floats() {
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
