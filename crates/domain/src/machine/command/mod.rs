//! Commands: the entries of the log. Each carries all external input that its decision needs.

mod body;
mod name;

use serde::{Deserialize, Serialize};

use crate::model::Timestamp;
use crate::model::ids::CommandId;

pub use self::body::CommandBody;

/// A request to change the state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Command {
    /// The idempotency key: each id has one outcome.
    pub id: CommandId,
    /// Distinguishes a retry from a different request with the same id; 0 if the sender never
    /// retries.
    #[serde(default)]
    pub fingerprint: u64,
    /// The caller's identity.
    pub actor: String,
    /// The caller's project, if it is restricted to one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// When the command was received.
    pub at: Timestamp,
    /// For a retry, when the command was first sent. If outcomes since then have been evicted, the
    /// retry is rejected, because the command may already have been applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_sent_at: Option<Timestamp>,
    /// The requested change.
    pub body: CommandBody,
}

impl Command {
    /// A first attempt, from a sender whose command ids no other sender uses.
    #[must_use]
    pub fn new(id: CommandId, actor: impl Into<String>, at: Timestamp, body: CommandBody) -> Self {
        Self {
            id,
            fingerprint: 0,
            actor: actor.into(),
            project: None,
            at,
            first_sent_at: None,
            body,
        }
    }

    /// Decodes a command from JSON. Unlike a direct serde call, this is compiled only once, not in
    /// each calling crate.
    ///
    /// # Errors
    /// If the bytes are not a command that this version knows.
    pub fn decode(json: &[u8]) -> Result<Self, serde_json::Error> {
        // One check of all bytes for UTF-8 is faster than one for each string.
        serde_json::from_str(str::from_utf8(json).map_err(serde::de::Error::custom)?)
    }
}
