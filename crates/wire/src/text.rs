//! Length limits and parsing for text fields.

use std::str::FromStr;

use bessemer_domain::Invalid;

/// Longest value of a short text field, as in Ironic's database.
pub(crate) const SHORT_CHARACTERS_MAX: usize = 255;

/// Longest description, as in Ironic.
pub(crate) const DESCRIPTION_CHARACTERS_MAX: usize = 4096;

/// The text, if it is not too long.
pub(crate) fn bounded(field: &str, text: &str, characters_max: usize) -> Result<String, Invalid> {
    if text.chars().count() > characters_max {
        let reason = format!("is longer than {characters_max} characters");
        return Err(Invalid::new(field, text, reason));
    }
    Ok(text.to_owned())
}

/// Parses a text field; `None` if it is empty.
pub(crate) fn optional<T: FromStr<Err = Invalid>>(
    field: &str,
    text: &str,
) -> Result<Option<T>, Invalid> {
    if text.is_empty() {
        return Ok(None);
    }
    text.parse().map(Some).map_err(|invalid| Invalid { field: field.to_owned(), ..invalid })
}
