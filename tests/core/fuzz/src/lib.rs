//! A fuzz target is a test whose name begins with `fuzz_`, and that calls [`check`] once.
//!
//! Normally it tries its seeds, and a fixed series of random edits of them. With the feature
//! `libfuzzer`, libFuzzer chooses the inputs.

#[cfg(feature = "libfuzzer")]
mod engine;
#[cfg(feature = "libfuzzer")]
mod hang;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use fastrand::Rng;

/// The number of edited inputs in a normal run.
const CASES: usize = 300;

/// Calls `target` with many inputs that derive from `seeds`. It must not panic, hang or need much
/// memory, and may assert more.
pub fn check(seeds: &[impl AsRef<[u8]>], target: impl Fn(&[u8])) {
    let seeds: Vec<&[u8]> = seeds.iter().map(AsRef::as_ref).collect();
    assert!(!seeds.is_empty(), "a fuzz target needs a seed");
    #[cfg(feature = "libfuzzer")]
    if let Some(directory) = std::env::var_os("BESSEMER_FUZZ_DIR") {
        return engine::run(directory.as_ref(), &seeds, &target);
    }
    let mut rng = Rng::with_seed(0);
    let edited = std::iter::repeat_with(|| edited(&seeds, &mut rng)).take(CASES);
    for input in seeds.iter().map(|seed| seed.to_vec()).chain(edited) {
        let has_passed = catch_unwind(AssertUnwindSafe(|| target(&input))).is_ok();
        assert!(has_passed, "the input was b\"{}\"", input.escape_ascii());
    }
}

/// [`check`], for a parser of text.
pub fn check_text(seeds: &[impl AsRef<[u8]>], target: impl Fn(&str)) {
    check(seeds, |input| target(&String::from_utf8_lossy(input)));
}

/// The contents of the files in a directory, in the order of their names.
#[must_use]
pub fn files(directory: impl AsRef<Path>) -> Vec<Vec<u8>> {
    let entries = directory.as_ref().read_dir().expect("the directory of seeds exists");
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.sort();
    paths.iter().map(|path| std::fs::read(path).expect("a seed is a file")).collect()
}

/// A seed with a few bytes changed, removed, or copied from any seed.
fn edited(seeds: &[&[u8]], rng: &mut Rng) -> Vec<u8> {
    let mut input = seeds[rng.usize(..seeds.len())].to_vec();
    for _ in 0..rng.usize(1..=4) {
        let start = rng.usize(..=input.len());
        let end = input.len().min(start + rng.usize(..8));
        let donor = seeds[rng.usize(..seeds.len())];
        let copied = donor.iter().skip(rng.usize(..=donor.len())).take(rng.usize(..32));
        match rng.u8(..8) {
            0 => input.truncate(start),
            1 => input[start..end].fill(if rng.bool() { 0 } else { 0xff }),
            2..=4 => rng.fill(&mut input[start..end]),
            _ => drop(input.splice(start..end, copied.copied())),
        }
    }
    input
}
