//! A reason why work on a node would fail.

use crate::model::{Invalid, Reason};

/// A reason why work would fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The cause, for programs.
    pub reason: Reason,
    /// The problem and its remedy, for people.
    pub message: String,
}

impl Problem {
    /// A problem with this cause and description.
    pub fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self { reason, message: message.into() }
    }
}

impl From<Invalid> for Problem {
    fn from(invalid: Invalid) -> Self {
        Self::new(Reason::InvalidNode, invalid.to_string())
    }
}
