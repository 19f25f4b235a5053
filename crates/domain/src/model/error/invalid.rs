//! The error type for all validation failures.

use serde::{Deserialize, Serialize};

/// The maximum length of a value that is quoted in an error.
const SHOWN_CHARACTERS_MAX: usize = 120;

/// Rejections are stored, so this text never changes.
pub(crate) const HAS_ALLOCATION: &str = "has allocation";

/// A field whose value cannot be accepted, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{field}{} {reason}", quoted(value))]
pub struct Invalid {
    /// Path of the field as the caller wrote it, such as `deployment.image.checksum`.
    pub field: String,
    /// The value, truncated for display.
    pub value: String,
    /// The problem and its fix, worded to follow the value in a sentence.
    pub reason: String,
}

/// The value as it follows the field's name in a message. An empty value is left out.
fn quoted(value: &str) -> String {
    if value.is_empty() { String::new() } else { format!(" `{value}`") }
}

impl Invalid {
    /// Creates an error for this field, truncating a long value.
    #[must_use]
    pub fn new(field: &str, value: &str, reason: impl Into<String>) -> Self {
        let mut shown: String = value.chars().take(SHOWN_CHARACTERS_MAX).collect();
        if shown.len() < value.len() {
            shown.push('…');
        }
        Self { field: field.to_owned(), value: shown, reason: reason.into() }
    }

    /// Prefixes the field's path with `parent`.
    #[must_use]
    pub fn under(mut self, parent: &str) -> Self {
        self.field = format!("{parent}.{}", self.field);
        self
    }
}
