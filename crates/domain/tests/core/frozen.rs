//! The frozen events and snapshots of the scenarios stay readable, and the events keep their bytes.
//!
//! A new kind of event gets its own scenario and directory. This command writes the files of scenario
//! `NAME`, and refuses to replace existing ones:
//!
//! `BESSEMER_FREEZE=NAME cargo test --test core frozen_events`

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use bessemer_domain::migrate::Reader;
use bessemer_domain::{EventRecord, State};
use serde_json::json;

use crate::scenarios::SCENARIOS;
use crate::world::World;

/// Event kinds that occur only with a restore or a conversion, which no command can cause.
/// `occupants` and `conversion` test the serialized form of the node events.
const NOT_BY_COMMAND: [&str; 4] =
    ["cluster.restored", "node.held", "node.hold_released", "node.vacancy_confirmed"];

/// These were frozen at feature level 7 before it had operations. No release has that form of it.
const OF_NO_RELEASE: [&str; 3] = ["previews", "refused_previews", "surveys"];

fn frozen_state(scenario: &str) -> State {
    Reader::decode(read(scenario, "state.json").as_bytes()).unwrap().into_state()
}

#[test]
fn frozen_events_keep_their_bytes_and_give_the_frozen_state() {
    for (name, scenario) in SCENARIOS {
        if std::env::var_os("BESSEMER_FREEZE").is_some_and(|wanted| wanted == name) {
            freeze(&file(name, ""), &scenario()).expect("only a new scenario can be frozen");
        }
        let mut reader = Reader::default();
        for line in read(name, "events.jsonl").lines() {
            let record = EventRecord::decode(line.as_bytes()).unwrap();
            assert_eq!(String::from_utf8(record.encode()).unwrap(), line);
            reader.fold(&record, reader.tip().hash.chain(line.as_bytes()));
        }
        let [folded, frozen] = [reader.into_state(), frozen_state(name)].map(|state| {
            let mut state = json!(state);
            // Commands set the first three, also rejected ones. Earlier releases lack the last.
            for field in ["outcomes", "outcomes_forgotten_upto", "now", "converted_at"] {
                state[field].take();
            }
            state
        });
        assert!(folded == frozen || OF_NO_RELEASE.contains(&name), "{name}");
    }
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
fn provision_state_counts_are_correct_after_each_event_and_snapshot() {
    let check = |state: &State| {
        let mut counted = BTreeMap::new();
        state.nodes().for_each(|node| *counted.entry(node.provision.state).or_default() += 1);
        assert_eq!(state.provision_states().collect::<BTreeMap<_, u64>>(), counted);
    };
    for (name, scenario) in SCENARIOS {
        let mut state = State::default();
        for event in &scenario().history {
            state.evolve(event);
            check(&state);
        }
        check(&frozen_state(name));
    }
}

/// A file that cannot be read a second time.
struct Once<'a>(&'a [u8]);

impl io::Read for Once<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer)
    }
}

impl io::Seek for Once<'_> {
    fn seek(&mut self, _: io::SeekFrom) -> io::Result<u64> {
        Err(io::ErrorKind::NotSeekable.into())
    }
}

#[test]
fn todays_snapshots_are_read_in_one_pass_and_frozen_ones_in_two() {
    for (name, scenario) in SCENARIOS {
        let state = scenario().state;
        let streamed = Reader::read(Once(&serde_json::to_vec(&state).unwrap())).unwrap();
        assert_eq!(json!(streamed.into_state()), json!(state), "{name}");
        let frozen = Reader::read(io::Cursor::new(read(name, "state.json"))).unwrap();
        assert_eq!(json!(frozen.into_state()), json!(frozen_state(name)), "{name}");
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
