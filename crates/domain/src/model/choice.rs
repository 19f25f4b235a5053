//! Helpers for parsing one of a fixed set of names.

use strum::VariantArray;

use crate::model::Invalid;

/// Returns the variant whose name is `text`.
///
/// # Errors
/// [`Invalid`] for `field`, listing the valid names.
pub(crate) fn named<T>(field: &str, text: &str) -> Result<T, Invalid>
where
    T: VariantArray + Copy + Into<&'static str>,
{
    let found = T::VARIANTS.iter().copied().find(|variant| (*variant).into() == text);
    found.ok_or_else(|| Invalid::new(field, text, format!("is not one of: {}", names(T::VARIANTS))))
}

/// The names of `all`, comma-separated, for error messages.
pub(crate) fn names<T: Copy + Into<&'static str>>(all: &[T]) -> String {
    all.iter().map(|variant| (*variant).into()).collect::<Vec<_>>().join(", ")
}
