//! Typed access to a Redfish resource. An absent property is `None`, and one of the wrong type is
//! an error that quotes it.

use serde_json::Value;

use super::answer::Request;
use crate::HardwareError;
use crate::health::printable;

/// Maximum length of an invalid value in an error.
const QUOTED_CHARS_MAX: usize = 100;

#[derive(Clone)]
pub(super) struct Resource {
    pub(super) path: String,
    /// The request that fetched it, for errors.
    pub(super) request: Request,
    pub(super) etag: Option<String>,
    /// The `Allow` header.
    pub(super) allow: Option<String>,
    pub(super) body: Value,
}

impl Resource {
    /// The text at a JSON pointer (RFC 6901).
    pub(super) fn text(&self, pointer: &str) -> Result<Option<&str>, HardwareError> {
        self.at(pointer, "text", Value::as_str)
    }

    /// Descriptive text, which is empty if it is absent or not text.
    pub(super) fn label(&self, pointer: &str) -> String {
        label(&self.body, pointer)
    }

    /// A count or a size, which is 0 if it is absent or not a number.
    pub(super) fn amount(&self, pointer: &str) -> u64 {
        self.body.pointer(pointer).and_then(Value::as_u64).unwrap_or_default()
    }

    /// Its `Id`, or else the last part of its path.
    pub(super) fn id(&self) -> String {
        let last =
            || self.path.trim_end_matches('/').rsplit('/').next().unwrap_or_default().to_owned();
        Some(self.label("/Id")).filter(|id| !id.is_empty()).unwrap_or_else(last)
    }

    /// Whether it stands for an empty slot.
    pub(super) fn is_absent(&self) -> bool {
        self.label("/Status/State") == "Absent"
    }

    /// Whether it has every value of a PATCH's body.
    pub(super) fn has_values(&self, body: &Value) -> bool {
        fn contains(whole: &Value, part: &Value) -> bool {
            match part {
                Value::Object(fields) => fields.iter().all(|(key, it)| contains(&whole[key], it)),
                value => whole == value,
            }
        }
        contains(&self.body, body)
    }

    /// The boolean at a JSON pointer.
    pub(super) fn flag(&self, pointer: &str) -> Result<Option<bool>, HardwareError> {
        self.at(pointer, "true or false", Value::as_bool)
    }

    /// The path that the property at a JSON pointer links to.
    pub(super) fn link(&self, pointer: &str) -> Result<Option<&str>, HardwareError> {
        self.text(&format!("{pointer}/@odata.id"))
    }

    /// The paths that the array at a JSON pointer links to.
    pub(super) fn links(&self, pointer: &str) -> Result<Vec<String>, HardwareError> {
        let count = self.array(pointer)?.map_or(0, <[_]>::len);
        let mut links = Vec::with_capacity(count);
        for place in 0..count {
            links.extend(self.link(&format!("{pointer}/{place}"))?.map(str::to_owned));
        }
        Ok(links)
    }

    /// The texts in the array at a JSON pointer.
    pub(super) fn texts(&self, pointer: &str) -> Result<Option<Vec<&str>>, HardwareError> {
        let Some(items) = self.array(pointer)? else { return Ok(None) };
        (0..items.len()).map(|place| self.text(&format!("{pointer}/{place}"))).collect()
    }

    fn array(&self, pointer: &str) -> Result<Option<&[Value]>, HardwareError> {
        self.at(pointer, "a list", |value| value.as_array().map(Vec::as_slice))
    }

    /// Fails if a required property is missing.
    pub(super) fn required<T>(
        &self,
        pointer: &str,
        value: Option<T>,
        retryable: bool,
    ) -> Result<T, HardwareError> {
        value.ok_or_else(|| {
            self.request.failed(format!("the answer has no `{}`", name(pointer)), retryable)
        })
    }

    fn at<'a, T>(
        &'a self,
        pointer: &str,
        kind: &str,
        read: impl Fn(&'a Value) -> Option<T>,
    ) -> Result<Option<T>, HardwareError> {
        let value = match self.body.pointer(pointer) {
            None | Some(Value::Null) => return Ok(None),
            Some(value) => value,
        };
        read(value).map(Some).ok_or_else(|| {
            let shown: String =
                self.request.masked(&value.to_string()).chars().take(QUOTED_CHARS_MAX).collect();
            let name = name(pointer);
            self.request.failed(format!("`{name}` of the answer is {shown}, not {kind}"), false)
        })
    }
}

/// A JSON pointer in dotted form, for messages.
fn name(pointer: &str) -> String {
    pointer.trim_start_matches('/').replace('/', ".")
}

/// See [`Resource::label`].
pub(super) fn label(body: &Value, pointer: &str) -> String {
    printable(body.pointer(pointer).and_then(Value::as_str).unwrap_or_default())
}

/// Whether two links name the same resource. Some BMCs vary in case and in the final slash.
pub(super) fn same_path(one: &str, other: &str) -> bool {
    one.trim_end_matches('/').eq_ignore_ascii_case(other.trim_end_matches('/'))
}
