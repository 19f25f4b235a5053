//! Events: stored records and their hashes.

use bessemer_domain::model::JsonMap;
use bessemer_domain::{ErrorKind, EventHash, EventRecord, RequestError, SealedEvent, Timestamp};
use bessemer_proto::v1;
use prost::bytes::Bytes;
use serde::Deserialize;

use crate::{mask, redact, time, words};

/// The fields of a record by which a reader filters. Decoding the event's data would take most of
/// the time of an export.
#[derive(Deserialize)]
struct Envelope {
    revision: u64,
    subject: String,
    sequence: u64,
    at: Timestamp,
    actor: String,
    command_id: String,
    event: Kind,
}

#[derive(Deserialize)]
struct Kind {
    r#type: String,
}

/// A stored event as a message: its record byte for byte, with the fields a reader filters by beside it.
///
/// # Errors
/// If the bytes are not a record.
pub fn to_proto(stored: Bytes, hash: EventHash) -> Result<v1::Event, serde_json::Error> {
    let Envelope { revision, subject, sequence, at, actor, command_id, event } =
        serde_json::from_slice(&stored)?;
    Ok(v1::Event {
        revision,
        subject,
        sequence,
        at: Some(time::to_proto(at)),
        actor,
        command_id,
        r#type: event.r#type,
        record: stored,
        hash: hash.0.to_vec().into(),
        masked: false,
    })
}

/// The event with any secrets masked. Its record remains decodable.
///
/// # Errors
/// [`ErrorKind::Stored`] if the record is not a JSON object.
pub fn masked(event: v1::Event) -> Result<v1::Event, RequestError> {
    let record = masked_record(&event.record)?;
    let is_whole = serde_json::from_slice::<JsonMap>(&event.record).is_ok_and(|it| it == record);
    if is_whole {
        return Ok(event);
    }
    let record = serde_json::Value::Object(record).to_string();
    Ok(v1::Event { record: record.into_bytes().into(), masked: true, ..event })
}

/// The event in a message, from its record alone.
///
/// # Errors
/// [`ErrorKind::Stored`] when the record is not one this version knows, or the hash has not 32 bytes.
pub fn from_proto(event: &v1::Event) -> Result<SealedEvent, RequestError> {
    let record = EventRecord::decode(&event.record).map_err(|error| ErrorKind::Stored {
        what: format!("event {} does not decode: {error}", event.revision),
    })?;
    let hash = <[u8; 32]>::try_from(event.hash.as_ref()).map_err(|_| ErrorKind::Stored {
        what: format!(
            "the hash of event {} has {} bytes, not 32",
            event.revision,
            event.hash.len()
        ),
    })?;
    Ok(SealedEvent { record, bytes: event.record.to_vec(), hash: EventHash(hash) })
}

const SITE_CHANGED: &str = "cluster.site_changed";

/// A stored record for display: a JSON object with its secrets masked.
///
/// # Errors
/// [`ErrorKind::Stored`] if it is not a JSON object.
pub fn masked_record(stored: &[u8]) -> Result<JsonMap, RequestError> {
    let record: JsonMap = serde_json::from_slice(stored).map_err(|error| ErrorKind::Stored {
        what: format!("a record is not a JSON object: {error}"),
    })?;
    let mut shown = mask::masked(&record);
    // The `key` of a site change names an entry. Only that of a token derives from a secret.
    if let Some(event) = record.get("event").filter(|it| it["type"] == SITE_CHANGED)
        && let Some(kind) = event["data"]["change"]["kind"].as_str()
        && !kind.contains("token")
    {
        shown["event"]["data"]["change"]["key"] = event["data"]["change"]["key"].clone();
    }
    redact::object(&mut shown);
    Ok(shown)
}

/// A stored record for dashboards: a sentence, and only the scalar fields of its data. User data,
/// specs, templates and step arguments are all nested, so no list of their keys is needed.
///
/// # Errors
/// [`ErrorKind::Stored`] if the record is not a JSON object.
pub fn summary(stored: &[u8]) -> Result<JsonMap, RequestError> {
    let mut record = masked_record(stored)?;
    // The same id names an operation and a deployment. If version 0.1.0 started the
    // deployment, the id protects its URLs.
    record.remove("command_id");
    let Some(event) = record.get_mut("event").filter(|it| it.is_object()) else {
        return Ok(record);
    };
    // A setting, such as kernel parameters, can hold a password.
    if event["type"] == SITE_CHANGED
        && let Some(value) = event.pointer_mut("/data/change/value/value")
    {
        *value = "changed".into();
    }
    let sentence = words::describe(event["type"].as_str().unwrap_or_default(), &event["data"]);
    if let Some(data) = event["data"].as_object_mut() {
        data.retain(|key, value| {
            !value.is_object()
                && !value.is_array()
                && !mask::is_secret(key)
                && !key.contains("digest")
                && key != "operation"
        });
    }
    record.insert("summary".to_owned(), sentence.into());
    Ok(record)
}

#[cfg(test)]
mod tests {
    use bessemer_domain::model::ids::{ClusterId, CommandId};
    use bessemer_domain::{Command, CommandBody, FeatureLevel, State, Timestamp};
    use uuid::Uuid;

    use super::*;

    fn sealed() -> SealedEvent {
        let command = Command::new(
            CommandId::new(Uuid::from_u128(1)),
            "test",
            Timestamp::from_micros(1_700_000_000_123_456),
            CommandBody::InitialiseCluster {
                cluster_id: ClusterId::new(Uuid::from_u128(2)),
                feature_level: FeatureLevel::default(),
            },
        );
        State::default().apply(&command).1.remove(0)
    }

    #[test]
    fn events_round_trip() {
        let sealed = sealed();
        let shown = to_proto(sealed.bytes.clone().into(), sealed.hash).unwrap();
        assert_eq!((shown.revision, shown.r#type.as_str()), (1, "cluster.initialised"));
        assert_eq!(from_proto(&shown).unwrap(), sealed);
    }

    #[test]
    fn masks_secrets_in_record() {
        let stored =
            br#"{"revision":7,"event":{"type":"node.created","data":{"spec":{"driver_info":
            {"redfish_address":"https://bmc","redfish_password":"hunter2"}}}}}"#;
        let shown = serde_json::Value::Object(masked_record(stored).unwrap());
        let info = shown.pointer("/event/data/spec/driver_info").unwrap();
        assert_eq!(info["redfish_password"], "******");
        assert_eq!(info["redfish_address"], "https://bmc");
        assert!(matches!(masked_record(b"[]").unwrap_err().kind(), ErrorKind::Stored { .. }));
    }

    #[test]
    fn flags_masked_events() {
        let with = |record: &'static [u8]| v1::Event {
            record: Bytes::from_static(record),
            ..v1::Event::default()
        };
        let event = with(br#"{"event":{"data":{"driver_info":{"ipmi_password":"hunter2"}}}}"#);
        let shown = masked(event).unwrap();
        assert!(shown.masked && !String::from_utf8_lossy(&shown.record).contains("hunter2"));
        let event = with(br#"{ "revision" : 7 }"#);
        assert_eq!(masked(event.clone()).unwrap(), event, "byte for byte");
    }

    #[test]
    fn rejects_damaged_event() {
        let sealed = sealed();
        let mut shown = to_proto(sealed.bytes.clone().into(), sealed.hash).unwrap();
        shown.hash = shown.hash.slice(..31);
        assert!(matches!(from_proto(&shown).unwrap_err().kind(), ErrorKind::Stored { .. }));
        let hash = sealed.hash.0.to_vec().into();
        let shown = v1::Event { record: Bytes::from_static(b"{}"), hash, ..Default::default() };
        assert!(matches!(from_proto(&shown).unwrap_err().kind(), ErrorKind::Stored { .. }));
    }

    #[test]
    fn a_summary_names_a_setting_without_its_value() {
        let sentence = |change| {
            let record =
                serde_json::json!({"event": {"type": SITE_CHANGED, "data": {"change": change}}});
            summary(record.to_string().as_bytes()).unwrap()["summary"].clone()
        };
        let setting = serde_json::json!({
            "kind": "setting", "key": "agent.kernel_append_params", "value": {"value": "rootpwd=x"}
        });
        assert_eq!(sentence(setting), "setting agent.kernel_append_params: changed");
        let token = serde_json::json!({"kind": "join_token", "key": "0123abcd", "value": null});
        assert_eq!(sentence(token), "join token ******: removed");
    }
}
