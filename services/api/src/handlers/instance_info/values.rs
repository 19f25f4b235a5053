//! JSON values in the loose forms that Ironic accepts.

use serde_json::Value;

use super::Malformed;

pub(crate) fn flag(name: &str, text: &str) -> Result<bool, Malformed> {
    match text.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" | "on" | "y" | "yes" => Ok(true),
        "0" | "f" | "false" | "off" | "n" | "no" => Ok(false),
        _ => Err(Malformed::Flag { field: name.to_owned(), value: text.to_owned() }),
    }
}

/// A list of strings; empty for null.
pub(crate) fn texts(field: &str, value: &Value) -> Result<Vec<String>, Malformed> {
    if value.is_null() {
        return Ok(Vec::new());
    }
    serde_json::from_value(value.clone())
        .map_err(|_| Malformed::of_type(field, value, "a list of strings"))
}

/// An integer, or a string that holds one.
pub(crate) fn whole(value: &Value) -> Option<u32> {
    match value {
        Value::String(text) => text.trim().parse().ok(),
        other => u32::try_from(other.as_u64()?).ok(),
    }
}
