//! Field values, serialized directly from the state: a list of a thousand nodes has about sixty
//! thousand.

use std::fmt::{self, Display};

use bessemer_domain::Timestamp;
use bessemer_domain::model::JsonMap;
use serde::{Serialize, Serializer};
use serde_json::Value;
use time::UtcDateTime;

use super::asked::RequestContext;
use super::json::Json;

/// A field's value.
#[derive(Default)]
pub(super) enum FieldValue<'a> {
    #[default]
    Nothing,
    Flag(bool),
    Text(&'a str),
    /// Serialized as a string, such as an id.
    Name(&'a dyn Display),
    Object(&'a JsonMap),
    At(Timestamp),
    Links(Links<'a>),
    /// A computed value.
    Made(Value),
}

impl FieldValue<'_> {
    /// Equivalent to `Serialize`, but faster for the common variants.
    pub(super) fn write<'j>(&self, json: &'j mut Json) -> &'j mut Json {
        match self {
            Self::Nothing => json.raw("null"),
            Self::Text(text) => json.text(&[text]),
            Self::Links(links) => links.write(json),
            other => json.value(other),
        }
    }

    /// Converts to an owned value, for sorting and patching.
    pub(super) fn into_value(self) -> Value {
        match self {
            Self::Made(value) => value,
            other => serde_json::to_value(other).expect("keys are strings"),
        }
    }
}

impl Serialize for FieldValue<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Nothing => serializer.serialize_unit(),
            Self::Flag(flag) => serializer.serialize_bool(*flag),
            Self::Text(text) => serializer.serialize_str(text),
            Self::Name(name) => serializer.collect_str(name),
            Self::Object(object) => object.serialize(serializer),
            Self::At(at) => serializer.serialize_str(&ironic_time(*at)),
            Self::Links(links) => links.serialize(serializer),
            Self::Made(value) => value.serialize(serializer),
        }
    }
}

/// Ironic shows an absent value as null.
pub(super) fn optional<T: Display>(value: Option<&T>) -> FieldValue<'_> {
    value.map_or(FieldValue::Nothing, |value| FieldValue::Name(value))
}

/// Ironic has null where the core has an empty string.
pub(super) fn text(text: &str) -> FieldValue<'_> {
    if text.is_empty() { FieldValue::Nothing } else { FieldValue::Text(text) }
}

/// A list of strings.
pub(super) fn texts(items: impl IntoIterator<Item: ToString>) -> FieldValue<'static> {
    FieldValue::Made(items.into_iter().map(|item| item.to_string()).collect())
}

impl From<bool> for FieldValue<'_> {
    fn from(flag: bool) -> Self {
        Self::Flag(flag)
    }
}

impl From<Option<bool>> for FieldValue<'_> {
    fn from(flag: Option<bool>) -> Self {
        flag.map_or(Self::Nothing, Self::Flag)
    }
}

impl From<u32> for FieldValue<'_> {
    fn from(number: u32) -> Self {
        Self::Made(number.into())
    }
}

impl<'a> From<&'a str> for FieldValue<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(text)
    }
}

impl<'a> From<Option<&'a str>> for FieldValue<'a> {
    fn from(text: Option<&'a str>) -> Self {
        text.map_or(Self::Nothing, Self::Text)
    }
}

impl From<JsonMap> for FieldValue<'_> {
    fn from(object: JsonMap) -> Self {
        Self::Made(object.into())
    }
}

impl From<Value> for FieldValue<'_> {
    fn from(value: Value) -> Self {
        Self::Made(value)
    }
}

impl From<Option<Timestamp>> for FieldValue<'_> {
    fn from(at: Option<Timestamp>) -> Self {
        at.map_or(Self::Nothing, Self::At)
    }
}

impl<'a> From<Links<'a>> for FieldValue<'a> {
    fn from(links: Links<'a>) -> Self {
        Self::Links(links)
    }
}

/// A point in time as Ironic writes it: by Python's `isoformat`, which leaves out a fraction that
/// is zero.
fn ironic_time(at: Timestamp) -> String {
    let since = std::time::Duration::from_micros(at.as_micros());
    let at =
        UtcDateTime::from_unix_timestamp(since.as_secs().cast_signed()).unwrap_or(UtcDateTime::MAX);
    let (year, month, day) = at.to_calendar_date();
    let mut text = b"0000-00-00T00:00:00.000000+00:00".to_vec();
    for (places, mut number) in [
        (0..4, year.unsigned_abs()),
        (5..7, u8::from(month).into()),
        (8..10, day.into()),
        (11..13, at.hour().into()),
        (14..16, at.minute().into()),
        (17..19, at.second().into()),
        (20..26, since.subsec_micros()),
    ] {
        for digit in text[places].iter_mut().rev() {
            *digit += (number % 10) as u8;
            number /= 10;
        }
    }
    if since.subsec_micros() == 0 {
        text.drain(19..26);
    }
    String::from_utf8(text).expect("a timestamp is ASCII")
}

/// The `self` and `bookmark` links of every Ironic resource.
pub(super) struct Links<'a> {
    pub(super) asked: &'a RequestContext,
    pub(super) path: String,
}

impl Links<'_> {
    /// Equivalent to `Serialize`.
    pub(super) fn write<'j>(&self, json: &'j mut Json) -> &'j mut Json {
        let Self { asked: RequestContext { base, .. }, path } = self;
        json.raw(r#"[{"href":"#).text(&[base, "/v1/", path]).raw(r#","rel":"self"},"#);
        json.raw(r#"{"href":"#).text(&[base, "/", path]).raw(r#","rel":"bookmark"}]"#)
    }
}

impl Serialize for Links<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { asked: RequestContext { base, .. }, path } = self;
        [
            Link { href: format_args!("{base}/v1/{path}"), rel: "self" },
            Link { href: format_args!("{base}/{path}"), rel: "bookmark" },
        ]
        .serialize(serializer)
    }
}

#[derive(Serialize)]
struct Link<'a> {
    href: fmt::Arguments<'a>,
    rel: &'static str,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_as_ironic_does() {
        let at = |micros| FieldValue::At(Timestamp::from_micros(micros)).into_value();
        assert_eq!(at(1_700_000_000_000_000), "2023-11-14T22:13:20+00:00");
        assert_eq!(at(1_700_000_000_120_000), "2023-11-14T22:13:20.120000+00:00");
    }

    #[test]
    fn serializes_absent_values_as_null() {
        assert_eq!(text("").into_value(), Value::Null);
        assert_eq!(optional(None::<&String>).into_value(), Value::Null);
        assert_eq!(FieldValue::from(None::<bool>).into_value(), Value::Null);
        assert_eq!(texts(["a", "b"]).into_value(), serde_json::json!(["a", "b"]));
    }
}
