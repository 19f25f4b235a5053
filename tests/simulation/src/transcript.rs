//! Applies lines of input to the core, and describes each result in one line.
//!
//! `scripts/compare-core` also compiles this file against the core of a release, so it may use only
//! items that the release has.

use bessemer_domain::{Command, State};

/// The input that starts a new, empty state.
pub const NEW: &str = "new";
/// The input that writes a snapshot and reads it.
pub const RESTART: &str = "restart";
/// The prefix of a restore, whose id and time follow as a JSON array. Any other input is a command.
pub const RESTORE: &str = "restore ";
/// The actor of a restore.
pub const RESTORER: &str = "restore";

/// A core that is fed with lines.
#[derive(Debug)]
pub struct Transcript {
    initial: State,
    state: State,
}

/// The state as a snapshot stores it.
#[must_use]
pub fn encode(state: &State) -> Vec<u8> {
    serde_json::to_vec(state).expect("a state is plain data")
}

impl Transcript {
    /// `initial` is the state before the first event.
    #[must_use]
    pub fn new(initial: State) -> Self {
        Self { state: initial.clone(), initial }
    }

    /// The outcome, the bytes of each event, and the stored state, separated by tabs.
    ///
    /// # Errors
    /// If the core cannot read the input or its own snapshot.
    pub fn apply(&mut self, input: &str) -> Result<Vec<u8>, serde_json::Error> {
        let mut line = Vec::new();
        let mut events = Vec::new();
        if input == NEW {
            self.state = self.initial.clone();
        } else if input == RESTART {
            self.state = serde_json::from_slice(&encode(&self.state))?;
        } else if let Some(restore) = input.strip_prefix(RESTORE) {
            let (id, at) = serde_json::from_str(restore)?;
            events = self.state.restore(id, at, RESTORER);
        } else {
            let (outcome, sealed) = self.state.apply(&serde_json::from_str::<Command>(input)?);
            line = serde_json::to_vec(&outcome)?;
            events = sealed;
        }
        for part in events.into_iter().map(|event| event.bytes).chain([encode(&self.state)]) {
            line.push(b'\t');
            line.extend(part);
        }
        Ok(line)
    }
}
