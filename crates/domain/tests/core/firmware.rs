//! Firmware: steps that the BMC performs, the results that are recorded, and one-time boot devices.

use bessemer_domain::bmc::{BootOnce, PowerState, PowerTarget};
use bessemer_domain::node::observation::{Observation, updated_note};
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::{Action, Order};
use bessemer_domain::plan::queries::{Effect, waiting_on};
use bessemer_domain::plan::{RequestedStep, Step, StepReport};
use bessemer_domain::{CommandBody, Event};
use serde_json::json;

use crate::world::{Outcome, World, firmware, node_id, requested};

fn factory_reset() -> Step {
    Step::asked_for(requested("bios.factory_reset", 50))
}

#[test]
fn bmc_step_needs_no_agent_and_its_result_is_stored_once() {
    let mut world = World::new();
    world.verb(Action::Manage).unwrap();
    world.settle();
    world.verb(Action::Clean(vec![factory_reset()])).unwrap();
    let plan = world.node().plan.clone().unwrap();
    assert_eq!(plan.steps.len(), 1);
    assert_eq!(plan.steps[0].step.to_string(), "bios.factory_reset");
    assert!(!plan.uses_agent());
    world.begin(factory_reset());
    assert_eq!(world.node().provision.state, ProvisionState::Cleaning);
    let waits = waiting_on(&world.state, world.node()).unwrap().what;
    assert_eq!(waits, "the machine's firmware to take the change");
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Manageable);
    let is_firmware_event = |event: &&bessemer_domain::SealedEvent| {
        matches!(event.record.event, Event::FirmwareRecorded { .. })
    };
    let [recorded] = world.history.iter().filter(is_firmware_event).collect::<Vec<_>>()[..] else {
        panic!("expected exactly one firmware event")
    };
    assert_eq!(world.node().firmware, Some(recorded.record.revision));
    let expected = Event::FirmwareRecorded { firmware: Box::new(firmware("1.1")) };
    assert_eq!(recorded.record.event, expected);
    let stored = world
        .history
        .iter()
        .filter(|event| String::from_utf8_lossy(&event.bytes).contains("ProcTurboMode"));
    assert_eq!(stored.count(), 1);
}

/// A machine whose firmware is being updated while an agent runs on it.
fn updating() -> World {
    let args = json!({"settings": [{"component": "BIOS", "url": "http://mirror/2.0"}]});
    let args = args.as_object().unwrap().clone();
    let update = Step::asked_for(RequestedStep { args, ..requested("firmware.update", 50) });
    let mut world = World::new();
    world.verb(Action::Manage).unwrap();
    world.settle();
    world.verb(Action::Clean(vec![update.clone(), Step::EraseDevices])).unwrap();
    world.begin(update);
    world
}

#[test]
fn firmware_update_keeps_power_on_after_abort_or_timeout() {
    let mut aborted = updating();
    let refused = aborted.verb(Action::Abort).unwrap_err().to_string();
    assert_eq!(
        refused,
        "node n1 is busy: firmware.update writes its firmware; `abort` must wait for its end"
    );
    let reason = Some("its conductors are gone".to_owned());
    aborted.expect(CommandBody::SetMaintenance { node: node_id(), expected_version: None, reason });
    aborted.verb(Action::Abort).unwrap();

    let mut timed_out = updating();
    let (reason, message) = ("TIMED_OUT".to_owned(), "gave up".to_owned());
    timed_out.report(StepReport::Failed { reason, message });

    for world in [aborted, timed_out] {
        let node = world.node();
        assert_eq!(node.provision.state, ProvisionState::CleanFailed);
        assert_eq!((node.power.state, &node.power.request), (Some(PowerState::On), &None));
    }
}

#[test]
fn step_arguments_are_validated_before_the_plan_starts() {
    let mut world = World::new();
    world.verb(Action::Manage).unwrap();
    world.settle();
    let args = json!({"settings": [{"name": "AdminPassword", "value": "x"}]});
    let args = args.as_object().unwrap().clone();
    let step = RequestedStep { args, ..requested("bios.apply_configuration", 50) };
    let refused = world.verb(Action::Clean(vec![Step::asked_for(step)])).unwrap_err();
    let refused = refused.to_string();
    assert!(
        refused.starts_with("plugin_steps[0].args.settings[0].name `AdminPassword`"),
        "{refused}"
    );
}

fn power(world: &mut World, target: PowerTarget, device: impl Into<Option<BootOnce>>) -> Outcome {
    world.send(CommandBody::from(Order::new(
        node_id(),
        Action::Power { target, limit_seconds: None, boot_device: device.into() },
    )))
}

#[test]
fn boot_device_requires_a_request_that_boots_the_machine() {
    let mut world = World::new();
    power(&mut world, PowerTarget::On, BootOnce::Setup).unwrap();
    while !matches!(world.effect_of("c1", 1), Some(Effect::SetPower { .. })) {
        assert!(world.work());
    }
    let effect = world.effect_of("c1", 1).unwrap();
    let is_setup = matches!(effect, Effect::SetPower { boot_device: Some(BootOnce::Setup), .. });
    assert!(is_setup, "{effect:?}");
    world.settle();
    let refused = power(&mut world, PowerTarget::On, BootOnce::Setup).unwrap_err().to_string();
    assert!(refused.ends_with("and the machine is on; reboot it"), "{refused}");
    power(&mut world, PowerTarget::Reboot, BootOnce::Network).unwrap();
    for target in [PowerTarget::Off, PowerTarget::SoftOff, PowerTarget::Nmi] {
        let refused = power(&mut world, target, BootOnce::Disk).unwrap_err().to_string();
        assert!(refused.starts_with("boot_device `disk` is only for"), "{refused}");
    }
}

#[test]
fn node_boot_device_applies_to_one_boot() {
    let mut world = World::new();
    let changes = vec![FieldChange::BootDevice(Some(BootOnce::Setup))];
    world.expect(CommandBody::UpdateNode { node: node_id(), expected_version: None, changes });
    power(&mut world, PowerTarget::Off, None).unwrap();
    world.settle();
    assert_eq!(world.node().spec.boot_device, Some(BootOnce::Setup), "the machine has not booted");
    for expected in [Some(BootOnce::Setup), None] {
        power(&mut world, PowerTarget::Reboot, None).unwrap();
        let device = world.history.iter().rev().find_map(|event| match event.record.event {
            Event::PowerRequested { boot_device, .. } => Some(boot_device),
            _ => None,
        });
        assert_eq!(device, Some(expected));
        assert_eq!(world.node().spec.boot_device, None);
        world.settle();
    }
}

#[test]
fn only_a_verified_update_counts_as_flashed() {
    for is_verified in [false, true] {
        let mut world = updating();
        let component = firmware("1.1").components.remove(0);
        let (plan, index, _) = world.node().current_step().unwrap();
        let note = if is_verified {
            updated_note(&component.name, &component.version)
        } else {
            "not verified".into()
        };
        let observation = Box::new(Observation::StepNote { plan: plan.id, index, note });

        world.expect(CommandBody::Observe {
            node: node_id(),
            epoch: world.node().epoch(),
            observation,
        });
        world.settle();
        let flashed = world.state.flashed(node_id()).get(&component.name);
        assert_eq!(flashed.map(|it| &it.0), is_verified.then_some(&component.version));
    }
}
