//! Protocol messages as JSON and YAML: protobuf's own mapping, with the field names of the `.proto`
//! files and numbers as numbers.

use std::sync::LazyLock;

use prost::{Message, Name};
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, SerializeOptions};
use serde_json::Value;

static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(bessemer_proto::FILE_DESCRIPTOR_SET)
        .expect("the build generates valid descriptors")
});

/// JSON that is not the message.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MessageError {
    #[error("{error} (in {path})")]
    Field { error: serde_json::Error, path: String },
    #[error(transparent)]
    Shape(#[from] serde_json::Error),
    #[error(transparent)]
    Encoding(#[from] prost::DecodeError),
}

/// Converts an API message to JSON.
pub(crate) fn json<M: Message + Name>(message: &M) -> Value {
    let descriptor = DESCRIPTORS
        .get_message_by_name(&M::full_name())
        .expect("the descriptors hold every message of the build");
    let mut dynamic = DynamicMessage::new(descriptor);
    dynamic.transcode_from(message).expect("message and descriptor come from the same build");
    let options =
        SerializeOptions::new().use_proto_field_name(true).stringify_64_bit_integers(false);
    let value = dynamic
        .serialize_with_options(serde_json::value::Serializer, &options)
        .expect("messages are representable as JSON");
    whole_numbers(value)
}

/// Parses an API message from JSON, and rejects unknown fields.
pub(crate) fn from_json<M: Message + Name + Default>(mut value: Value) -> Result<M, MessageError> {
    let descriptor = DESCRIPTORS
        .get_message_by_name(&M::full_name())
        .expect("the descriptors hold every message of the build");
    fit(&mut value, &descriptor);
    let mut track = serde_path_to_error::Track::new();
    let tracked = serde_path_to_error::Deserializer::new(value, &mut track);
    let dynamic = DynamicMessage::deserialize(descriptor, tracked).map_err(|error| {
        let path = track.path();
        if path.iter().len() == 0 {
            error.into()
        } else {
            MessageError::Field { error, path: path.to_string() }
        }
    })?;
    dynamic.transcode_to().map_err(MessageError::Encoding)
}

/// Gives values that were written without quotes the types of their fields.
fn fit(value: &mut Value, message: &prost_reflect::MessageDescriptor) {
    if message.package_name() == "google.protobuf" {
        return;
    }
    for (name, value) in value.as_object_mut().into_iter().flatten() {
        let Some(field) =
            message.get_field_by_name(name).or_else(|| message.get_field_by_json_name(name))
        else {
            continue;
        };
        let (kind, items): (_, Vec<_>) = match (field.kind(), value) {
            (Kind::Message(entry), Value::Object(map)) if field.is_map() => {
                (entry.map_entry_value_field().kind(), map.values_mut().collect())
            }
            (kind, Value::Array(items)) => (kind, items.iter_mut().collect()),
            (kind, single) => (kind, vec![single]),
        };
        for item in items {
            match &kind {
                Kind::Message(inner) => fit(item, inner),
                Kind::String if item.is_number() || item.is_boolean() => {
                    *item = item.to_string().into()
                }
                Kind::Bool => {
                    *item =
                        crate::files::input::boolean(item).map_or_else(|| item.clone(), Value::Bool)
                }
                _ => {}
            }
        }
    }
}

/// Turns 4096.0 into 4096, because `google.protobuf.Struct` stores all numbers as doubles.
fn whole_numbers(value: Value) -> Value {
    match value {
        Value::Number(number) => match number.as_f64() {
            Some(double) if number.is_f64() && double.fract() == 0.0 && double.abs() < EXACT => {
                (double as i64).into()
            }
            _ => number.into(),
        },
        Value::Array(items) => items.into_iter().map(whole_numbers).collect(),
        Value::Object(object) => {
            object.into_iter().map(|(key, value)| (key, whole_numbers(value))).collect()
        }
        other => other,
    }
}

/// 2^53: doubles hold every whole number below it.
const EXACT: f64 = 9_007_199_254_740_992.0;

#[cfg(test)]
mod tests {
    use bessemer_proto::v1;

    use super::*;

    #[test]
    fn uses_proto_field_names_and_plain_numbers() {
        let node = v1::Node {
            metadata: Some(v1::Metadata {
                id: "3f1c".to_owned(),
                created_at: Some(prost_types::Timestamp { seconds: 1, nanos: 0 }),
                ..v1::Metadata::default()
            }),
            spec: Some(v1::NodeSpec {
                driver_info: Some(prost_types::Struct {
                    fields: [(
                        "disk_bytes".to_owned(),
                        prost_types::Value {
                            kind: Some(prost_types::value::Kind::NumberValue(1024.0)),
                        },
                    )]
                    .into(),
                }),
                ..v1::NodeSpec::default()
            }),
            status: Some(v1::NodeStatus {
                power_state: v1::PowerState::On.into(),
                ..v1::NodeStatus::default()
            }),
            version: u64::MAX,
        };
        let shown = json(&node);
        assert_eq!(
            shown,
            serde_json::json!({
                "metadata": {"id": "3f1c", "created_at": "1970-01-01T00:00:01Z"},
                "spec": {"driver_info": {"disk_bytes": 1024}},
                "status": {"power_state": "POWER_STATE_ON"},
                "version": u64::MAX,
            })
        );
    }
}
