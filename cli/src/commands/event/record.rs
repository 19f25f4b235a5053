//! The fields that all stored records share.

use bessemer_proto::v1::Event;
use bessemer_wire::mask;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A stored record, whose payload is read as `D`.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(bound = "D: DeserializeOwned + Default")]
pub(crate) struct Record<D = Value> {
    /// Position in the cluster's history.
    pub revision: u64,
    pub subject: String,
    /// Position in the subject's history.
    pub sequence: u64,
    /// Microseconds since the Unix epoch.
    pub at: u64,
    pub actor: String,
    pub command_id: String,
    pub event: Fact<D>,
}

/// An event's type and payload.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(crate) struct Fact<D = Value> {
    /// Stable name.
    #[serde(rename = "type")]
    pub kind: String,
    #[serde(default)]
    pub data: D,
}

impl Record {
    pub(crate) fn of(event: &Event) -> Result<Self, serde_json::Error> {
        serde_json::from_slice(&event.record)
    }
}

/// Masks secrets, which would otherwise end up in terminals and logs.
fn masked(data: Value) -> Value {
    match data {
        Value::Object(object) => Value::Object(mask::masked(&object)),
        other => other,
    }
}

/// An event in machine-readable output, with the parsed payload instead of the record's bytes.
#[derive(Debug, Serialize)]
pub(crate) struct Printed<'a> {
    revision: u64,
    subject: &'a str,
    sequence: u64,
    at: String,
    actor: &'a str,
    command_id: &'a str,
    r#type: &'a str,
    data: Value,
    hash: String,
}

impl<'a> Printed<'a> {
    /// A payload that does not parse becomes null; `event verify` reports it.
    pub(crate) fn new(event: &'a Event) -> Self {
        Self {
            revision: event.revision,
            subject: &event.subject,
            sequence: event.sequence,
            at: event.at.map(|at| at.to_string()).unwrap_or_default(),
            actor: &event.actor,
            command_id: &event.command_id,
            r#type: &event.r#type,
            data: Record::of(event).map_or(Value::Null, |record| masked(record.event.data)),
            hash: hex::encode(&event.hash),
        }
    }
}
