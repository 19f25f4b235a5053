//! Parses JSON values into field types. `null` is treated as absent.

use bessemer_domain::model::JsonMap;
use bessemer_wire::json;
use prost_types::Struct;
use serde_json::{Map, Value};

use super::fault::Fault;
use super::query;

pub(super) use crate::handlers::instance_info::values::{texts, whole};

/// A string; empty for null.
pub(super) fn text(field: &str, value: &Value) -> Result<String, Fault> {
    match value {
        Value::Null => Ok(String::new()),
        Value::String(text) => Ok(text.clone()),
        other => Err(Fault::bad_request(format!("{field} `{other}` is not a string"))),
    }
}

/// A boolean in any spelling that Ironic accepts; `None` for null.
pub(super) fn flag(field: &str, value: &Value) -> Result<Option<bool>, Fault> {
    match value {
        Value::Null => Ok(None),
        Value::Bool(flag) => Ok(Some(*flag)),
        Value::String(text) => query::flag(field, text).map(Some),
        other => Err(Fault::bad_request(format!("{field} `{other}` is neither true nor false"))),
    }
}

/// An object; empty for null.
pub(super) fn object(field: &str, value: &Value) -> Result<JsonMap, Fault> {
    match value {
        Value::Null => Ok(JsonMap::new()),
        Value::Object(object) => Ok(object.clone()),
        other => Err(Fault::bad_request(format!("{field} `{other}` is not an object"))),
    }
}

/// A resource's fields in a request.
#[derive(Debug)]
pub(super) struct Fields(pub(super) Map<String, Value>);

impl Fields {
    pub(super) fn get(&self, field: &str) -> &Value {
        self.0.get(field).unwrap_or(&Value::Null)
    }

    /// Rejects unknown fields, unless they are null.
    pub(super) fn only(&self, known: &[&str]) -> Result<(), Fault> {
        let is_other = |(field, value): &(&String, &Value)| {
            !value.is_null() && !known.contains(&field.as_str())
        };
        match self.0.iter().find(is_other) {
            None => Ok(()),
            Some((field, _)) => Err(Fault::bad_request(format!("`{field}` is not known here"))),
        }
    }

    pub(super) fn text(&self, field: &str) -> Result<String, Fault> {
        text(field, self.get(field))
    }

    pub(super) fn flag(&self, field: &str) -> Result<Option<bool>, Fault> {
        flag(field, self.get(field))
    }

    /// An integer, or a string that holds one.
    pub(super) fn number(&self, field: &str) -> Result<Option<u32>, Fault> {
        let value = self.get(field);
        if value.is_null() {
            return Ok(None);
        }
        let wrong = || Fault::bad_request(format!("{field} `{value}` is not a whole number"));
        whole(value).map(Some).ok_or_else(wrong)
    }

    /// A list, each of whose items `read` reads; empty for null.
    pub(super) fn list<T>(
        &self,
        field: &str,
        read: impl Fn(&Value) -> Result<T, Fault>,
    ) -> Result<Vec<T>, Fault> {
        match self.get(field) {
            Value::Null => Ok(Vec::new()),
            Value::Array(items) => items.iter().map(read).collect(),
            other => Err(Fault::bad_request(format!("{field} `{other}` is not a list"))),
        }
    }

    pub(super) fn object(&self, field: &str) -> Result<Option<Struct>, Fault> {
        Ok(Some(json::to_proto(&object(field, self.get(field))?)))
    }
}
