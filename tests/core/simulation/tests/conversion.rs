//! The conversion gives the states that version 0.4.0 reached by its own rules, private parts included.

use std::path::Path;

use bessemer_domain::migrate::Reader;
use bessemer_domain::{EventRecord, State};
use bessemer_simulation::search::Sequence;
use bessemer_simulation::transcript::record;
use serde_json::{Value, json};

#[test]
fn scenarios_convert_to_the_states_of_the_oracle() {
    assert!(compare(&frozen("scenarios")) > 500);
}

#[test]
fn sequences_of_the_releases_convert_to_the_states_of_the_oracle() {
    assert!(compare(&frozen("released-sequences")) > 200);
}

#[test]
fn sequences_with_upgrades_convert_to_the_states_of_the_oracle() {
    assert!(compare(&frozen("sequences")) > 200);
}

#[test]
fn recorded_history_is_read_back() {
    let inputs = Sequence { actions: 100, ..Sequence::new(1) }.inputs();
    assert!(compare(&record("new", &inputs).unwrap().join("\n")) > 2);
}

fn frozen(name: &str) -> String {
    let directory =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../release/compat/frozen/2ab018ff/core");
    let packed = std::fs::read(directory.join(format!("{name}.txt.zst"))).unwrap();
    String::from_utf8(zstd::decode_all(packed.as_slice()).unwrap()).unwrap()
}

/// Compares each expected state with three others: the fold of all events, the snapshot at that
/// point, and the fold from the snapshot before. Returns the number of states.
fn compare(lines: &str) -> usize {
    let (mut from_start, mut from_snapshot, mut snapshot) =
        (Reader::default(), Reader::default(), None);
    let (mut name, mut count) = ("", 0);
    for (word, rest) in lines.lines().filter_map(|line| line.split_once(' ')) {
        match word {
            "history" => {
                (name, from_start, from_snapshot) = (rest, Reader::default(), Reader::default())
            }
            "event" => {
                let record = EventRecord::decode(rest.as_bytes()).unwrap();
                let hash = from_start.tip().hash.chain(rest.as_bytes());
                from_start.fold(&record, hash);
                from_snapshot.fold(&record, hash);
            }
            "snapshot" => snapshot = Some(Reader::decode(rest.as_bytes()).unwrap()),
            "expected" => {
                let oracle = Reader::decode(rest.as_bytes()).unwrap();
                let expected = comparable(&oracle.clone().into_state());
                let snapshot = snapshot.take().unwrap_or(oracle);
                let place = format!("{name}, at revision {}", from_start.tip().revision);
                for (how, reader) in
                    [("events", &from_start), ("snapshot", &snapshot), ("both", &from_snapshot)]
                {
                    let found = comparable(&reader.clone().into_state());
                    assert_eq!(difference(&found, &expected), None, "{place}, from the {how}");
                }
                (from_snapshot, count) = (snapshot, count + 1);
            }
            _ => {}
        }
    }
    count
}

/// Without the fields that rejected commands and the oracle's own raise of the level have changed.
fn comparable(state: &State) -> Value {
    let mut state = json!(state);
    for field in
        ["tip", "cluster_version", "converted_at", "now", "outcomes", "outcomes_forgotten_upto"]
    {
        state[field].take();
    }
    state
}

/// The path and both values of the first difference.
fn difference(found: &Value, expected: &Value) -> Option<String> {
    match (found, expected) {
        _ if found == expected => None,
        (Value::Object(left), Value::Object(right)) => {
            left.keys().chain(right.keys()).find_map(|key| {
                difference(&found[key], &expected[key]).map(|it| format!("/{key}{it}"))
            })
        }
        _ => Some(format!(": {found}, and not {expected}")),
    }
}
