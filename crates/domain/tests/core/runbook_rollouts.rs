//! Rollouts of runbooks: the order that each node gets, its result, and the canaries.

use bessemer_domain::CommandBody;
use bessemer_domain::bmc::{PowerState, PowerTarget};
use bessemer_domain::identity::{MachineFact, MachineModel};
use bessemer_domain::model::ids::NodeId;
use bessemer_domain::node::observation::{NOT_VERIFIED, Observation};
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::{Action, Order};
use bessemer_domain::plan::progress::Checkpoint;
use bessemer_domain::plan::{PlanKind, StepReport, StepResult};
use bessemer_domain::rollout::queries::{restarts, unread};
use bessemer_domain::rollout::{
    HealthCheckKind, RolloutOptions, RolloutSpec, RolloutVerb, RolloutWork, Standing,
};
use serde_json::{Value, json};

use crate::baselines::{give_trait, reading, runbook, setting, sync, update};
use crate::rollout_schedules::{self, per_rack, picture, release, skip, standing};
use crate::rollouts::{checked, fail, fleet, id, spec, steer};
use crate::world::{Outcome, World, requested};

const NAME: &str = "CUSTOM_BASELINE";

/// Available nodes of these models, with version 1.0.
fn models(products: &[&str]) -> (World, Vec<NodeId>) {
    let (mut world, nodes) = fleet(products.len());
    for (node, product) in nodes.iter().zip(products) {
        world.subject = *node;
        let model = MachineModel { product: (*product).to_owned(), ..MachineModel::default() };
        let facts = vec![MachineFact::Model(model)];
        world.expect(CommandBody::RecordMachine {
            node: *node,
            epoch: world.node().epoch(),
            facts,
        });
        give_trait(&mut world, *node, NAME);
        sync(&mut world, *node, reading("1.0", &json!({})));
    }
    (world, nodes)
}

fn order(world: &mut World, node: NodeId, verb: Action) {
    world.subject = node;
    world.verb(verb).unwrap();
    world.settle();
}

fn power(world: &mut World, target: PowerTarget) {
    world.expect(CommandBody::from(Order::new(world.subject, Action::power(target))));
    world.settle();
}

fn deploy(world: &mut World, node: NodeId) {
    order(world, node, Action::Deploy(crate::world::deployment().into()));
    power(world, PowerTarget::On);
}

fn create(world: &mut World, like: RolloutSpec, steps: &[Value], nodes: &[NodeId]) -> Outcome {
    let mut options = RolloutOptions::default();
    options.runbooks.push(runbook(NAME, steps));
    let spec = RolloutSpec {
        limits: like.limits,
        health_check: like.health_check,
        ..RolloutSpec::new(RolloutWork::Runbooks)
    };
    rollout_schedules::create(world, spec, options, nodes)
}

fn to_version_2() -> [Value; 1] {
    [update("bios", Some("2.0"))]
}

/// The result of an update, as a conductor reports it.
#[derive(Clone, Copy, PartialEq)]
enum Flash {
    Verified,
    Unverified,
    Unneeded,
}

fn flash(world: &mut World, node: NodeId, flash: Flash, version: &str) {
    world.subject = node;
    let (plan, index, planned) = world.node().current_step().unwrap();
    let plan = plan.id;
    world.begin(planned.step.clone());
    let epoch = world.node().epoch();
    if flash != Flash::Unneeded {
        let checkpoint = Checkpoint::new(Checkpoint::RESTART, Vec::new());
        world.expect(CommandBody::RecordCheckpoint { node, epoch, plan, index, checkpoint });
    }
    if flash == Flash::Unverified {
        let note = format!("{NOT_VERIFIED}cpld: the BMC reports no version for it");
        let observation = Box::new(Observation::StepNote { plan, index, note });
        world.expect(CommandBody::Observe { node, epoch, observation });
    }
    let firmware = reading(version, &json!({}));
    let result = StepResult::Firmware { firmware, power: PowerState::On };
    world.report(StepReport::Completed(Box::new(result)));
    world.settle();
}

fn last_failure(world: &World) -> &str {
    &world.state.rollout(id(1)).unwrap().failures.last().unwrap().reason
}

#[test]
fn each_node_gets_the_order_for_its_state_and_returns_to_that_state() {
    use ProvisionState::{Active, Available, Manageable};
    let (mut world, nodes) = models(&["a", "a", "a"]);
    deploy(&mut world, nodes[0]);
    let changes = vec![FieldChange::Protected(true)];
    world.expect(CommandBody::UpdateNode { node: nodes[0], expected_version: None, changes });
    order(&mut world, nodes[1], Action::Manage);
    world.subject = nodes[2];
    world.update(FieldChange::AutomatedClean(Some(true))).unwrap();
    power(&mut world, PowerTarget::Off);

    create(&mut world, spec(3, 3, 0), &to_version_2(), &nodes).unwrap();
    let expected = [
        (PlanKind::Service, Active),
        (PlanKind::ManualClean, Manageable),
        (PlanKind::ManualClean, Available),
    ];
    for (node, (kind, state)) in nodes.iter().zip(expected) {
        flash(&mut world, *node, Flash::Verified, "2.0");
        let plan = world.node().plan.clone().unwrap();
        assert_eq!((plan.kind, world.node().provision.state), (kind, state));
        assert!(plan.last_erasure().is_none() && !plan.uses_agent(), "{plan:?}");
        let operation = world.state.operations().get(plan.id).unwrap();
        assert_eq!(operation.order.rollout, Some(id(1)));
    }
    assert_eq!(world.node().power.state, Some(PowerState::Off), "it was off before");
    assert_eq!((picture(&world, &nodes).as_str(), standing(&world)), ("ddd", &Standing::Completed));
}

#[test]
fn each_model_has_its_own_canary() {
    let (mut world, nodes) = models(&["a", "a", "a", "b", "b", "b"]);
    create(&mut world, spec(1, 10, 100), &to_version_2(), &nodes).unwrap();
    assert_eq!(picture(&world, &nodes), ">..>..");
    flash(&mut world, nodes[0], Flash::Verified, "2.0");
    flash(&mut world, nodes[1], Flash::Verified, "2.0");
    assert_eq!(picture(&world, &nodes), "dd>>..");
    fail(&mut world, nodes[3]);
    let Standing::Stopped(reason) = standing(&world) else { panic!("{:?}", standing(&world)) };
    assert!(reason.starts_with("the canary failed; the last one, m3"), "{reason}");
}

#[test]
fn canary_is_a_node_that_needs_the_image() {
    let (mut world, nodes) = models(&["a"; 3]);
    sync(&mut world, nodes[0], reading("2.0", &json!({"Turbo": "Off"})));
    let steps = [update("bios", Some("2.0")), setting("Turbo", json!("On"))];
    create(&mut world, spec(1, 10, 0), &steps, &nodes).unwrap();
    assert_eq!(picture(&world, &nodes), ".>.");
}

#[test]
fn node_that_has_failed_before_takes_its_place_in_a_limit_first() {
    let (mut world, nodes) = models(&["a"; 2]);
    deploy(&mut world, nodes[1]);
    world.verb(Action::Service(vec![requested("reboot", 50)])).unwrap();
    fail(&mut world, nodes[1]);
    let mut options = per_rack(1, false);
    options.runbooks.push(runbook(NAME, &to_version_2()));
    let spec =
        RolloutSpec { limits: spec(1, 5, 100).limits, ..RolloutSpec::new(RolloutWork::Runbooks) };
    rollout_schedules::create(&mut world, spec, options, &nodes).unwrap();
    assert_eq!(picture(&world, &nodes), ".>");
    assert_eq!(
        world.state.rollout(id(1)).unwrap().turns.as_ref().unwrap().schedule.capacity(),
        Some(1)
    );
}

#[test]
fn deployed_machine_that_was_off_ends_off_and_needs_no_health_check() {
    let (mut world, nodes) = models(&["a"]);
    deploy(&mut world, nodes[0]);
    power(&mut world, PowerTarget::Off);
    let spec = checked(HealthCheckKind::CallBack {}, spec(1, 1, 0));
    create(&mut world, spec, &to_version_2(), &nodes).unwrap();
    flash(&mut world, nodes[0], Flash::Verified, "2.0");
    assert_eq!(picture(&world, &nodes), "d");
    assert_eq!(world.node().power.state, Some(PowerState::Off));
}

#[test]
fn machine_with_disable_power_off_stays_on() {
    let (mut world, nodes) = models(&["a"]);
    power(&mut world, PowerTarget::Off);
    world.update(FieldChange::DisablePowerOff(true)).unwrap();
    create(&mut world, spec(1, 1, 0), &to_version_2(), &nodes).unwrap();
    assert_eq!(world.node().plan.as_ref().unwrap().steps.len(), 1);
}

#[test]
fn node_without_drift_is_not_touched_and_is_no_canary() {
    let (mut world, nodes) = models(&["a"; 5]);
    sync(&mut world, nodes[0], reading("2.0", &json!({})));
    create(&mut world, spec(1, 10, 0), &to_version_2(), &nodes).unwrap();
    sync(&mut world, nodes[2], reading("2.0", &json!({})));
    sync(&mut world, nodes[0], reading("2.0", &json!({})));
    let versions = |world: &World| [0, 2].map(|it| world.state.node(nodes[it]).unwrap().version);
    let before = versions(&world);
    // Its record was out of date.
    flash(&mut world, nodes[1], Flash::Unneeded, "2.0");
    assert_eq!(picture(&world, &nodes), "sss>.");
    assert_eq!(versions(&world), before);
}

#[test]
fn node_without_drift_is_skipped_only_by_a_new_reading() {
    let (mut world, nodes) = models(&["a", "a"]);
    create(&mut world, spec(1, 1, 0), &[update("bios", Some("1.0"))], &nodes).unwrap();
    assert_eq!(Vec::from_iter(unread(&world.state)), [(id(1), nodes[0]), (id(1), nodes[1])]);
    assert_eq!((picture(&world, &nodes).as_str(), standing(&world)), ("..", &Standing::Running));
    sync(&mut world, nodes[0], reading("1.0", &json!({})));
    // Its tenant has flashed another version.
    sync(&mut world, nodes[1], reading("0.9", &json!({})));
    assert_eq!(picture(&world, &nodes), "s>");
    flash(&mut world, nodes[1], Flash::Verified, "1.0");
    assert_eq!((picture(&world, &nodes).as_str(), standing(&world)), ("sd", &Standing::Completed));
}

#[test]
fn plan_counts_the_running_systems_that_it_restarts_by_tenant() {
    let (mut world, nodes) = models(&["a"; 6]);
    for (node, lessee) in nodes.iter().zip(["", "blue", "blue", "red", "red"]) {
        world.subject = *node;
        world.update(FieldChange::Lessee(lessee.to_owned())).unwrap();
        deploy(&mut world, *node);
    }
    power(&mut world, PowerTarget::Off);
    sync(&mut world, nodes[3], reading("2.0", &json!({})));
    let counts = |step: Value| {
        let mut options = RolloutOptions::default();
        options.runbooks.push(runbook(NAME, &[step]));
        Vec::from_iter(restarts(&world.state, &options, &nodes))
    };
    assert_eq!(counts(update("bios", Some("2.0"))), [("", 1), ("blue", 2)]);
    assert_eq!(counts(update("bmc", Some("3.0"))), []);
}

#[test]
fn version_that_is_not_read_back_does_not_pass_a_canary() {
    let cases = [
        (update("cpld", None), Flash::Unverified, "the update is not verified: cpld"),
        (update("bios", Some("2.0")), Flash::Verified, "still differs: bios is 1.0, not 2.0"),
    ];
    for (step, report, reason) in cases {
        let (mut world, nodes) = models(&["a", "a"]);
        create(&mut world, spec(1, 10, 100), &[step], &nodes).unwrap();
        flash(&mut world, nodes[0], report, "1.0");
        assert_eq!(picture(&world, &nodes), "f.");
        assert!(last_failure(&world).starts_with(reason), "{}", last_failure(&world));
    }
}

#[test]
fn health_check_applies_to_deployed_nodes_which_have_their_own_canary() {
    let (mut world, nodes) = models(&["a"; 3]);
    deploy(&mut world, nodes[1]);
    deploy(&mut world, nodes[2]);
    let spec = checked(HealthCheckKind::CallBack {}, spec(1, 10, 0));
    create(&mut world, spec, &to_version_2(), &nodes).unwrap();
    flash(&mut world, nodes[0], Flash::Verified, "2.0");
    flash(&mut world, nodes[1], Flash::Verified, "2.0");
    assert_eq!(picture(&world, &nodes), "dc.");
    world.expect(CommandBody::CallBack { rollout: id(1), node: nodes[1], failure: None });
    assert_eq!(picture(&world, &nodes), "dd>");
}

#[test]
fn node_that_is_busy_or_newly_deployed_at_its_turn_is_skipped() {
    let (mut world, nodes) = models(&["a"; 4]);
    create(&mut world, spec(1, 1, 0), &to_version_2(), &nodes).unwrap();
    deploy(&mut world, nodes[1]);
    order(&mut world, nodes[2], Action::Manage);
    world.verb(Action::Inspect).unwrap();
    flash(&mut world, nodes[0], Flash::Verified, "2.0");
    assert_eq!(picture(&world, &nodes), "dss>");
}

#[test]
fn runbook_that_can_destroy_data_is_refused() {
    let (mut world, nodes) = models(&["a"]);
    for step in ["erase_devices", "delete_configuration", "clear_tpm"] {
        let steps = [update("bios", Some("2.0")), json!({"step": step, "priority": 10})];
        let refused = create(&mut world, spec(1, 1, 0), &steps, &nodes).unwrap_err().to_string();
        assert!(refused.contains(&format!("`{step}`, which can destroy data")), "{refused}");
    }
}

/// A rollout with every option, whose nodes end in every way.
pub(crate) fn scenario() -> World {
    let (mut world, nodes) = models(&["a", "a", "b", "a", "a"]);
    deploy(&mut world, nodes[0]);
    sync(&mut world, nodes[4], reading("2.0", &json!({"Turbo": "On"})));
    let mut options = per_rack(1, true);
    options.runbooks.push(runbook(NAME, &to_version_2()));
    let spec =
        RolloutSpec { limits: spec(1, 5, 100).limits, ..RolloutSpec::new(RolloutWork::Runbooks) };
    rollout_schedules::create(&mut world, spec, options, &nodes).unwrap();
    sync(&mut world, nodes[4], reading("2.0", &json!({"Turbo": "On"})));
    nodes[..4].iter().for_each(|node| drop(release(&mut world, *node).unwrap()));
    flash(&mut world, nodes[0], Flash::Verified, "2.0");
    flash(&mut world, nodes[1], Flash::Verified, "1.0");
    skip(&mut world, nodes[1]).unwrap();
    steer(&mut world, RolloutVerb::Resume).unwrap();
    flash(&mut world, nodes[2], Flash::Verified, "2.0");
    flash(&mut world, nodes[3], Flash::Unneeded, "2.0");
    assert_eq!(picture(&world, &nodes), "dfdss");
    world
}

/// Readings that become stale, are confirmed, and give a node its turn.
pub(crate) fn readings_scenario() -> World {
    let (mut world, nodes) = models(&["a"]);
    world.record(vec![MachineFact::BootTime(200)]);
    deploy(&mut world, nodes[0]);
    power(&mut world, PowerTarget::ShutDown);
    order(&mut world, nodes[0], Action::Undeploy);
    sync(&mut world, nodes[0], reading("1.0", &json!({})));
    create(&mut world, spec(1, 1, 0), &[update("bios", Some("1.0"))], &nodes).unwrap();
    let mut changed = reading("0.9", &json!({}));
    changed.components[0].slots.push("BIOS.Setup.1-1".to_owned());
    changed.components[0].former_names.push("Installed-159-0.9".to_owned());
    sync(&mut world, nodes[0], changed);
    flash(&mut world, nodes[0], Flash::Verified, "1.0");
    assert_eq!(picture(&world, &nodes), "d");
    world
}
