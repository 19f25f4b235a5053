//! Reading a node's `driver_info`: every error names the key, none shows a secret.

use serde_json::{Map, Value};

use crate::HardwareError;

/// The placeholder for a secret.
pub(crate) const MASK: &str = "******";

/// An optional string. Null is treated as absent.
pub(crate) fn text<'a>(
    info: &'a Map<String, Value>,
    key: &'static str,
) -> Result<Option<&'a str>, HardwareError> {
    match info.get(key) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(other) => Err(wrong(key, other, "is not text; in JSON, text is in quotes")),
    }
}

/// A required, non-empty string.
pub(crate) fn required<'a>(
    info: &'a Map<String, Value>,
    key: &'static str,
) -> Result<&'a str, HardwareError> {
    text(info, key)?
        .filter(|text| !text.is_empty())
        .ok_or(HardwareError::DriverInfoMissing { key, hint: "" })
}

/// Accepts a number or a numeric string, which command lines produce.
pub(crate) fn number(
    info: &Map<String, Value>,
    key: &'static str,
    max: u64,
) -> Result<Option<u64>, HardwareError> {
    let number = match info.get(key) {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::String(text)) => text.parse().ok(),
        Some(other) => other.as_u64(),
    };
    match number {
        Some(number) if number <= max => Ok(Some(number)),
        _ => Err(wrong(key, &info[key], "is not a number in its range")),
    }
}

/// The error for an invalid value. Secrets are masked.
pub(crate) fn wrong(key: &'static str, value: &Value, reason: &'static str) -> HardwareError {
    let value = match value {
        _ if key.contains("password") || key.ends_with("_key") => MASK.to_owned(),
        // An address with a password in it.
        Value::String(text) if text.contains('@') => MASK.to_owned(),
        Value::String(text) => match text.split_once('?').filter(|_| key.ends_with("_address")) {
            Some((place, _)) => format!("{place}?{MASK}"),
            None => text.clone(),
        },
        other => other.to_string(),
    };
    HardwareError::DriverInfo { key, value, reason }
}

/// Whether `force_persistent_boot_device` makes boot devices persistent, or forbids that.
pub(crate) fn forced_persistence(info: &Map<String, Value>) -> Option<bool> {
    match info
        .get("force_persistent_boot_device")?
        .to_string()
        .trim_matches('"')
        .to_ascii_lowercase()
        .as_str()
    {
        "always" | "true" => Some(true),
        "never" => Some(false),
        _ => None,
    }
}
