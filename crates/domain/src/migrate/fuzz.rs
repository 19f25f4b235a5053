//! Fuzzes the snapshots, events and commands of earlier releases.
//!
//! Decoding must survive any bytes. Folds and conversions validate nothing, because checksums protect
//! what they read. They therefore get only data whose ids and numbers are consistent.

use super::{Reader, command};
use crate::machine::{Event, EventRecord, State, Subject};

fn frozen(scenario: &str, file: &str) -> String {
    let path = format!("{}/tests/core/frozen/{scenario}/{file}", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(path).unwrap()
}

/// Snapshots and histories of several levels, and the commands whose form has changed.
fn seeds() -> Vec<String> {
    let mut seeds = Vec::new();
    for scenario in ["power_sync", "url_secrets", "deadlines", "bmc_facts", "declared_systems"] {
        seeds.push(frozen(scenario, "state.json"));
    }
    for scenario in ["upgrade", "power_sync", "url_secrets", "deadlines"] {
        seeds.push(frozen(scenario, "events.jsonl"));
    }
    for (scenario, kind) in [
        ("url_secrets", "\"provision\""),
        ("rollout", "create_rollout"),
        ("runbook_rollout", "with_terms"),
        ("tenures", "with_terms"),
        ("refused_previews", "with_terms"),
    ] {
        let commands = frozen(scenario, "commands.jsonl");
        seeds.push(commands.lines().rfind(|line| line.contains(kind)).unwrap().to_owned());
    }
    seeds
}

#[test]
fn fuzz_migrate() {
    let state =
        Reader::decode(frozen("url_secrets", "state.json").as_bytes()).unwrap().into_state();
    bessemer_fuzz::check(&seeds(), |input| {
        if let Ok(command) = command::decode(&state, input) {
            let _ = state.check(&command);
        } else if let Ok(reader) = Reader::decode(input) {
            if reader.state.records.iter().all(|(id, record)| *id == record.node.id) {
                convert(reader);
            }
        } else {
            fold(input);
        }
    });
}

/// Folds an event from each line, up to the first one that does not continue the history.
fn fold(lines: &[u8]) {
    let mut reader = Reader::default();
    for line in lines.split(|byte| *byte == b'\n') {
        let Ok(record) = EventRecord::decode(line) else { break };
        assert_eq!(EventRecord::subject_of(&record.encode()).unwrap(), record.subject);
        if !continues(&reader, &record) {
            break;
        }
        let hash = reader.tip().hash.chain(line);
        reader.fold(&record, hash);
    }
    if reader.tip().revision.0 > 0 {
        convert(reader);
    }
}

/// Whether the event has the next numbers, and a node's first event is the one that creates it.
fn continues(reader: &Reader, record: &EventRecord) -> bool {
    let is_next = record.revision == reader.tip().revision.next()
        && record.sequence == reader.version_of(&record.subject) + 1;
    let Subject::Node(id) = &record.subject else { return is_next };
    is_next && reader.state.node(*id).is_none() == matches!(record.event, Event::NodeCreated { .. })
}

/// A member must be able to read the snapshot that it writes after a conversion.
fn convert(reader: Reader) {
    let tip = reader.tip();
    let snapshot = serde_json::to_vec(&reader.into_state()).unwrap();
    assert_eq!(State::decode(&snapshot).unwrap().tip(), tip);
}
