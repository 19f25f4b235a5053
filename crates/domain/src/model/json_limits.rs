//! Limits on the JSON objects of a resource. They keep every resource readable by every client.

use serde_json::Value;

use crate::model::Invalid;
use crate::model::json::JsonMap;

/// The maximum nesting depth of objects and lists. Protocol buffer libraries decode 100 levels of
/// messages; an object takes three of them, and the enclosing response up to seven.
pub const DEPTH_MAX: usize = 30;

/// The maximum size of an object after a change. A request may carry 64 KiB, and sealing its
/// secrets adds up to a third.
pub const STORED_BYTES_MAX: usize = 96 * 1024;

/// Checks the result of a change. An object that is over a limit already may be changed as long as
/// it does not grow, so that it can be repaired.
///
/// # Errors
/// [`Invalid`] naming the field and the limit.
pub fn check_change(field: &str, before: &JsonMap, after: &JsonMap) -> Result<(), Invalid> {
    let (depth, bytes) = measure_object(after);
    if depth > DEPTH_MAX && depth > measure_object(before).0 {
        let reason = format!("would be nested deeper than {DEPTH_MAX} levels; make it flatter");
        return Err(Invalid::new(field, &format!("{depth} levels"), reason));
    }
    if bytes > STORED_BYTES_MAX && bytes > measure_object(before).1 {
        let reason =
            format!("would be larger than {STORED_BYTES_MAX} bytes; remove other keys first");
        return Err(Invalid::new(field, &format!("{bytes} bytes"), reason));
    }
    Ok(())
}

/// Depth and approximate encoded size.
fn measure_object(object: &JsonMap) -> (usize, usize) {
    measure_items(&mut object.iter().map(|(key, value)| (key.len(), value)))
}

fn measure_items(items: &mut dyn Iterator<Item = (usize, &Value)>) -> (usize, usize) {
    /// The minimum encoding overhead of a value.
    const VALUE_BYTES: usize = 4;
    items.fold((1, 0), |(deepest, total), (key_bytes, value)| {
        let (depth, bytes) = match value {
            Value::Object(object) => measure_object(object),
            Value::Array(items) => measure_items(&mut items.iter().map(|item| (0, item))),
            Value::String(text) => (0, text.len()),
            Value::Null | Value::Bool(_) | Value::Number(_) => (0, 0),
        };
        (deepest.max(depth + 1), total + key_bytes + bytes + VALUE_BYTES)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn nested(depth: usize) -> JsonMap {
        let value = (0..depth).fold(json!(1), |inner, _| json!({"a": inner}));
        value.as_object().cloned().unwrap()
    }

    #[test]
    fn check_change_enforces_limits_but_allows_shrinking() {
        check_change("extra", &nested(1), &nested(DEPTH_MAX)).unwrap();
        check_change("extra", &nested(1), &nested(DEPTH_MAX + 1)).unwrap_err();
        check_change("extra", &nested(41), &nested(40)).unwrap();
        check_change("extra", &nested(41), &nested(42)).unwrap_err();
        let large = |bytes| json!({"a": "x".repeat(bytes)}).as_object().cloned().unwrap();
        check_change("extra", &large(1), &large(STORED_BYTES_MAX)).unwrap_err();
        check_change("extra", &large(STORED_BYTES_MAX * 2), &large(STORED_BYTES_MAX)).unwrap();
    }
}
