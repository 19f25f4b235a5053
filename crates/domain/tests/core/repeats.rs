//! A command that comes again after its outcome was forgotten.

use std::time::Duration;

use bessemer_domain::machine::outcome::{OUTCOMES_MAX, RETENTION};
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::model::node::FieldChange;
use bessemer_domain::{Command, CommandBody, FeatureLevel, Rejection, State, Timestamp};
use uuid::Uuid;

use crate::world::{World, node_id};

fn describe(number: usize, at: Timestamp, description: &str) -> Command {
    let changes = vec![FieldChange::Description(description.to_owned())];
    let body = CommandBody::UpdateNode { node: node_id(), expected_version: None, changes };
    Command::new(CommandId::new(Uuid::from_u64_pair(1, number as u64)), "test", at, body)
}

fn repeat(command: Command) -> Command {
    Command { first_sent_at: Some(command.at), ..command }
}

/// The node was described as `old`, and then so many times as `new`, so much later. Also gives the repeat of the first.
pub(crate) fn overtaken(level: u32, times: usize, later: Duration) -> (World, Command) {
    let mut world = World::new();
    world.expect(CommandBody::RaiseFeatureLevel { to: FeatureLevel(level) });
    let first = describe(0, world.state.now() + Duration::from_secs(1), "old");
    world.apply(first.clone()).unwrap();
    for number in 1..=times {
        world.apply(describe(number, first.at + later, "new")).unwrap();
    }
    (world, repeat(first))
}

#[test]
fn a_repeat_never_undoes_what_came_after_it() {
    let moment = Duration::from_micros(1);
    for (times, later, is_remembered) in [
        (1, RETENTION, true),
        (1, RETENTION + moment, false),
        (OUTCOMES_MAX - 1, moment, true),
        (OUTCOMES_MAX, moment, false),
    ] {
        let (mut world, repeat) = overtaken(2, times, later);
        let refusal = Rejection::OutcomeForgotten { command_id: repeat.id };
        assert_eq!(world.apply(repeat).err(), (!is_remembered).then_some(refusal));
        assert_eq!(world.node().spec.description, "new");
    }
}

#[test]
fn a_snapshot_knows_what_was_forgotten() {
    let (world, repeat) = overtaken(2, 1, RETENTION * 2);
    let mut read: State = serde_json::from_value(serde_json::json!(world.state)).unwrap();
    assert_eq!(read.apply(&repeat).0, Err(Rejection::OutcomeForgotten { command_id: repeat.id }));
}

#[test]
fn what_cannot_have_happened_before_is_done() {
    let (mut world, forgotten) = overtaken(2, 1, RETENTION * 2);
    let sent_later = repeat(describe(2, forgotten.at + Duration::from_micros(1), "first try lost"));
    world.apply(sent_later).unwrap();
    world.apply(describe(3, Timestamp::default(), "by a clock that is behind")).unwrap();
}

#[test]
fn until_every_member_refuses_late_repeats_none_does() {
    let (mut world, repeat) = overtaken(1, 1, RETENTION * 2);
    world.apply(repeat).unwrap();
    assert_eq!(world.node().spec.description, "old");
}
