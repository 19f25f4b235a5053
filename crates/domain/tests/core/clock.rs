//! A ledger whose time is in the future.

use std::time::Duration;

use bessemer_domain::model::ids::CommandId;
use bessemer_domain::plan::queries::begun;
use bessemer_domain::plan::{Step, StepStatus};
use bessemer_domain::{Command, CommandBody, Timestamp};
use uuid::Uuid;

use crate::world::{World, deployment};

const JUMP: Duration = Duration::from_hours(400 * 24);

fn no_op(number: u128, at: Timestamp) -> Command {
    let body = CommandBody::ConfigureCleaning { policy: Default::default() };
    Command::new(CommandId::new(Uuid::from_u128(u128::MAX - number)), "test".to_owned(), at, body)
}

/// A step that began at level 6, after a clock had been ahead for an hour.
fn ahead() -> World {
    let mut world = World::deploying(deployment());
    let future = world.state.now() + JUMP;
    world.apply(no_op(1, future)).unwrap();
    world.apply(no_op(2, future + Duration::from_hours(1))).unwrap();
    world.begin(Step::Deploy);
    world
}

fn true_time(world: &World) -> Timestamp {
    world.commands.last().unwrap().at
}

pub(crate) fn scenario() -> World {
    let mut world = ahead();
    world.expect(CommandBody::CorrectClock {});
    world
}

#[test]
fn step_has_its_usual_time_before_the_correction() {
    let world = ahead();
    let left = |now| begun(world.node(), now).unwrap().left;
    assert_eq!(left(true_time(&world)), left(world.state.now()));
}

#[test]
fn correction_moves_the_time_and_the_deadline_back() {
    let before = ahead();
    let limit = begun(before.node(), before.state.now()).unwrap().left;
    let mut world = scenario();
    let now = true_time(&world);
    assert_eq!(world.state.now(), now);
    let expected = StepStatus::Running { attempt: 1, started_at: now, until: now + limit };
    assert_eq!(world.node().current_step().unwrap().2.status, expected);

    let events = world.history.len();
    world.send(CommandBody::CorrectClock {}).unwrap();
    assert_eq!(world.history.len(), events);
}

#[test]
fn retry_is_accepted_again_after_the_correction() {
    for (mut world, is_accepted) in [(ahead(), false), (scenario(), true)] {
        let at = true_time(&world) + Duration::from_secs(1);
        let retry = Command { first_sent_at: Some(at), ..no_op(3, at) };
        assert_eq!(world.apply(retry).is_ok(), is_accepted);
    }
}
