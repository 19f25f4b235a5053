//! Decides who sees which secrets, and removes the others from whatever leaves the API.
//!
//! Operations return whole values, in which only the secrets under a secret's key are masked. Each
//! front end passes every response through this module at one point, so a new field, RPC, route or
//! page is redacted without further code. Those who may deploy see signed URLs and config drives,
//! because they send them back in later requests.

use std::sync::LazyLock;

use bessemer_access::{Role, Who};
use bessemer_domain::plan::RequestedStep;
use bessemer_domain::plan::template::Template;
use bessemer_domain::{ErrorKind, RequestError};
use bessemer_proto::{FILE_DESCRIPTOR_SET, v1};
use bessemer_secrets::{KeyRing, open_template};
use bessemer_wire::mask::{self, MASK};
use bessemer_wire::{event, redact, template};
use prost::Name;
use prost_reflect::{DescriptorPool, DynamicMessage, ReflectMessage, Value};
use serde_json::json;

/// The fields of a config drive that hold its files.
const FILE_FIELDS: [&str; 2] = ["user_data", "content"];

pub(crate) static MESSAGES: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(FILE_DESCRIPTOR_SET)
        .expect("the descriptors were encoded by our own build")
});

/// The secrets that a caller sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Clearance {
    /// No logins or tokens in URLs, and no config drives. For readers, and for all on a page.
    Redacted,
    /// As [`Self::Redacted`], but with events as they are stored. For auditors.
    Audit,
    /// Nodes and requests as they were given, and events with masked secrets.
    Requests,
    /// Also events as they are stored: admins verify them, and conductors publish them.
    Records,
}

impl Clearance {
    pub(crate) fn of(who: &Who) -> Self {
        match who {
            Who::Unasked(_) => Self::Records,
            // Agents, which get their own node's data by their token.
            Who::Nobody => Self::Requests,
            Who::Known(identity) => match identity.role {
                Role::Auditor => Self::Audit,
                Role::Reader => Self::Redacted,
                Role::Admin | Role::Conductor if identity.project.is_none() => Self::Records,
                _ => Self::Requests,
            },
        }
    }

    pub(crate) const fn is_redacted(self) -> bool {
        matches!(self, Self::Redacted | Self::Audit)
    }

    /// A response of any RPC.
    pub(crate) fn message<M: Name + Default>(self, message: M) -> Result<M, RequestError> {
        if !self.is_redacted() {
            return Ok(message);
        }
        let redacted = MESSAGES.get_message_by_name(&M::full_name()).and_then(|descriptor| {
            let mut dynamic = DynamicMessage::new(descriptor);
            dynamic.transcode_from(&message).ok()?;
            redact_fields(&mut dynamic)?;
            dynamic.transcode_to().ok()
        });
        redacted.ok_or_else(|| {
            ErrorKind::Stored { what: format!("a {} cannot be redacted", M::NAME) }.into()
        })
    }

    /// The message of an error, if the caller must not see it as it is.
    pub(crate) fn error(self, message: &str) -> Option<String> {
        Some(redact::text(message)).filter(|text| self.is_redacted() && text != message)
    }

    /// A template. Only admins, who send it back, see the secrets in its steps' arguments.
    pub(crate) fn template(self, keys: Option<&KeyRing>, stored: &Template) -> v1::Template {
        let mut shown = stored.clone();
        open_template(keys, &mut shown.spec);
        let is_sealed =
            |it: &RequestedStep| json!(it.args).to_string().contains(mask::SEALED_PREFIX);
        for step in shown.spec.steps.iter_mut().filter(|it| self != Self::Records || is_sealed(it))
        {
            step.args = mask::masked(&step.args);
        }
        template::to_proto(&shown)
    }

    /// Events, whose records are opaque to [`Self::message`].
    pub(crate) fn events(self, events: Vec<v1::Event>) -> Result<Vec<v1::Event>, RequestError> {
        if matches!(self, Self::Records | Self::Audit) {
            return Ok(events);
        }
        events.into_iter().map(event::masked).collect()
    }
}

/// Redacts the body of a REST response. The API's own links keep their queries.
pub(crate) fn redact_json(body: &mut serde_json::Value) {
    let links = ["next", "links"].map(|key| (key, body.get_mut(key).map(serde_json::Value::take)));
    redact::value(body);
    for (key, link) in links {
        if let Some(link) = link {
            body[key] = link;
        }
    }
}

fn redact_fields(message: &mut DynamicMessage) -> Option<()> {
    message.fields_mut().try_for_each(|(field, value)| redact_field(field.name(), value))
}

fn redact_field(name: &str, value: &mut Value) -> Option<()> {
    match value {
        Value::String(text) if text.contains("://") || name == "ks_template" => {
            let mut json = json!({name: text});
            redact::value(&mut json);
            json[name].as_str()?.clone_into(text);
        }
        Value::Bytes(bytes) if FILE_FIELDS.contains(&name) && !bytes.is_empty() => {
            *bytes = MASK.into()
        }
        Value::List(items) => items.iter_mut().try_for_each(|it| redact_field(name, it))?,
        Value::Map(entries) => entries.values_mut().try_for_each(|it| redact_field(name, it))?,
        Value::Message(object) if object.descriptor().full_name() == "google.protobuf.Struct" => {
            // The field's name counts: all values of `meta_data` are secrets.
            let given = json!({name: serde_json::to_value(&*object).ok()?});
            let mut json = given.clone();
            redact::value(&mut json);
            if json != given {
                *object =
                    DynamicMessage::deserialize(object.descriptor(), json[name].take()).ok()?;
            }
        }
        Value::Message(message) => redact_fields(message)?,
        _ => {}
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use prost_reflect::{Kind, MapKey, MessageDescriptor};

    use super::*;

    const URL: &str = "https://user:MARKER@host/image?signature=MARKER";

    /// A message with the marker in every field that can hold text.
    fn marked(descriptor: &MessageDescriptor, depth: usize) -> DynamicMessage {
        if descriptor.full_name() == "google.protobuf.Struct" {
            let object = json!({"url": [URL], "user_data": "MARKER"});
            return DynamicMessage::deserialize(descriptor.clone(), object).unwrap();
        }
        let value = |kind: Kind, name: &str| match kind {
            Kind::String => Some(Value::String(URL.to_owned())),
            Kind::Bytes if FILE_FIELDS.contains(&name) => Some(Value::Bytes("MARKER".into())),
            Kind::Message(inner) if depth < 8 => Some(Value::Message(marked(&inner, depth + 1))),
            _ => None,
        };
        let mut message = DynamicMessage::new(descriptor.clone());
        for field in descriptor.fields() {
            let filled = match field.kind() {
                Kind::Message(entry) if field.is_map() => {
                    let is_text = entry.map_entry_key_field().kind() == Kind::String;
                    let value = value(entry.map_entry_value_field().kind(), "").filter(|_| is_text);
                    value.map(|it| Value::Map([(MapKey::String("key".into()), it)].into()))
                }
                kind if field.is_list() => {
                    value(kind, field.name()).map(|it| Value::List(vec![it]))
                }
                kind => value(kind, field.name()),
            };
            filled.into_iter().for_each(|it| message.set_field(&field, it));
        }
        message
    }

    fn has_marker(message: &DynamicMessage) -> bool {
        message.encode_to_vec().windows(6).any(|it| it == b"MARKER")
    }

    #[test]
    fn no_field_of_any_response_keeps_a_marker() {
        let mut count = 0;
        for service in MESSAGES.services() {
            for method in service.methods() {
                let mut response = marked(&method.output(), 0);
                count += usize::from(has_marker(&response));
                redact_fields(&mut response).unwrap();
                assert!(!has_marker(&response), "{}", method.full_name());
            }
        }
        assert!(count > 100, "only {count} responses had a marker");
    }

    #[test]
    fn only_own_links_keep_their_query() {
        let mut body = json!({"next": "http://api/?marker=1", "nodes": [{"next": URL}]});
        redact_json(&mut body);
        assert_eq!(body["next"], "http://api/?marker=1");
        assert!(!body.to_string().contains("MARKER"), "{body}");
    }
}
