//! Moves of switch ports between networks, as the ledger plans and records them.

mod cables;
mod handovers;
mod isolation;
mod vifs;

use bessemer_domain::bmc::PowerTarget;
use bessemer_domain::model::ids::{NodeId, PortId, RestorationId};
use bessemer_domain::network::port::{PortChange, PortSpec};
use bessemer_domain::network::queries::check_start;
use bessemer_domain::network::{Attachment, Network};
use bessemer_domain::node::observation::Observation;
use bessemer_domain::node::{FieldChange, NodeSpec, ProvisionState};
use bessemer_domain::order::{Action, DeployOrder, Order};
use bessemer_domain::plan::queries::Effect;
use bessemer_domain::plan::{Step, StepReport};
use bessemer_domain::site::SiteCommand;
use bessemer_domain::{CommandBody, Event};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::node_record::observe;
use crate::standby::{deploy, keep_after};
use crate::world::{Outcome, World, deployment};

const SWITCH: &str = "02:00:00:00:00:01";

fn set(world: &mut World, values: &[(&str, &str)]) {
    let values = values.iter().map(|(key, value)| (key.to_string(), Some(value.to_string())));
    let changes = vec![SiteCommand::Set { values: values.collect() }];
    world.expect(CommandBody::ChangeSite { changes });
}

fn site() -> World {
    let mut world = World::new();
    set(
        &mut world,
        &[
            ("ironic_networking.url", "http://switches:8090"),
            ("ironic_networking.idle_network", "access/native_vlan=999"),
            ("ironic_networking.provisioning_network", "access/native_vlan=10"),
            ("ironic_networking.rescuing_network", "access/native_vlan=11"),
            ("neutron.url", "http://neutron:9696"),
            ("neutron.provisioning_network", "provisioning"),
        ],
    );
    world
}

fn port_id(world: &World) -> PortId {
    PortId::new(world.subject.as_uuid())
}

/// Adds a `manageable` node with one port, and makes it the subject.
fn add_node(world: &mut World, number: u8, interface: &str, switch_port: Option<&str>) {
    world.subject = NodeId::new(Uuid::from_u128(0x100 + u128::from(number)));
    let interfaces = [("network".to_owned(), interface.to_owned())].into_iter().collect();
    let spec = Box::new(NodeSpec { driver: "fake".to_owned(), interfaces, ..NodeSpec::default() });
    world.expect(CommandBody::CreateNode {
        node: world.subject,
        name: None,
        spec,
        ports: vec![],
        has_system: false,
        has_automatic_lessee: false,
    });
    let mut spec =
        PortSpec::new(world.subject, format!("52:54:00:00:00:0{number}").parse().unwrap());
    spec.local_link_connection = switch_port.map(link).unwrap_or_default().into();
    world.expect(CommandBody::CreatePort { port: port_id(world), spec: Box::new(spec) });
    run(world, Action::Manage);
}

fn link(switch_port: &str) -> serde_json::Map<String, Value> {
    serde_json::from_value(json!({"switch_id": SWITCH, "port_id": switch_port})).unwrap()
}

fn edit_port(world: &mut World, change: PortChange) -> Outcome {
    let port = port_id(world);
    world.send(CommandBody::UpdatePort { port, expected_version: None, changes: vec![change] })
}

fn set_vlan(world: &mut World, vlan: u16) -> Outcome {
    let setting = json!({"mode": "access", "native_vlan": vlan});
    edit_port(world, PortChange::ExtraKey("switchport".to_owned(), Some(setting)))
}

fn lease(world: &mut World, project: &str) {
    world.update(FieldChange::Lessee(project.to_owned())).unwrap();
}

fn run(world: &mut World, verb: Action) {
    world.verb(verb).unwrap();
    world.settle();
}

fn run_deploy(world: &mut World) {
    run(world, Action::Deploy(deployment().into()));
}

fn add_available(world: &mut World, number: u8, project: &str, vlan: u16) {
    add_node(world, number, "ironic-networking", Some(&format!("p{number}")));
    run(world, Action::Provide);
    lease(world, project);
    set_vlan(world, vlan).unwrap();
    world.settle();
}

fn available() -> World {
    let mut world = site();
    add_available(&mut world, 1, "red", 100);
    world
}

fn active() -> World {
    let mut world = available();
    run_deploy(&mut world);
    assert_eq!(world.node().provision.state, ProvisionState::Active);
    world
}

fn attachment(world: &World) -> &Attachment {
    world.state.attachment(world.subject)
}

/// The applied settings, with their network.
fn applied(world: &World) -> String {
    let applied = attachment(world).applied.as_ref().unwrap();
    let bindings: Vec<_> = applied.bindings.iter().map(ToString::to_string).collect();
    format!("{}: {}", applied.network, bindings.join(", ").replace(SWITCH, "S"))
}

fn resets(world: &World) -> Vec<String> {
    let resets = &attachment(world).pending.as_ref().unwrap().resets;
    resets.iter().map(|it| it.binding.to_string().rsplit(' ').next().unwrap().to_owned()).collect()
}

/// The targets of the moves that `work` starts.
fn moves(world: &mut World, work: impl FnOnce(&mut World)) -> Vec<Network> {
    let before = world.history.len();
    work(world);
    let targets = world.events().skip(before).filter_map(|event| match event {
        Event::NetworkMoveStarted { change } => Some(change.target.network),
        _ => None,
    });
    targets.collect()
}

fn fail_step(world: &mut World) {
    world.report(StepReport::Failed { reason: "NETWORK_FAILED".into(), message: "down".into() });
}

fn fail_move(world: &mut World) {
    while !matches!(world.effect_of("c1", 1), Some(Effect::MoveNetwork { .. })) {
        assert!(world.work());
    }
    let id = attachment(world).pending.as_ref().unwrap().id;
    observe(world, Observation::NetworkMoved { id, failure: Some("no route".to_owned()) });
}

fn power(world: &mut World, target: PowerTarget) {
    let node = world.subject;
    world.expect(CommandBody::from(Order::new(node, Action::power(target))));
}

fn reason(world: &World) -> &str {
    world.state.failure_reason(world.subject).unwrap_or_default()
}

pub(crate) fn scenario() -> World {
    let mut world = active();
    set_vlan(&mut world, 101).unwrap();
    fail_move(&mut world);
    power(&mut world, PowerTarget::Reboot);
    world.settle();
    run(&mut world, Action::Undeploy);
    world.update(FieldChange::Interface("network".to_owned(), None)).unwrap();
    vifs::add_deployed(&mut world);
    run(&mut world, Action::Undeploy);
    world
}

#[test]
fn each_operation_visits_its_networks_in_order() {
    use Network::{Cleaning, Idle, Provisioning, Rescuing, Servicing, Tenant};
    let mut world = available();
    assert_eq!(applied(&world), "idle: p1 of switch S: access/native_vlan=999");
    assert_eq!(moves(&mut world, run_deploy), [Provisioning, Tenant]);
    assert_eq!(applied(&world), "tenant: p1 of switch S: access/native_vlan=100");
    let service = vec![crate::world::requested("burn_in", 1)];
    for (verb, networks) in [
        (Action::Rescue { password_hash: "hash".to_owned() }, &[Rescuing, Tenant][..]),
        (Action::Unrescue, &[]),
        (Action::Service(service), &[Servicing, Tenant]),
        (Action::Rebuild(DeployOrder::repeat()), &[Provisioning, Tenant]),
        (Action::Undeploy, &[Idle, Cleaning, Idle]),
    ] {
        let name = format!("{verb:?}");
        assert_eq!(moves(&mut world, |world| run(world, verb)), networks, "{name}");
        assert_eq!(world.node().last_error, None, "{name}");
    }
}

#[test]
fn noop_has_no_step_and_no_record() {
    let mut world = site();
    add_node(&mut world, 1, "noop", Some("p1"));
    run(&mut world, Action::Provide);
    run_deploy(&mut world);
    assert_eq!(world.node().plan.as_ref().unwrap().networks().count(), 0);
    assert!(world.events().all(|event| !event.name().contains("network")));
}

#[test]
fn failed_move_powers_off_and_resets_both_settings() {
    let mut world = available();
    deploy(&mut world, deployment());
    world.begin(Step::MoveNetwork(Network::Tenant));
    assert!(check_start(&world.state, world.node()).is_err());
    fail_step(&mut world);
    assert_eq!(resets(&world), ["access/native_vlan=10", "access/native_vlan=100"]);
    assert!(matches!(
        world.effect_of("c1", 1),
        Some(Effect::SetPower { target: PowerTarget::Off, .. })
    ));
    world.settle();
    assert!(applied(&world).starts_with("idle"));
}

#[test]
fn power_request_retries_a_failed_move_first() {
    let mut world = available();
    deploy(&mut world, deployment());
    world.begin(Step::WriteImage);
    fail_step(&mut world);
    fail_move(&mut world);
    world.settle();
    assert!(check_start(&world.state, world.node()).unwrap_err().contains("no route"));
    power(&mut world, PowerTarget::On);
    fail_move(&mut world);
    assert!(matches!(world.effect_of("c1", 1), Some(Effect::SetPower { .. })));
    assert!(check_start(&world.state, world.node()).is_err());
    world.settle();
    power(&mut world, PowerTarget::On);
    world.settle();
    assert_eq!(check_start(&world.state, world.node()), Ok(()));
}

#[test]
fn second_attempt_of_a_step_keeps_the_recorded_move() {
    let mut world = available();
    deploy(&mut world, deployment());
    world.begin(Step::MoveNetwork(Network::Tenant));
    let recorded = attachment(&world).clone();
    world.report(StepReport::Started);
    assert_eq!(*attachment(&world), recorded);
}

#[test]
fn reset_names_the_applied_vlan_after_the_setting_has_changed() {
    let mut world = available();
    deploy(&mut world, deployment());
    world.begin(Step::WriteImage);
    set(&mut world, &[("ironic_networking.provisioning_network", "access/native_vlan=20")]);
    world.report(StepReport::Completed(Box::new(crate::world::result_of(Step::WriteImage))));
    world.begin(Step::MoveNetwork(Network::Tenant));
    assert_eq!(resets(&world), ["access/native_vlan=10"]);
}

#[test]
fn vlan_of_the_site_or_of_another_project_fails_before_any_move() {
    for (project, vlan, is_refused) in [
        ("blue", 100, true),
        ("red", 100, false),
        ("blue", 10, true),
        ("blue", 11, true),
        ("blue", 999, true),
    ] {
        let mut world = active();
        add_available(&mut world, 2, project, vlan);
        assert_eq!(moves(&mut world, run_deploy).is_empty(), is_refused, "{project} {vlan}");
        assert_eq!(reason(&world) == "NETWORK_OF_ANOTHER", is_refused, "{project} {vlan}");
    }
}

#[test]
fn next_tenant_does_not_get_the_previous_tenants_vlan() {
    let mut world = active();
    run(&mut world, Action::Undeploy);
    lease(&mut world, "blue");
    run_deploy(&mut world);
    assert_eq!(reason(&world), "NETWORK_OF_ANOTHER");
    set_vlan(&mut world, 200).unwrap();
    run_deploy(&mut world);
    assert!(applied(&world).ends_with("=200"));
}

#[test]
fn ports_and_interface_cannot_change_under_a_plan_or_a_tenant() {
    let noop = || FieldChange::Interface("network".to_owned(), None);
    let mut world = available();
    deploy(&mut world, deployment());
    assert!(set_vlan(&mut world, 101).is_err());
    assert!(world.update(noop()).is_err());
    world.settle();
    assert!(edit_port(&mut world, PortChange::LocalLinkConnection(link("p9"))).is_err());
    assert!(world.update(noop()).is_err());
    set_vlan(&mut world, 101).unwrap();
    assert!(attachment(&world).pending.as_ref().unwrap().is_live);
    world.settle();
    assert!(applied(&world).ends_with("=101"));
}

#[test]
fn fast_track_keeps_the_agents_network_until_it_ends() {
    let mut world = site();
    add_node(&mut world, 1, "ironic-networking", Some("p1"));
    set_vlan(&mut world, 100).unwrap();
    world.verb(Action::Provide).unwrap();
    keep_after(&mut world, Step::TearDownCleaning);
    world.settle();
    assert!(world.node().has_idle_agent() && applied(&world).starts_with("cleaning"));
    assert!(check_start(&world.state, world.node()).is_err());
    assert!(
        world
            .send(CommandBody::DeleteNode { node: world.subject, expected_version: None })
            .is_err()
    );
    power(&mut world, PowerTarget::Off);
    world.settle();
    assert!(applied(&world).starts_with("idle"));
}

#[test]
fn restored_settings_are_applied_again_before_a_start() {
    let mut world = active();
    world.state.restore(
        RestorationId::new(Uuid::max()),
        world.state.tip().revision,
        world.state.now(),
        "test",
    );
    let nodes = vec![world.subject];
    world.expect(CommandBody::ReleaseHolds { nodes, resume: false, keep_available: false });
    assert_eq!(moves(&mut world, |world| power(world, PowerTarget::Reboot)), [Network::Tenant]);
}

#[test]
fn running_system_keeps_its_project_when_the_lessee_changes() {
    let mut world = site();
    add_available(&mut world, 2, "blue", 200);
    run_deploy(&mut world);
    add_available(&mut world, 1, "red", 100);
    deploy(&mut world, deployment());
    lease(&mut world, "blue");
    world.settle();
    assert!(set_vlan(&mut world, 200).unwrap_err().to_string().contains("another project"));
    add_available(&mut world, 3, "blue", 100);
    run_deploy(&mut world);
    assert_eq!(reason(&world), "NETWORK_OF_ANOTHER");
}

#[test]
fn service_network_cannot_use_a_vlan_that_is_in_use() {
    let mut world = active();
    for (key, vlan) in [("cleaning", 100), ("idle", 100), ("idle", 10), ("cleaning", 999)] {
        let value = (
            format!("ironic_networking.{key}_network"),
            Some(format!("access/native_vlan={vlan}")),
        );
        let changes = vec![SiteCommand::Set { values: [value].into() }];
        assert!(world.send(CommandBody::ChangeSite { changes }).is_err(), "{key} {vlan}");
    }
    add_node(&mut world, 2, "ironic-networking", Some("p2"));
    let own = Some("access/native_vlan=100".into());
    world.update(FieldChange::DriverInfoKey("cleaning_network".to_owned(), own)).unwrap();
    assert_eq!(moves(&mut world, |world| run(world, Action::Provide)), []);
    assert_eq!(reason(&world), "NETWORK_OF_ANOTHER");
}

#[test]
fn former_idle_vlan_is_reserved_while_a_node_is_on_it() {
    let mut world = available();
    set(&mut world, &[("ironic_networking.idle_network", "access/native_vlan=998")]);
    add_available(&mut world, 2, "blue", 999);
    run_deploy(&mut world);
    assert_eq!(reason(&world), "NETWORK_OF_ANOTHER");
}

#[test]
fn observed_node_has_its_ports_moved_only_after_the_takeover() {
    let observe = |world: &mut World, is_on: bool| {
        let key = "observe_only".to_owned();
        world.update(FieldChange::DriverInfoKey(key, Some(is_on.into()))).unwrap();
    };
    let mut world = available();
    run(&mut world, Action::Manage);
    observe(&mut world, true);
    let adopt_and_edit = |world: &mut World| {
        run(world, Action::Adopt(deployment().into()));
        set_vlan(world, 101).unwrap();
    };
    assert_eq!(moves(&mut world, adopt_and_edit), []);
    assert_eq!(moves(&mut world, |world| observe(world, false)), [Network::Tenant]);
}

#[test]
fn site_does_not_put_another_projects_instance_on_the_last_lessees_vlan() {
    for (project, is_refused) in [(Some("blue"), true), (Some("red"), false), (None, false)] {
        let mut world = active();
        run(&mut world, Action::Undeploy);
        lease(&mut world, "");
        world
            .update(FieldChange::InstanceInfoKey("project_id".into(), project.map(Into::into)))
            .unwrap();
        run_deploy(&mut world);
        assert_eq!(
            world.node().provision.state != ProvisionState::Active,
            is_refused,
            "{project:?}"
        );
    }
}
