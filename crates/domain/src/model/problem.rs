//! A reason why work on a node would fail.

use crate::model::{Invalid, Reason};

/// A reason why work would fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Stable, such as `NO_DEPLOY_RAMDISK`.
    pub reason: &'static str,
    /// The problem and its remedy.
    pub message: String,
}

impl From<Invalid> for Problem {
    fn from(invalid: Invalid) -> Self {
        Self { reason: Reason::InvalidNode.as_str(), message: invalid.to_string() }
    }
}
