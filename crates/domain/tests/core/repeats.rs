//! Retries of a command whose outcome is no longer retained.

use std::time::Duration;

use bessemer_domain::machine::outcome::{OUTCOMES_MAX, RETENTION};
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::node::FieldChange;
use bessemer_domain::{Command, CommandBody, ErrorKind, State, Timestamp};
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

/// At feature level `level`, sets the node's description to `old` and, after the delay `later`,
/// `times` times to `new`. Also returns a retry of the first command.
pub(crate) fn late_retry(times: usize, later: Duration) -> (World, Command) {
    let mut world = World::new();
    let first = describe(0, world.state.now() + Duration::from_secs(1), "old");
    world.apply(first.clone()).unwrap();
    for number in 1..=times {
        world.apply(describe(number, first.at + later, "new")).unwrap();
    }
    (world, repeat(first))
}

#[test]
fn retry_never_undoes_later_commands() {
    let moment = Duration::from_micros(1);
    for (times, later, is_remembered) in [
        (1, RETENTION, true),
        (1, RETENTION + moment, false),
        (OUTCOMES_MAX - 1, moment, true),
        (OUTCOMES_MAX, moment, false),
    ] {
        let (mut world, repeat) = late_retry(times, later);
        let refusal = ErrorKind::OutcomeForgotten { command_id: repeat.id };
        assert_eq!(world.apply(repeat).err(), (!is_remembered).then_some(refusal));
        assert_eq!(world.node().spec.description, "new");
    }
}

#[test]
fn late_retry_is_rejected_after_snapshot() {
    let (world, repeat) = late_retry(1, RETENTION * 2);
    let mut read: State = serde_json::from_value(serde_json::json!(world.state)).unwrap();
    assert_eq!(
        read.apply(&repeat).0.unwrap_err().kind(),
        &ErrorKind::OutcomeForgotten { command_id: repeat.id }
    );
}

#[test]
fn command_that_cannot_be_a_duplicate_is_applied() {
    let (mut world, forgotten) = late_retry(1, RETENTION * 2);
    let sent_later = repeat(describe(2, forgotten.at + Duration::from_micros(1), "first try lost"));
    world.apply(sent_later).unwrap();
    world.apply(describe(3, Timestamp::default(), "by a clock that is behind")).unwrap();
}
