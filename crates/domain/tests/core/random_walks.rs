//! Random command sequences: in any order, the node's invariants hold and the history replays to
//! the same state.

use bessemer_domain::bmc::{PowerState, PowerTarget};
use bessemer_domain::model::ids::{ConductorId, Incarnation};
use bessemer_domain::order::{Action, DeployOrder, Order};
use bessemer_domain::plan::queries::waiting_on;
use bessemer_domain::plan::{Step, StepReport, StepStatus};
use bessemer_domain::{CommandBody, State};
use proptest::prelude::*;
use uuid::Uuid;

use crate::world::{World, custom_agent, deployment, node_id, plugin_step, ramdisk, requested};

#[derive(Debug, Clone)]
enum Move {
    Verb(u8),
    Work,
    BeginStep,
    FailStep,
    Power(u8),
    Maintenance(bool),
    SyncPower(u8),
    LoseConductor,
    ReturnConductor,
    Delete,
}

fn moves() -> impl Strategy<Value = Vec<Move>> {
    let one = prop_oneof![
        6 => (0_u8..17).prop_map(Move::Verb),
        8 => Just(Move::Work),
        2 => Just(Move::BeginStep),
        1 => Just(Move::FailStep),
        1 => (0_u8..3).prop_map(Move::Power),
        1 => any::<bool>().prop_map(Move::Maintenance),
        1 => (0_u8..6).prop_map(Move::SyncPower),
        1 => Just(Move::LoseConductor),
        2 => Just(Move::ReturnConductor),
        1 => Just(Move::Delete),
    ];
    prop::collection::vec(one, 0..120)
}

fn verb(number: u8) -> Action {
    match number {
        0 => Action::Manage,
        1 => Action::Provide,
        2 => Action::Deploy(deployment().into()),
        3 => Action::Rebuild(DeployOrder::repeat()),
        4 => Action::Undeploy,
        5 => Action::Inspect,
        6 => Action::Adopt(deployment().into()),
        7 => Action::Clean(vec![Step::EraseDevices, plugin_step("burn_in", 50)]),
        8 => Action::Deploy(custom_agent().into()),
        9 => Action::Rebuild(ramdisk().into()),
        10 => Action::Rescue { password_hash: "$6$salt$hash".to_owned() },
        11 => Action::Unrescue,
        12 => Action::Service(vec![requested("burn_in", 90), requested("hold", 50)]),
        13 => Action::Unhold,
        14 => Action::Clean(vec![Step::asked_for(requested("hold", 50))]),
        15 => Action::Service(vec![requested("reboot", 90)]),
        _ => Action::Abort,
    }
}

fn apply_move(world: &mut World, one: &Move) {
    let alive = world.state.node(node_id()).is_some();
    let step_under_claim = alive
        && matches!(
            world.effect_of("c1", 1),
            Some(bessemer_domain::plan::queries::Effect::RunStep { .. })
        );
    match one {
        Move::Verb(number) => drop(world.verb(verb(*number))),
        Move::Work if alive => drop(world.work()),
        Move::BeginStep if step_under_claim => world.report(StepReport::Started),
        Move::FailStep if step_under_claim => world.report(StepReport::Failed {
            reason: "RANDOM".to_owned(),
            message: "it just failed".to_owned(),
        }),
        Move::Power(number) => drop(world.send(CommandBody::from(Order::new(
            node_id(),
            Action::power(
                [PowerTarget::On, PowerTarget::SoftOff, PowerTarget::Reboot][usize::from(*number)],
            ),
        )))),
        Move::Maintenance(on) => drop(world.send(CommandBody::SetMaintenance {
            node: node_id(),
            expected_version: None,
            reason: on.then(|| "random".to_owned()),
        })),
        Move::SyncPower(number) if alive => drop(world.send(CommandBody::SyncPower {
            node: node_id(),
            version: world.node().version,
            conductor: ConductorId::try_new("c1").unwrap(),
            incarnation: Incarnation::new(Uuid::from_u128(1)),
            seen: match number % 3 {
                0 => Ok(PowerState::On),
                1 => Ok(PowerState::Off),
                _ => Err("random".to_owned()),
            },
            force: *number < 3,
        })),
        Move::LoseConductor => drop(world.send(CommandBody::ExpireConductor {
            conductor: ConductorId::try_new("c1").unwrap(),
            incarnation: Incarnation::new(Uuid::from_u128(1)),
        })),
        Move::ReturnConductor => world.register("c1", 1),
        Move::Delete => {
            drop(world.send(CommandBody::DeleteNode { node: node_id(), expected_version: None }))
        }
        Move::Work | Move::BeginStep | Move::FailStep | Move::SyncPower(_) => {}
    }
}

/// Asserts the invariants of the node.
fn check(world: &World) {
    let Some(node) = world.state.node(node_id()) else { return };
    let working = node.provision.state.is_transient();
    assert_eq!(
        node.current_step().is_some(),
        working,
        "only transient states have a step: {node:?}"
    );
    if working {
        let waiting = waiting_on(&world.state, node);
        assert!(
            waiting.is_some_and(|waiting| !waiting.what.is_empty()),
            "a busy node reports what it waits for"
        );
        let is_held = node.current_step().is_some_and(|(.., planned)| {
            matches!(planned.step, Step::Hold(_))
                && matches!(planned.status, StepStatus::Running { .. })
        });
        let is_hold_state = node.provision.state.into_str().ends_with("hold");
        assert_eq!(is_held, is_hold_state, "hold step and state must agree: {node:?}");
    } else {
        assert_eq!(node.provision.target, None);
        assert_eq!(node.rescue_password_hash, None, "the hash is cleared with its plan");
        assert!(!node.provision.state.verbs().is_empty(), "a stable state allows a verb");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, ..ProptestConfig::default() })]

    #[test]
    fn random_commands_keep_invariants_and_hash_chain(moves in moves()) {
        let mut world = World::new();
        for one in &moves {
            apply_move(&mut world, one);
            check(&world);
        }
        let mut replayed = State::default();
        for event in &world.history {
            prop_assert_eq!(event.hash, replayed.tip().hash.chain(&event.bytes));
            replayed.evolve(event);
        }
        prop_assert_eq!(replayed.node(node_id()), world.state.node(node_id()));
        prop_assert_eq!(replayed.tip(), world.state.tip());
    }
}
