//! Power sync: the effects of a conductor polling the power state of its nodes.

use bessemer_domain::bmc::rules::needs_power_sync;
use bessemer_domain::bmc::{PowerState, PowerTarget};
use bessemer_domain::model::ids::{ConductorId, Incarnation, NodeId, NodeName};
use bessemer_domain::node::{Fault, NodeSpec};
use bessemer_domain::order::{Action, Order};
use bessemer_domain::plan::Step;
use bessemer_domain::plan::queries::Effect;
use bessemer_domain::process::power_sync::PowerSyncSchedule;
use bessemer_domain::{CommandBody, ErrorKind};
use uuid::Uuid;

use crate::world::{Outcome, World, deployment, node_id};

fn conductor() -> ConductorId {
    ConductorId::try_new("c1").unwrap()
}

/// A node that is `manageable`, powered off and has no pending work.
fn managed() -> World {
    let mut world = World::new();
    world.verb(Action::Manage).unwrap();
    world.settle();
    assert_eq!(world.node().power.state, Some(PowerState::Off));
    world
}

fn silent() -> Result<PowerState, String> {
    Err("the BMC is silent".to_owned())
}

fn report(world: &mut World, seen: Result<PowerState, String>, force: bool) -> Outcome {
    let version = world.node().version;
    world.send(CommandBody::SyncPower {
        node: node_id(),
        version,
        conductor: conductor(),
        incarnation: Incarnation::new(Uuid::from_u128(1)),
        seen,
        force,
    })
}

/// Reports a poll result, and returns the names of the resulting events.
fn seen(world: &mut World, seen: Result<PowerState, String>, force: bool) -> Vec<&'static str> {
    let before = world.history.len();
    report(world, seen, force).unwrap();
    world.history[before..].iter().map(|event| event.record.event.name()).collect()
}

#[test]
fn sync_records_external_change_without_reverting_it() {
    let mut world = managed();
    assert_eq!(seen(&mut world, Ok(PowerState::Off), false), Vec::<&str>::new());
    assert_eq!(seen(&mut world, Ok(PowerState::On), false), ["node.power_changed"]);
    let record = world.history.last().unwrap().bytes.clone();
    assert!(String::from_utf8(record).unwrap().contains(r#""state":"on","cause":"outside""#));
    assert_eq!(world.node().power.state, Some(PowerState::On));
    assert_eq!(world.effect_of("c1", 1), None);
}

#[test]
fn forced_sync_reverts_external_change() {
    let mut world = managed();
    let events = seen(&mut world, Ok(PowerState::On), true);
    assert_eq!(events, ["node.power_changed", "node.power_requested"]);
    let effect = world.effect_of("c1", 1).unwrap();
    assert!(matches!(effect, Effect::SetPower { target: PowerTarget::Off, .. }), "{effect:?}");
    world.settle();
    assert_eq!(world.node().power.state, Some(PowerState::Off));
}

#[test]
fn unreachable_bmc_sets_fault_until_it_responds() {
    let mut world = managed();
    assert_eq!(seen(&mut world, silent(), false), ["node.maintenance_set"]);
    let node = world.node();
    assert_eq!(node.fault, Some(Fault::Power));
    assert_eq!(node.maintenance.as_ref().unwrap().reason, "the BMC is silent");
    assert_eq!(node.last_error.as_deref(), Some("the BMC is silent"));
    assert!(needs_power_sync(node));
    assert_eq!(seen(&mut world, silent(), false), Vec::<&str>::new());

    assert_eq!(seen(&mut world, Ok(PowerState::Off), true), ["node.maintenance_cleared"]);
    let node = world.node();
    assert_eq!((node.fault, &node.last_error, &node.maintenance), (None, &None, &None));

    // A change during the outage is recorded but not reverted, because its age is unknown.
    seen(&mut world, silent(), false);
    let events = seen(&mut world, Ok(PowerState::On), true);
    assert_eq!(events, ["node.power_changed", "node.maintenance_cleared"]);
}

#[test]
fn sync_does_not_clear_maintenance_set_by_operator() {
    let maintenance = |reason: Option<&str>| {
        let reason = reason.map(str::to_owned);
        CommandBody::SetMaintenance { node: node_id(), expected_version: None, reason }
    };
    let mut world = managed();
    seen(&mut world, silent(), false);
    world.expect(maintenance(Some("a new BMC is ordered")));
    assert!(!needs_power_sync(world.node()));
    assert_eq!(seen(&mut world, Ok(PowerState::On), false), Vec::<&str>::new());
    assert!(world.node().maintenance.is_some());

    let mut world = managed();
    seen(&mut world, silent(), false);
    world.expect(maintenance(None));
    assert_eq!(world.node().fault, None);
    assert!(needs_power_sync(world.node()));
}

#[test]
fn sync_skips_busy_and_unverified_nodes() {
    let mut world = World::new();
    assert!(!needs_power_sync(world.node()), "{}", world.node().provision.state);
    world.verb(Action::Manage).unwrap();
    assert!(!needs_power_sync(world.node()), "its power is being verified");
    world.settle();
    assert!(needs_power_sync(world.node()));

    let target = PowerTarget::On;
    let on = CommandBody::from(Order::new(node_id(), Action::power(target)));
    world.expect(on);
    assert!(!needs_power_sync(world.node()));
    world.settle();

    world.verb(Action::Provide).unwrap();
    world.settle();
    world.verb(Action::Deploy(deployment().into())).unwrap();
    world.begin(Step::WriteImage);
    assert_eq!(seen(&mut world, silent(), false), Vec::<&str>::new());
    world.settle();
    assert!(needs_power_sync(world.node()));
    assert_eq!(seen(&mut world, Ok(PowerState::On), false), Vec::<&str>::new(), "no change");
}

#[test]
fn sync_rejects_stale_version_stale_incarnation_and_non_owner() {
    let mut world = managed();
    let sync = |version, name, incarnation| CommandBody::SyncPower {
        node: node_id(),
        version,
        conductor: ConductorId::try_new(name).unwrap(),
        incarnation: Incarnation::new(Uuid::from_u128(incarnation)),
        seen: Ok(PowerState::On),
        force: false,
    };
    let version = world.node().version;
    let refused = world.send(sync(version - 1, "c1", 1)).unwrap_err();
    assert!(matches!(refused, ErrorKind::VersionConflict { .. }), "{refused}");
    let refused = world.send(sync(version, "c1", 2)).unwrap_err();
    assert!(matches!(refused, ErrorKind::NotRegistered { .. }), "{refused}");
    world.register("c2", 2);
    let (owner, other) = match world.state.owner(world.node()).unwrap().as_str() {
        "c1" => (("c1", 1), ("c2", 2)),
        _ => (("c2", 2), ("c1", 1)),
    };
    let refused = world.send(sync(version, other.0, other.1)).unwrap_err();
    assert!(matches!(refused, ErrorKind::NotOwner { .. }), "{refused}");
    world.expect(sync(version, owner.0, owner.1));
}

#[test]
fn schedule_backs_off_from_unreachable_bmc() {
    let mut world = managed();
    let other = NodeId::new(Uuid::from_u128(0x0b));
    world.expect(CommandBody::CreateNode {
        node: other,
        name: Some(NodeName::try_new("enrolled").unwrap()),
        spec: Box::new(NodeSpec { driver: "fake".to_owned(), ..NodeSpec::default() }),
        ports: Vec::new(),
        has_system: false,
        has_automatic_lessee: false,
    });
    let mut rounds = PowerSyncSchedule::new(3, 3);
    assert_eq!(rounds.begin(&world.state, &ConductorId::try_new("c9").unwrap()), []);
    let mut polls = Vec::new();
    for round in 0..20 {
        if rounds.begin(&world.state, &conductor()) == [node_id()] {
            let is_reported = rounds.note(world.node(), &silent());
            if is_reported {
                report(&mut world, silent(), false).unwrap();
            }
            polls.push((round, is_reported));
        }
    }
    let expected = [(0, false), (1, false), (3, true), (7, false), (11, false), (15, false)];
    assert_eq!(polls[..6], expected);
    assert!(rounds.note(world.node(), &Ok(PowerState::Off)), "a recovery is reported");
    report(&mut world, Ok(PowerState::Off), false).unwrap();
    assert_eq!(rounds.begin(&world.state, &conductor()), [node_id()]);
    assert!(!rounds.note(world.node(), &Ok(PowerState::Off)), "nothing has changed");
    assert!(!rounds.note(world.node(), &silent()), "the failure count restarts");
}
