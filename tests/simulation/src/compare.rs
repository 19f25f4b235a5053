//! Compares this core with that of a release, which runs as another program.

use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use bessemer_domain::FeatureLevel;

use crate::search::{Mix, Sequence};
use crate::transcript::{NEW, Transcript};

/// The mix, first and highest feature level of the sequences, in turn: each level, and upgrades.
const KINDS: [(Mix, u32, u32); 8] = [
    (Mix::All, 7, 7),
    (Mix::Tenants, 7, 7),
    (Mix::All, 6, 7),
    (Mix::Tenants, 7, 7),
    (Mix::Tenants, 6, 6),
    (Mix::All, 6, 6),
    (Mix::All, 5, 5),
    (Mix::All, 5, 6),
];
/// The number of bytes that a difference shows on each side.
const CONTEXT_BYTES: usize = 300;

/// A comparison that did not succeed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The other program cannot be run, or has ended.
    #[error("the release's core does not respond: {0}")]
    Program(#[from] io::Error),
    /// This core cannot read an input.
    #[error("an input cannot be read: {0}")]
    Input(#[from] serde_json::Error),
    /// The results differ.
    #[error("after input {number}, {input}\nthe release has: {release}\nthe tree has:    {tree}")]
    Difference {
        /// The position of the input in its sequence.
        number: usize,
        input: String,
        /// The release's result near the first difference.
        release: String,
        /// This core's result at the same place.
        tree: String,
    },
}

/// A program that writes one line of a [`Transcript`] for each line that it reads.
#[derive(Debug)]
pub struct Release {
    child: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

/// The inputs of a seed, which use only the feature levels of the releases.
#[must_use]
pub fn inputs(seed: u64) -> Vec<String> {
    let (mix, level, highest_level) = KINDS[seed as usize % KINDS.len()];
    let mut sequence = if mix == Mix::Tenants {
        Sequence::of_tenants(seed, FeatureLevel(level))
    } else {
        Sequence::new(seed)
    };
    sequence.level = FeatureLevel(level);
    sequence.highest_level = FeatureLevel(highest_level);
    [NEW.to_owned()].into_iter().chain(sequence.inputs()).collect()
}

/// The form in which the frozen sample has a result.
#[must_use]
pub fn digest(result: &[u8]) -> String {
    blake3::hash(result).to_hex()[..16].to_owned()
}

impl Release {
    /// Starts the program.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn start(program: &Path) -> Result<Self, Error> {
        let mut child =
            Command::new(program).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let input = child.stdin.take().expect("it is piped");
        let output = BufReader::new(child.stdout.take().expect("it is piped"));
        Ok(Self { child, input, output })
    }

    /// Gives both cores the inputs. Returns the digest of each of the release's results.
    ///
    /// # Errors
    /// The first difference.
    pub fn compare(&mut self, inputs: &[String]) -> Result<Vec<String>, Error> {
        let mut transcript = Transcript::new(bessemer_domain::State::initial());
        let mut digests = Vec::new();
        for (number, input) in inputs.iter().enumerate() {
            self.input.write_all(format!("{input}\n").as_bytes())?;
            let tree = transcript.apply(input)?;
            let mut release = Vec::new();
            self.output.read_until(b'\n', &mut release)?;
            if release.pop() != Some(b'\n') {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
            if release != tree {
                let same = release.iter().zip(&tree).take_while(|(a, b)| a == b).count();
                let excerpt = |line: &[u8]| {
                    let range =
                        same.saturating_sub(CONTEXT_BYTES)..line.len().min(same + CONTEXT_BYTES);
                    String::from_utf8_lossy(&line[range]).into_owned()
                };
                let input = input.clone();
                return Err(Error::Difference {
                    number,
                    input,
                    release: excerpt(&release),
                    tree: excerpt(&tree),
                });
            }
            digests.push(digest(&release));
        }
        Ok(digests)
    }
}

impl Drop for Release {
    fn drop(&mut self) {
        // The program holds nothing that could be lost.
        self.child.kill().ok();
        self.child.wait().ok();
    }
}
