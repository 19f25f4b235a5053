//! The program through which `scripts/compare-core` runs the core of a release.

pub mod transcript;

use std::error::Error;
use std::io::{Write, stdin, stdout};

fn main() -> Result<(), Box<dyn Error>> {
    let mut transcript = transcript::Transcript::new(bessemer_domain::State::default());
    for input in stdin().lines() {
        let mut line = transcript.apply(&input?)?;
        line.push(b'\n');
        stdout().write_all(&line)?;
    }
    Ok(())
}
