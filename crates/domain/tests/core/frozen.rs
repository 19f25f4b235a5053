//! Stored data stays readable and keeps its meaning: the commands of a log, their events, and the
//! state.
//!
//! During an upgrade, members of two versions apply the same log, and a new version replays the log
//! of an old one. The same commands must therefore produce the same events, byte for byte. A new
//! kind of command or event gets its own scenario and directory. This command writes the files of
//! scenario `NAME`, and refuses to replace existing ones:
//!
//! `BESSEMER_FREEZE=NAME cargo test --test core frozen_commands`

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use bessemer_domain::{Command, EventRecord, SealedEvent, State};
use serde_json::json;

use crate::scenarios::SCENARIOS;
use crate::world::World;

/// Event kinds that occur only with a restore, which no command can cause. `occupants` tests the
/// serialized form of the two node events.
const NOT_BY_COMMAND: [&str; 3] =
    ["cluster.restored", "node.hold_released", "node.vacancy_confirmed"];

/// The scenarios that were frozen at feature level 7 before it had operations. No release has that
/// form of the level.
const BEFORE_OPERATIONS: [&str; 3] = ["previews", "refused_previews", "surveys"];

/// The events without those of operations, and without the positions that those shift.
fn without_operations<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<serde_json::Value> {
    let records = lines.map(|line| EventRecord::decode(line.as_bytes()).unwrap());
    let others = records.filter(|it| !it.event.name().starts_with("node.operation_"));
    others.map(|it| json!([it.subject, it.at, it.actor, it.command_id, it.event])).collect()
}

fn assert_events_give_frozen_state(scenario: &str) {
    let mut state = State::initial();
    for line in read(scenario, "events.jsonl").lines() {
        let bytes = line.as_bytes().to_vec();
        let record = EventRecord::decode(&bytes).unwrap();
        let hash = state.tip().hash.chain(&bytes);
        state.evolve(&SealedEvent { record, bytes, hash });
    }
    let frozen = serde_json::from_str(&read(scenario, "state.json")).unwrap();
    let [given, frozen] = [json!(state), frozen].map(|mut state: serde_json::Value| {
        // Commands set these, also rejected ones that have no events.
        for field in ["outcomes", "outcomes_forgotten_upto", "now"] {
            state[field].take();
        }
        // Level 7 now records a stop by `node.system_interrupted`, which these events lack.
        for (_, facts) in
            state.get_mut("facts").into_iter().flat_map(|it| it.as_object_mut().unwrap())
        {
            facts.as_object_mut().unwrap().remove("interruption");
            facts.pointer_mut("/previous/was_stopped").map(serde_json::Value::take);
        }
        state
    });
    assert_eq!(given, frozen, "{scenario}");
}

fn file(scenario: &str, name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/core/frozen").join(scenario).join(name)
}

pub(crate) fn read(scenario: &str, name: &str) -> String {
    std::fs::read_to_string(file(scenario, name)).unwrap()
}

/// Writes a scenario's files into a new directory. Fails if it exists: frozen files are never
/// replaced.
fn freeze(directory: &Path, world: &World) -> io::Result<()> {
    let lines = |lines: Vec<String>| lines.join("\n") + "\n";
    let commands = world.commands.iter().map(|command| serde_json::to_string(command).unwrap());
    let events = world.history.iter().map(|event| String::from_utf8(event.bytes.clone()).unwrap());
    std::fs::create_dir(directory)?;
    std::fs::write(directory.join("commands.jsonl"), lines(commands.collect()))?;
    std::fs::write(directory.join("events.jsonl"), lines(events.collect()))?;
    std::fs::write(directory.join("state.json"), serde_json::to_string(&world.state)?)
}

#[test]
fn freeze_refuses_to_replace_frozen_files() {
    let before = read("first", "events.jsonl");
    let refused = freeze(&file("first", ""), &World::new()).unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::AlreadyExists);
    assert_eq!(read("first", "events.jsonl"), before);
}

#[test]
fn frozen_commands_give_the_frozen_events_and_state() {
    for (name, scenario) in SCENARIOS {
        if std::env::var_os("BESSEMER_FREEZE").is_some_and(|wanted| wanted == name) {
            freeze(&file(name, ""), &scenario()).expect("only a new scenario can be frozen");
        }
        let mut state = State::initial();
        let mut events = Vec::new();
        for line in read(name, "commands.jsonl").lines() {
            let command: Command = serde_json::from_str(line).unwrap();
            let (_, sealed) = state.apply(&command);
            events.extend(sealed.into_iter().map(|event| String::from_utf8(event.bytes).unwrap()));
        }
        let frozen = read(name, "events.jsonl");
        if BEFORE_OPERATIONS.contains(&name) {
            let given = without_operations(events.iter().map(String::as_str));
            assert_eq!(given, without_operations(frozen.lines()));
            assert_events_give_frozen_state(name);
            continue;
        }
        for (given, frozen) in events.iter().zip(frozen.lines()) {
            assert_eq!(given, frozen);
        }
        assert_eq!(events.len(), frozen.lines().count());
        assert_eq!(serde_json::to_string(&state).unwrap(), read(name, "state.json"));
    }
}

#[test]
fn frozen_events_and_state_round_trip() {
    for (name, _) in SCENARIOS {
        for line in read(name, "events.jsonl").lines() {
            let record = EventRecord::decode(line.as_bytes()).unwrap();
            assert_eq!(String::from_utf8(record.encode()).unwrap(), line);
        }
        let state: State = serde_json::from_str(&read(name, "state.json")).unwrap();
        assert_eq!(serde_json::to_string(&state).unwrap(), read(name, "state.json"));
    }
}

#[test]
fn provision_state_counts_are_correct_after_each_event_and_snapshot() {
    let check = |state: &State| {
        let mut counted = BTreeMap::new();
        state.nodes().for_each(|node| *counted.entry(node.provision.state).or_default() += 1);
        assert_eq!(state.provision_states().collect::<BTreeMap<_, u64>>(), counted);
    };
    for (name, scenario) in SCENARIOS {
        let mut state = State::initial();
        for event in &scenario().history {
            state.evolve(event);
            check(&state);
        }
        check(&serde_json::from_str(&read(name, "state.json")).unwrap());
    }
}

/// An event kind that is not frozen could change unnoticed.
#[test]
fn every_kind_of_event_is_frozen() {
    let source = include_str!("../../src/machine/event/mod.rs");
    let kinds = source
        .lines()
        .filter_map(|line| line.trim().strip_prefix("#[serde(rename = \"")?.strip_suffix("\")]"));
    let events = SCENARIOS.map(|(name, _)| read(name, "events.jsonl"));
    let frozen: BTreeSet<_> = events
        .iter()
        .flat_map(|events| events.lines())
        .map(|line| EventRecord::decode(line.as_bytes()).unwrap().event.name())
        .collect();
    let missing: Vec<_> =
        kinds.filter(|kind| !frozen.contains(kind) && !NOT_BY_COMMAND.contains(kind)).collect();
    assert_eq!(missing, Vec::<&str>::new());
}
