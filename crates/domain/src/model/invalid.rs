//! The one way to say that a value is not acceptable.

use serde::{Deserialize, Serialize};

/// Longest value that is repeated back in an error.
const SHOWN_CHARACTERS_MAX: usize = 120;

/// Rejections are stored, so this text never changes.
pub(crate) const HAS_ALLOCATION: &str = "has allocation";

/// A field whose value cannot be accepted, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{field}{} {reason}", quoted(value))]
pub struct Invalid {
    /// Path of the field as the caller wrote it, such as `deployment.image.checksum`.
    pub field: String,
    /// The value, cut to what can be shown.
    pub value: String,
    /// What is wrong and what would be right; reads on from the value.
    pub reason: String,
}

/// The value as it follows the field's name in a message. An empty value is left out.
fn quoted(value: &str) -> String {
    if value.is_empty() { String::new() } else { format!(" `{value}`") }
}

impl Invalid {
    /// Names the field, the value and the reason.
    #[must_use]
    pub fn new(field: &str, value: &str, reason: impl Into<String>) -> Self {
        let mut shown: String = value.chars().take(SHOWN_CHARACTERS_MAX).collect();
        if shown.len() < value.len() {
            shown.push('…');
        }
        Self { field: field.to_owned(), value: shown, reason: reason.into() }
    }

    /// Whether a node was rejected because it has an allocation.
    #[must_use]
    pub fn is_allocated_node(&self) -> bool {
        self.field == "node" && self.reason.starts_with(HAS_ALLOCATION)
    }

    /// The same, with the field's path placed under `parent`.
    #[must_use]
    pub fn under(mut self, parent: &str) -> Self {
        self.field = format!("{parent}.{}", self.field);
        self
    }
}
