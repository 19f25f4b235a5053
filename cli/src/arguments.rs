//! Argument types that commands share: `KEY=VALUE`, durations and the options of mutating requests.

use std::io;
use std::str::FromStr;
use std::time::Duration;

use bessemer_domain::Invalid;
use bessemer_domain::model::json_limits::DEPTH_MAX;
use prost_types::value::Kind;
use prost_types::{ListValue, Struct, Value};
use serde::de::DeserializeOwned;
use uuid::Uuid;

use crate::files::input::{self, yaml};

/// An argument's value that cannot be used. The text follows the value.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArgumentError {
    #[error("cannot read {path}: {error}")]
    ValueFile { path: String, error: io::Error },
    #[error("is nested deeper than {DEPTH_MAX} levels")]
    TooDeep,
    #[error("is not of the form KEY=VALUE")]
    NoPair,
    #[error(
        "does not name a disk; give a serial number such as S4XANX0T1, a path such as /dev/sda, or \
         one hint such as serial=S4XANX0T1 or 'size=>= 100'"
    )]
    NoDisk,
    #[error(
        "describes a kind of disk, and would protect nothing if it matched none; give the disk's \
         serial number, which `bessemer node show` lists after an inspection"
    )]
    NotOneDisk,
    #[error("must be the disk's serial number, such as S4XANX0T1, which the level `boot` lists")]
    NoSerial,
    #[error("is not a list of {what}: {error}")]
    NoList { what: String, error: yaml::DocumentError },
    #[error("is not a JSON object: {error}")]
    NoObject { error: yaml::DocumentError },
    #[error("cannot be read: {error}")]
    File { error: io::Error },
    #[error("is not of the form 90, 90s, 10m, 1h30m or 30d")]
    NoDuration,
    #[error("has `multiple`, which applies only to conditions")]
    MultipleInAction,
    #[error("ends after the year 9999")]
    TooLate,
    #[error("must be a host's id and its new address, such as 1=10.0.8.5")]
    NoMove,
    #[error(transparent)]
    Field(#[from] Invalid),
    #[error("{}", .0.reason)]
    Value(Invalid),
}

/// `KEY=VALUE`. As in Ironic's client, the value is JSON if it parses, and otherwise a string.
/// Names and secrets are always strings. `KEY=@FILE` reads a file and trims trailing white space,
/// which keeps passwords out of the process list.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct KeyValue {
    pub key: String,
    pub value: serde_json::Value,
}

impl FromStr for KeyValue {
    type Err = ArgumentError;

    fn from_str(text: &str) -> Result<Self, ArgumentError> {
        let (key, value) = Self::split(text)?;
        let value = match value.strip_prefix('@') {
            Some(path) => input::value(path)
                .map_err(|error| ArgumentError::ValueFile { path: path.to_string(), error })?
                .trim_end()
                .into(),
            None => match input::typed(value) {
                serde_json::Value::Number(_) | serde_json::Value::Bool(_)
                    if input::holds_text(key) =>
                {
                    value.into()
                }
                typed => typed,
            },
        };
        if depth(&value) >= DEPTH_MAX {
            return Err(ArgumentError::TooDeep);
        }
        Ok(Self { key: key.to_owned(), value })
    }
}

impl KeyValue {
    /// Splits at the first `=`, without parsing the value.
    pub(crate) fn split(text: &str) -> Result<(&str, &str), ArgumentError> {
        text.split_once('=').filter(|(key, _)| !key.is_empty()).ok_or(ArgumentError::NoPair)
    }
}

fn depth(value: &serde_json::Value) -> usize {
    match value {
        serde_json::Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        serde_json::Value::Object(object) => 1 + object.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

/// Collects the pairs into an object, or returns `None` if there are none.
pub(crate) fn object(pairs: &[KeyValue]) -> Option<Struct> {
    let fields = pairs.iter().map(|pair| (pair.key.clone(), to_proto(&pair.value)));
    (!pairs.is_empty()).then(|| Struct { fields: fields.collect() })
}

/// Overwrites `place` if a value is given.
pub(crate) fn put<T>(place: &mut T, given: Option<T>) {
    if let Some(given) = given {
        *place = given;
    }
}

/// Inserts the pairs into an object, and keeps its other keys.
pub(crate) fn add(place: &mut Option<Struct>, pairs: &[KeyValue]) {
    if let Some(given) = object(pairs) {
        place.get_or_insert_default().fields.extend(given.fields);
    }
}

pub(crate) fn to_proto(value: &serde_json::Value) -> Value {
    let kind = match value {
        serde_json::Value::Null => Kind::NullValue(0),
        serde_json::Value::Bool(value) => Kind::BoolValue(*value),
        serde_json::Value::Number(number) => Kind::NumberValue(number.as_f64().unwrap_or(f64::MAX)),
        serde_json::Value::String(text) => Kind::StringValue(text.clone()),
        serde_json::Value::Array(items) => {
            Kind::ListValue(ListValue { values: items.iter().map(to_proto).collect() })
        }
        serde_json::Value::Object(object) => Kind::StructValue(to_struct(object)),
    };
    Value { kind: Some(kind) }
}

pub(crate) fn to_struct(object: &serde_json::Map<String, serde_json::Value>) -> Struct {
    Struct { fields: object.iter().map(|(key, value)| (key.clone(), to_proto(value))).collect() }
}

/// Parses a JSON or YAML list, inline or from the named file. `what` names the items in errors.
pub(crate) fn list<T: DeserializeOwned>(text: &str, what: &str) -> Result<Vec<T>, ArgumentError> {
    let list = given_or_in_file(text, '[')?;
    yaml::parse(&list).map_err(|error| ArgumentError::NoList { what: what.to_string(), error })
}

/// Parses a JSON or YAML object, inline or from the named file.
pub(crate) fn read_object(text: &str) -> Result<Struct, ArgumentError> {
    let object = given_or_in_file(text, '{')?;
    let object = yaml::parse(&object);
    object.map(|it| to_struct(&it)).map_err(|error| ArgumentError::NoObject { error })
}

/// Returns `text` if it starts with `first`, and otherwise reads the file that it names.
fn given_or_in_file(text: &str, first: char) -> Result<String, ArgumentError> {
    if text.trim_start().starts_with(first) {
        return Ok(text.to_owned());
    }
    input::value(text).map_err(|error| ArgumentError::File { error })
}

/// A number of seconds, or a text such as `10m`, `1h30m` or `30d`, rounded up to whole seconds.
/// Callers must use checked arithmetic when they add it to a time.
pub(crate) fn duration(text: &str) -> Result<Duration, ArgumentError> {
    if let Ok(seconds) = text.parse() {
        return Ok(Duration::from_secs(seconds));
    }
    // The library reads `30M` as months, which would make a token for half an hour last for years.
    if text.contains('M') {
        return Err(ArgumentError::NoDuration);
    }
    let exact = humantime::parse_duration(text).map_err(|_| ArgumentError::NoDuration)?;
    Ok(Duration::from_secs(exact.as_secs().saturating_add((exact.subsec_nanos() > 0).into())))
}

/// A [`duration`], for a field that holds seconds.
pub(crate) fn seconds(text: &str) -> Result<u32, ArgumentError> {
    duration(text)?.as_secs().try_into().map_err(|_| ArgumentError::NoDuration)
}

/// Options of every mutating request.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct Mutation {
    /// Idempotency key: a retry with the same id returns the first outcome for 10 minutes. After
    /// that, a repeated operation is refused for as long as the first is kept. Default: a random
    /// one.
    #[arg(long, value_name = "UUID", help_heading = "Safety")]
    command_id: Option<Uuid>,
}

impl Mutation {
    /// The given command id, or a new one. Call it once per request, so that retries are
    /// idempotent.
    pub(crate) fn command_id(&self) -> String {
        self.command_id.unwrap_or_else(Uuid::now_v7).to_string()
    }

    /// Whether `--command-id` was given.
    pub(crate) const fn is_given(&self) -> bool {
        self.command_id.is_some()
    }
}

/// Refuses the request when the node has changed since it was read.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct Version {
    /// Update only if the resource still has this version.
    #[arg(
        long,
        value_name = "N",
        default_value_t,
        hide_default_value = true,
        help_heading = "Safety"
    )]
    pub version: u64,
}

impl Version {
    /// The version precondition of a read-modify-write: `--version` if given, otherwise `read`.
    pub(crate) const fn or(&self, read: u64) -> u64 {
        if self.version == 0 { read } else { self.version }
    }
}

#[derive(Debug, Clone, Default, clap::Args)]
#[command(group(clap::ArgGroup::new("waits").multiple(true)))]
pub(crate) struct Wait {
    /// Wait until the node reaches a stable state, and show its progress.
    #[arg(long, group = "waits", help_heading = "Waiting")]
    pub wait: bool,
    /// Timeout for --wait, such as 90, 90s, 10m or 2h. Default: none.
    #[arg(long, value_name = "DURATION", value_parser = duration, requires = "waits",
          help_heading = "Waiting")]
    pub timeout: Option<Duration>,
    /// Set by the verbs that have [`DigestWait`].
    #[arg(skip)]
    pub awaits_digest: bool,
}

impl Wait {
    pub(crate) const fn limits(&self) -> WaitLimits {
        WaitLimits { timeout: self.timeout, awaits_digest: self.awaits_digest }
    }
}

/// The ends of a wait, apart from its goal.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct WaitLimits {
    pub timeout: Option<Duration>,
    /// Whether a wait for a deployment lasts until the image has its raw digest.
    pub awaits_digest: bool,
}

/// The end of a wait for a deployment.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct DigestWait {
    /// After `active`, also wait until the raw digest of a new image is recorded
    #[arg(long, help_heading = "Waiting")]
    pub wait_for_digest: bool,
    /// End the wait at `active`, which is the default
    #[arg(long, help_heading = "Waiting", overrides_with = "wait_for_digest")]
    no_wait_for_digest: bool,
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parses_values_as_json_if_valid() {
        let cases = [
            ("memory_mb=4096", "memory_mb", json!(4096)),
            ("boot=true", "boot", json!(true)),
            ("address=10.0.0.1", "address", json!("10.0.0.1")),
            ("pin=\"0042\"", "pin", json!("0042")),
            ("hints={\"size\": 10}", "hints", json!({"size": 10})),
            ("query=a=b", "query", json!("a=b")),
            ("empty=", "empty", json!("")),
        ];
        for (text, key, value) in cases {
            assert_eq!(text.parse().ok(), Some(KeyValue { key: key.into(), value }), "{text}");
        }
        for wrong in ["", "key", "=value"] {
            wrong.parse::<KeyValue>().unwrap_err();
        }
    }

    #[test]
    fn durations_have_seconds_minutes_hours_and_days() {
        let cases = [("90", 90), ("90s", 90), ("10m", 600), ("2h", 7200), ("30d", 2_592_000)];
        let mixed = [("1h30m", 5400), ("2h05m", 7500), ("1w", 604_800), ("1.5s", 2), ("1ms", 1)];
        for (text, seconds) in cases.into_iter().chain(mixed) {
            assert_eq!(duration(text).ok(), Some(Duration::from_secs(seconds)));
        }
        for wrong in ["", "s", "30M", "1h30", "-1", "1.5", "99999999999999999999"] {
            duration(wrong).unwrap_err();
        }
    }

    #[test]
    fn long_durations_are_accepted() {
        assert_eq!(duration("40000d").ok(), Some(Duration::from_secs(3_456_000_000)));
        assert_eq!(duration("18446744073709551615").ok(), Some(Duration::from_secs(u64::MAX)));
    }

    #[test]
    fn returns_no_object_for_no_pairs() {
        assert_eq!(object(&[]), None);
        assert_eq!(object(&["a=1".parse().unwrap()]).unwrap().fields.len(), 1);
    }
}
