//! Alerts, and what they keep a node from.

use bessemer_domain::CommandBody;
use bessemer_domain::fitness::queries::count_by;
use bessemer_domain::fitness::{PartCounts, Severity};
use bessemer_domain::identity::MachineHealth;
use bessemer_domain::inspection::{Inventory, InventoryDetails, PciDevice};
use bessemer_domain::node::observation::Observation;
use bessemer_domain::node::{FieldChange, ProvisionState};
use bessemer_domain::order::{Action, Order};
use bessemer_domain::plan::{Inspected, Step, StepReport, StepResult};
use bessemer_domain::rollout::Stage;
use bessemer_domain::rollout::rules::stages;
use bessemer_domain::selector::queries::Impact;
use bessemer_domain::tenant::queries::{View, check_change};
use bessemer_domain::{Cause, Event};

use crate::allocation_groups::{allocate, fleet};
use crate::rollouts;
use crate::world::{World, deployment, plugin_step, requested};

/// A server with this many GPUs, GiB of memory and processors. Its devices' addresses all differ.
fn server(gpus: usize, memory_gib: u64, cpu_count: u32) -> Inventory {
    let gpu = |index| PciDevice {
        address: format!("{memory_gib}:{index}"),
        vendor: "0x10de".to_owned(),
        product: "0x2330".to_owned(),
        kind: "gpu".to_owned(),
        ..PciDevice::default()
    };
    let details =
        InventoryDetails { pci_devices: (0..gpus).map(gpu).collect(), ..Default::default() };
    Inventory {
        cpu_count,
        memory_bytes: memory_gib << 30,
        details: Some(Box::new(details)),
        ..Default::default()
    }
}

fn complete(world: &mut World, step: Step, result: StepResult) {
    world.begin(step);
    world.report(StepReport::Completed(Box::new(result)));
}

fn clean(world: &mut World, found: Inventory) -> String {
    world.verb(Action::Manage).unwrap();
    world.verb(Action::Provide).unwrap();
    complete(world, Step::PrepareCleaning, StepResult::Agent(found));
    world.settle();
    assert_eq!(world.node().provision.state, ProvisionState::Available);
    world.node().machine.alerts.get("parts").map(|alert| alert.message.clone()).unwrap_or_default()
}

fn set(world: &World, source: &str, severity: Option<Severity>) -> CommandBody {
    let alert = severity.map(|severity| (severity, format!("{source} says so")));
    CommandBody::SetAlert { node: world.subject, source: source.to_owned(), alert }
}

pub(crate) fn alert(world: &mut World, source: &str, severity: Option<Severity>) {
    world.expect(set(world, source, severity));
}

fn sources(world: &World) -> Vec<&str> {
    world.node().machine.alerts.keys().map(String::as_str).collect()
}

fn check_fitness(world: &mut World, found: &Inventory, health: MachineHealth) {
    world.begin(Step::TearDownCleaning);
    let health = Some((health, Some("DIMM A1".to_owned())));
    let observation = Observation::Fitness { parts: PartCounts::of(found, false), health };
    let epoch = world.node().epoch();
    world.expect(CommandBody::Observe {
        node: world.subject,
        epoch,
        observation: Box::new(observation),
    });
    world.settle();
}

pub(crate) fn scenario() -> World {
    let mut world = fleet("a");
    clean(&mut world, server(8, 2048, 128));
    clean(&mut world, server(7, 2048, 128));
    world.verb(Action::Manage).unwrap();
    world.verb(Action::Provide).unwrap();
    check_fitness(&mut world, &server(8, 2048, 128), MachineHealth::Critical);
    alert(&mut world, "dcgm", Some(Severity::Warning));
    world
}

#[test]
fn only_a_loss_raises_the_alert_about_parts() {
    for (found, loss) in [
        (server(7, 2048, 128), "7 of its 8 GPUs (NVIDIA 10de:2330)"),
        (server(0, 2048, 128), "0 of its 8 GPUs"),
        (server(8, 1984, 128), "1984 GiB of its 2048 GiB"),
        (server(8, 2048, 64), "64 of its 128 logical processors"),
        (server(8, 2020, 128), ""),
        (server(9, 4096, 256), ""),
        (Inventory::default(), ""),
    ] {
        let mut world = fleet("a");
        assert_eq!(clean(&mut world, server(8, 2048, 128)), "");
        let message = clean(&mut world, found);
        assert!(message.contains(loss) && message.is_empty() == loss.is_empty(), "{message}");
        assert_eq!(
            allocate(&mut world, 1, ""),
            if loss.is_empty() { "a" } else { "health leaves 0" }
        );
    }
}

#[test]
fn lost_parts_are_forgiven_when_they_are_back_or_by_an_inspection() {
    let mut world = fleet("a");
    clean(&mut world, server(8, 2048, 128));
    clean(&mut world, server(7, 2048, 128));
    assert_eq!(clean(&mut world, server(8, 2048, 128)), "");
    assert_ne!(clean(&mut world, server(7, 2048, 128)), "");
    assert!(world.send(set(&world, "parts", None)).unwrap_err().to_string().contains("inspect"));
    world.verb(Action::Manage).unwrap();
    world.verb(Action::Inspect).unwrap();
    let (changes, ports) = Default::default();
    let inspected = Inspected { inventory: server(7, 2048, 128), changes, ports, firmware: None };
    complete(&mut world, Step::PrepareInspection, StepResult::Inspected(Box::new(inspected)));
    world.settle();
    assert_eq!(sources(&world), [""; 0]);
    world.verb(Action::Provide).unwrap();
    world.settle();
    assert_ne!(clean(&mut world, server(6, 2048, 128)), "");
}

#[test]
fn bios_step_may_turn_off_processors_and_memory_but_no_gpu() {
    for (gpus, is_lost) in [(8, false), (7, true)] {
        let mut world = fleet("a");
        clean(&mut world, server(8, 2048, 128));
        world.verb(Action::Manage).unwrap();
        let step = Step::asked_for(requested("bios.factory_reset", 50));
        world.verb(Action::Clean(vec![step])).unwrap();
        world.settle();
        world.verb(Action::Provide).unwrap();
        check_fitness(&mut world, &server(gpus, 1024, 64), MachineHealth::Ok);
        assert_eq!(!sources(&world).is_empty(), is_lost);
        assert!(clean(&mut world, server(8, 512, 64)).contains("512 GiB of its 1024"));
    }
}

#[test]
fn other_firmware_step_accepts_no_loss() {
    let mut world = fleet("a");
    clean(&mut world, server(8, 2048, 128));
    world.verb(Action::Manage).unwrap();
    world
        .verb(Action::Clean(vec![Step::asked_for(requested("management.reset_idrac", 50))]))
        .unwrap();
    world.settle();
    world.verb(Action::Provide).unwrap();
    check_fitness(&mut world, &server(8, 1024, 128), MachineHealth::Ok);
    assert_eq!(sources(&world), ["parts"]);
}

#[test]
fn inspection_of_a_leased_node_accepts_no_loss() {
    let mut world = fleet("a");
    clean(&mut world, server(8, 2048, 128));
    allocate(&mut world, 1, "owner:red");
    world.verb(Action::Manage).unwrap();
    world.verb(Action::Inspect).unwrap();
    let (changes, ports) = Default::default();
    let inspected = Inspected { inventory: server(7, 2048, 128), changes, ports, firmware: None };
    complete(&mut world, Step::PrepareInspection, StepResult::Inspected(Box::new(inspected)));
    assert_eq!(sources(&world), ["parts"]);
}

#[test]
fn loss_stops_a_first_deployment_but_no_rebuild_and_no_order_that_knew_of_it() {
    let stops = |world: &World| {
        let found = PartCounts::of(&server(7, 2048, 128), false).unwrap();
        world.state.loss_before_deployment(world.node(), &found).is_some()
    };
    for (gpus, is_stopped) in [(8, true), (7, false)] {
        let mut world = fleet("a");
        clean(&mut world, server(8, 2048, 128));
        clean(&mut world, server(gpus, 2048, 128));
        world.verb(Action::Deploy(deployment().into())).unwrap();
        assert_eq!(stops(&world), is_stopped);
        world.settle();
        world.verb(Action::Rebuild(deployment().into())).unwrap();
        assert!(!stops(&world));
    }
}

#[test]
fn end_of_a_cleaning_records_the_check_and_the_cause_of_a_bad_health() {
    let world = scenario();
    assert_eq!(sources(&world), ["bmc", "dcgm"]);
    assert!(world.node().machine.alerts["bmc"].message.ends_with("Critical: DIMM A1"));
    assert!(world.state.fitness_checked_at(world.subject).is_some());
    assert!(world.events().any(|it| matches!(it, Event::FitnessChecked { parts: Some(_), .. })));
}

#[test]
fn failed_test_is_an_alert_until_that_test_passes() {
    let mut world = fleet("a");
    let run = |world: &mut World, name: &str, reason: Option<&str>| {
        world.verb(Action::Manage).ok();
        world.verb(Action::Clean(vec![plugin_step(name, 50)])).unwrap();
        if let Some(reason) = reason {
            world.begin(plugin_step(name, 50));
            world.report(StepReport::Failed {
                reason: reason.to_owned(),
                message: "ECC".to_owned(),
            });
        }
        world.settle();
    };
    run(&mut world, "gpu_brun", Some("STEP_NOT_OFFERED"));
    run(&mut world, "gpu_burn", Some("STEP_FAILED"));
    run(&mut world, "burnin_cpu", None);
    assert_eq!(sources(&world), ["test.gpu_burn"]);
    run(&mut world, "gpu_burn", None);
    assert_eq!(sources(&world), [""; 0]);
}

#[test]
fn critical_alert_stops_only_allocations_and_deployments_of_several_nodes() {
    let mut world = fleet("ab");
    alert(&mut world, "fans", Some(Severity::Warning));
    assert_eq!(Impact::Deploys.skips(&world.state, world.node(), None), None);
    alert(&mut world, "dcgm", Some(Severity::Critical));
    assert_eq!(Impact::Deploys.skips(&world.state, world.node(), None), Some(Cause::NodeUnfit));
    assert_eq!(allocate(&mut world, 2, ""), "health leaves 1");
    let (allocation, spec) = (uuid::Uuid::from_u128(9).into(), Box::default());
    let named = CommandBody::CreateAllocation { allocation, spec, node: Some(world.subject) };
    assert!(world.send(named).unwrap_err().to_string().contains("`dcgm`"));
    let racked = world.state.nodes().filter(|node| node.spec.extra.contains_key("rack"));
    let counts = count_by(&world.state, racked, &["extra.rack".parse().unwrap()]);
    assert_eq!(Vec::from_iter(counts.into_values()), [[0, 0, 1, 0], [1, 0, 0, 0]]);
    for (action, state) in [
        (Action::Deploy(deployment().into()), ProvisionState::Active),
        (Action::Rebuild(deployment().into()), ProvisionState::Active),
        (Action::Undeploy, ProvisionState::Available),
    ] {
        world.verb(action).unwrap();
        world.settle();
        assert_eq!(world.node().provision.state, state);
    }
    alert(&mut world, "dcgm", None);
    assert_eq!(world.node().health(), Some(MachineHealth::Warning));
    assert_eq!(allocate(&mut world, 2, ""), "ab");
}

#[test]
fn rollout_skips_a_node_that_is_unfit_at_its_start_or_at_its_turn() {
    let (mut world, nodes) = rollouts::fleet(3);
    alert(&mut world, "dcgm", Some(Severity::Critical));
    rollouts::create(&mut world, 1, &rollouts::spec(1, 1, 0), &nodes).unwrap();
    world.subject = nodes[1];
    alert(&mut world, "dcgm", Some(Severity::Critical));
    rollouts::succeed(&mut world, nodes[0]);
    let rollout = world.state.rollout(rollouts::id(1)).unwrap();
    let skipped =
        stages(&world.state, rollout).filter(|it| it.1 == Stage::Skipped && it.2.contains("dcgm"));
    assert_eq!(skipped.count(), 2);
}

#[test]
fn lessee_has_one_source_and_reads_no_other_tenants_text() {
    let mut world = fleet("a");
    world.update(FieldChange::Lessee("red".to_owned())).unwrap();
    alert(&mut world, "dcgm", Some(Severity::Warning));
    let may = |world: &World, project, body: &CommandBody| {
        check_change(Some(project), &world.state, world.subject, body).is_ok()
    };
    let texts = |world: &World, project| {
        let seen = View::new(Some(project), &world.state, world.node()).node();
        Vec::from_iter(seen.machine.alerts.values().map(|alert| alert.message.clone()))
    };
    let own = set(&world, "tenant", Some(Severity::Critical));
    assert!(may(&world, "red", &own) && !may(&world, "red", &set(&world, "dcgm", None)));
    world.send_as(Some("red"), own).unwrap();
    assert_eq!(texts(&world, "red"), ["", "tenant says so"]);
    assert!(may(&world, "red", &set(&world, "tenant", None)));
    world.update(FieldChange::Lessee("blue".to_owned())).unwrap();
    assert_eq!(texts(&world, "blue"), ["", ""]);
    assert!(!may(&world, "blue", &set(&world, "tenant", None)));
}

#[test]
fn retirement_and_manage_withdraw_a_free_node_until_it_is_provided() {
    let mut world = fleet("a");
    world.update(FieldChange::Retired(true)).unwrap();
    assert_eq!(world.node().provision.state, ProvisionState::Manageable);
    assert_eq!(allocate(&mut world, 1, ""), "retired leaves 0");
    assert!(world.state.is_withdrawn(world.subject));
    world.update(FieldChange::Retired(false)).unwrap();
    for keeps_offer in [true, false] {
        world.verb(Action::Provide).unwrap();
        world.settle();
        world.expect(Order { keeps_offer, ..Order::new(world.subject, Action::Manage) }.into());
        assert_eq!(world.state.is_withdrawn(world.subject), !keeps_offer);
    }
}
