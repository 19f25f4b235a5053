//! How a node moves between conductors: release, takeover and a new claim.

use bessemer_domain::model::ids::{ConductorId, Incarnation};
use bessemer_domain::plan::queries::{Effect, waiting_on};
use bessemer_domain::plan::{Step, StepReport, StepStatus};
use bessemer_domain::{CommandBody, ErrorKind};
use uuid::Uuid;

use crate::world::{World, deployment, node_id};

/// Registers conductors until one precedes `c1` on the hash ring for the test's node, and returns
/// its name.
fn joined(world: &mut World) -> String {
    for number in 2.. {
        let name = format!("c{number}");
        world.register(&name, number);
        if world.state.owner(world.node()).unwrap().as_str() == name {
            return name;
        }
    }
    unreachable!("some conductor eventually owns the node")
}

#[test]
fn claim_waits_for_release_by_online_conductor() {
    let mut world = World::deploying(deployment());
    world.begin(Step::WriteImage);
    let epoch = world.node().epoch();
    let name = joined(&mut world);
    let number = name[1..].parse().unwrap();
    let claim = CommandBody::ClaimNode {
        node: node_id(),
        conductor: ConductorId::try_new(&name).unwrap(),
        incarnation: Incarnation::new(Uuid::from_u128(number)),
    };
    // A BMC does not check epochs, so two live claims would let two conductors control the machine.
    assert_eq!(world.effect_of(&name, number), None);
    assert!(matches!(world.send(claim.clone()), Err(ErrorKind::StillClaimed { .. })));
    let waiting = waiting_on(&world.state, world.node()).unwrap();
    assert_eq!(waiting.what, format!("conductor c1 to hand it over to {name}"));

    assert_eq!(world.effect_of("c1", 1), Some(Effect::Release { epoch }));
    world.expect(CommandBody::ReleaseNode { node: node_id(), epoch });
    assert_eq!(world.effect_of("c1", 1), None);
    let late = CommandBody::ReleaseNode { node: node_id(), epoch };
    assert_eq!(
        world.send(late).unwrap_err(),
        ErrorKind::StaleEpoch { given: epoch, held: epoch + 1 }
    );
    assert_eq!(world.effect_of(&name, number), Some(Effect::Claim));
    world.expect(claim);
    assert_eq!(world.node().epoch(), epoch + 2);
}

#[test]
fn takeover_resumes_step_of_expired_conductor() {
    let mut world = World::deploying(deployment());
    world.begin(Step::WriteImage);
    let epoch = world.node().epoch();
    let (plan, index, planned) = world.node().current_step().unwrap();
    let (plan, StepStatus::Running { until, .. }) = (plan.id, planned.status.clone()) else {
        panic!("not running")
    };

    world.register("c2", 2);
    world.expect(CommandBody::ExpireConductor {
        conductor: ConductorId::try_new("c1").unwrap(),
        incarnation: Incarnation::new(Uuid::from_u128(1)),
    });
    assert_eq!(world.effect_of("c1", 1), None);
    assert_eq!(world.effect_of("c2", 2), Some(Effect::Claim));
    world.expect(CommandBody::ClaimNode {
        node: node_id(),
        conductor: ConductorId::try_new("c2").unwrap(),
        incarnation: Incarnation::new(Uuid::from_u128(2)),
    });
    let next = Effect::RunStep { epoch: epoch + 1, plan, index, step: Step::WriteImage };
    assert_eq!(world.effect_of("c2", 2), Some(next));

    // The expired conductor may still be running. Its reports are rejected.
    let stale = CommandBody::ReportStep {
        node: node_id(),
        epoch,
        plan,
        index,
        report: StepReport::Failed { reason: "X".to_owned(), message: "y".to_owned() },
    };
    let refused = world.send(stale).unwrap_err();
    assert_eq!(refused, ErrorKind::StaleEpoch { given: epoch, held: epoch + 1 });

    world.report(StepReport::Started);
    let (.., planned) = world.node().current_step().unwrap();
    let StepStatus::Running { attempt, until: still, .. } = planned.status else { panic!() };
    assert_eq!((attempt, still), (2, until), "a takeover does not move the deadline");
}

#[test]
fn restarted_conductor_must_claim_again() {
    let mut world = World::deploying(deployment());
    world.begin(Step::PrepareImage);
    world.register("c1", 7);
    assert_eq!(world.effect_of("c1", 7), Some(Effect::Claim));
}
