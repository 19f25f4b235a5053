//! The core gives the results that the cores of the releases gave for frozen samples of sequences.

use std::path::Path;

use bessemer_simulation::compare::digest;
use bessemer_simulation::transcript::Transcript;

#[test]
fn frozen_sequences_give_the_same_outcomes_events_and_states() {
    assert!(replay("../compat/frozen/93a28b3b/core/sequences.txt.zst") > 10_000);
}

#[test]
fn frozen_sequences_of_level_7_give_the_same_outcomes_events_and_states() {
    assert!(replay("../compat/frozen/37c133d1/core/sequences.txt.zst") > 5_000);
}

/// Returns the number of inputs.
#[expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
fn replay(sample: &str) -> usize {
    let packed = std::fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join(sample)).unwrap();
    let sample = String::from_utf8(zstd::decode_all(packed.as_slice()).unwrap()).unwrap();
    let mut transcript = Transcript::new(bessemer_domain::State::initial());
    for (number, line) in sample.lines().enumerate() {
        let (expected, input) = line.split_once(' ').unwrap();
        assert_eq!(
            digest(&transcript.apply(input).unwrap()),
            expected,
            "line {number}: {input}; `./scripts/compare-core` shows differences"
        );
    }
    sample.lines().count()
}
