//! Scripted and random BMC faults.

use std::time::Duration;

use http::StatusCode;
use serde_json::json;

/// A scripted response to the next request that starts with `line`.
#[derive(Debug)]
pub(super) struct Fault {
    pub(super) line: &'static str,
    pub(super) status: StatusCode,
    pub(super) body: String,
}

/// Loses one request or its response, and keeps the client waiting until the test opens it.
#[derive(Debug, Clone)]
pub struct Trap {
    /// The requests that pass before it. `None` once it has caught one.
    pub after: Option<usize>,
    /// Whether the BMC carries the request out.
    pub is_carried_out: bool,
    pub opened: tokio::sync::watch::Receiver<bool>,
}

impl Trap {
    /// Counts a request, and returns the trap if it catches that.
    pub(super) fn pass(&mut self) -> Option<Self> {
        self.after = self.after?.checked_sub(1);
        self.after.is_none().then(|| self.clone())
    }
}

/// A random fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mishap {
    /// The response is delayed.
    Late(Duration),
    /// `503 Service Unavailable`.
    Unavailable,
    /// The session is invalidated.
    LostSession,
    /// A reset is accepted but has no effect.
    StuckPower,
    /// The system has no `PowerState`.
    MissingPower,
    /// `PowerState` is not a string.
    WrongType,
}

/// Random faults, deterministic for a given seed and request sequence.
#[derive(Debug)]
pub struct Mishaps {
    percent: u8,
    kinds: &'static [Mishap],
    chance: fastrand::Rng,
}

impl Mishaps {
    /// Injects one of `kinds` into `percent` of the requests.
    #[must_use]
    pub fn new(percent: u8, kinds: &'static [Mishap], seed: u64) -> Self {
        Self { percent, kinds, chance: fastrand::Rng::with_seed(seed) }
    }

    pub(super) fn next(&mut self) -> Option<Mishap> {
        let is_hit = self.chance.u8(..100) < self.percent;
        if is_hit { self.chance.choice(self.kinds).copied() } else { None }
    }
}

/// An error body as specified in DSP0266 8.6.
#[must_use]
pub fn refusal(message: &str) -> String {
    json!({"error": {"message": "see extended", "@Message.ExtendedInfo": [{"Message": message}]}})
        .to_string()
}
