//! Helpers for parsing one of a fixed set of names.

use crate::model::Invalid;

/// Returns the item of `all` whose name is `text`.
///
/// # Errors
/// [`Invalid`] for `field`, listing the valid names.
pub(crate) fn named<T: Copy>(
    field: &str,
    text: &str,
    all: &[T],
    name: fn(T) -> &'static str,
) -> Result<T, Invalid> {
    all.iter()
        .copied()
        .find(|it| name(*it) == text)
        .ok_or_else(|| Invalid::new(field, text, format!("is not one of: {}", names(all, name))))
}

/// The names of `all`, comma-separated, for error messages.
pub(crate) fn names<T: Copy>(all: &[T], name: fn(T) -> &'static str) -> String {
    all.iter().map(|it| name(*it)).collect::<Vec<_>>().join(", ")
}
