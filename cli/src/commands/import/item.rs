//! Reads the JSON of a resource of Ironic.

use bessemer_wire::mask::MASK;
use serde_json::Value;

pub(super) fn text(item: &Value, field: &str) -> String {
    item[field].as_str().unwrap_or_default().to_owned()
}

pub(super) fn has_mask(value: &Value) -> bool {
    value.to_string().contains(MASK)
}
