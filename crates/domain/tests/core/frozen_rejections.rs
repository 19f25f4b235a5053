//! A log also holds the commands that were rejected, and a replay must reject them again.
//!
//! The core of release 0695960 produced the outcomes and events of `rejected_at_level_4`, and that
//! of a985217 those of `rejected_at_level_5`. Both logs also cover what a library could change:
//! Unicode classes, the size limit of regular expressions, and the formatting of numbers.

use bessemer_domain::model::ids::CommandId;
use bessemer_domain::{Command, CommandBody, FeatureLevel, Outcome, State};
use uuid::Uuid;

use crate::frozen::read;

fn commands(scenario: &str) -> Vec<Command> {
    let log = read(scenario, "commands.jsonl");
    log.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn replay_gives_the_outcomes_and_events_of_each_release() {
    // The text of a rejection may be reworded.
    let without_text = |outcome: Outcome| outcome.map_err(|it| std::mem::discriminant(&it));
    for scenario in ["rejected_at_level_4", "rejected_at_level_5"] {
        let mut state = State::initial();
        let mut events = String::new();
        let outcomes = read(scenario, "outcomes.jsonl");
        let mut outcomes = outcomes.lines().map(|line| serde_json::from_str(line).unwrap());
        for command in commands(scenario) {
            let (outcome, sealed) = state.apply(&command);
            let frozen = outcomes.next().unwrap();
            assert_eq!(without_text(outcome), without_text(frozen), "{scenario}: {command:?}");
            events.extend(sealed.into_iter().map(|it| String::from_utf8(it.bytes).unwrap() + "\n"));
        }
        assert_eq!(events, read(scenario, "events.jsonl"), "{scenario}");
    }
}

#[test]
fn loosened_rules_apply_only_from_their_level() {
    let mut state = State::initial();
    let mut checked = 0;
    for command in commands("rejected_at_level_4") {
        if command.actor == "needs-level-5" {
            let rejection = state.check(&command).unwrap_err().to_string();
            assert!(rejection.contains("needs feature level 5"), "{rejection}");

            let mut upgraded = state.clone();
            let raise = CommandBody::RaiseFeatureLevel { to: FeatureLevel(5) };
            let raise = Command::new(CommandId::new(Uuid::max()), "test", command.at, raise);
            upgraded.apply(&raise).0.unwrap();
            assert_eq!(upgraded.check(&command), Ok(()), "{command:?}");
            checked += 1;
        }
        state.apply(&command).0.ok();
    }
    assert_eq!(checked, 16);
}

#[test]
fn hardware_type_that_replays_at_level_4_is_proposed_only_at_level_5() {
    let commands = commands("rejected_at_level_4").into_iter().filter(|it| it.actor == "driver");
    let levels: Vec<_> = commands.map(|it| (it.body.name(), it.body.feature_level().0)).collect();
    assert_eq!(levels, [("register_conductor", 0), ("create_node", 5), ("update_node", 5)]);
}
