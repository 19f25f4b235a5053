//! The core gives the results that the core of 93a28b3b gave for a frozen sample of sequences.

use std::path::Path;

use bessemer_simulation::compare::digest;
use bessemer_simulation::transcript::Transcript;

const SAMPLE: &str = "../compat/frozen/93a28b3b/core/sequences.txt.zst";

#[test]
fn frozen_sequences_give_the_same_outcomes_events_and_states() {
    let packed = std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(SAMPLE)).unwrap();
    let sample = String::from_utf8(zstd::decode_all(packed.as_slice()).unwrap()).unwrap();
    let mut transcript = Transcript::default();
    for (number, line) in sample.lines().enumerate() {
        let (expected, input) = line.split_once(' ').unwrap();
        assert_eq!(
            digest(&transcript.apply(input).unwrap()),
            expected,
            "line {number}: {input}; `./scripts/compare-core` shows differences"
        );
    }
    assert!(sample.lines().count() > 10_000);
}
