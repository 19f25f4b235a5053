//! Conditions of inspection rules, with Ironic's operators.

use std::cmp::Ordering;
use std::net::IpAddr;
use std::str::FromStr;

use ipnet::IpNet;
use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use strum::{IntoStaticStr, VariantArray};

use super::path::{check_path, lookup, text};
use crate::model::choice;
use crate::model::{Invalid, JsonMap};

/// The maximum size of a compiled pattern, in bytes.
const PATTERN_BYTES_MAX: usize = 1 << 20;

/// A regular expression that cannot be used. The text follows its value.
#[derive(Debug, thiserror::Error)]
pub(super) enum PatternError {
    #[error("is not a string")]
    NotText,
    #[error("is not a valid regular expression: {error}")]
    Syntax { error: regex::Error },
}

/// A condition of an inspection rule.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Condition {
    /// The path of the value to test: `inventory.…` or `node.…`.
    pub field: String,
    /// The comparison operator.
    pub op: Operator,
    /// Whether the result is negated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub negated: bool,
    /// The operand to compare with.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub value: Value,
    /// How many values must match if the path selects several.
    #[serde(default)]
    pub multiple: Multiple,
    /// With [`Multiple::Count`], the values that an item must have to be counted.
    #[serde(default, skip_serializing_if = "JsonMap::is_empty")]
    pub filter: JsonMap,
}

/// How many of several values must match.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum Multiple {
    /// At least one value.
    #[default]
    Any,
    /// Every value.
    All,
    /// The number of values is compared, in place of the values.
    Count,
}

/// A comparison operator.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, IntoStaticStr, VariantArray,
)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum Operator {
    /// Equal.
    Eq,
    /// Not equal.
    Ne,
    /// Less than.
    Lt,
    /// Less than or equal.
    Le,
    /// Greater than.
    Gt,
    /// Greater than or equal.
    Ge,
    /// Equal to an item of a list.
    OneOf,
    /// The pattern matches part of the text.
    Contains,
    /// The pattern matches the whole text.
    Matches,
    /// An IP address in the given network.
    InNet,
    /// The value is missing or null.
    IsNone,
    /// The value is missing, null or empty.
    IsEmpty,
    /// The value is `true`.
    IsTrue,
    /// The value is `false`.
    IsFalse,
}

impl Operator {
    const fn takes_value(self) -> bool {
        !matches!(self, Self::IsNone | Self::IsEmpty | Self::IsTrue | Self::IsFalse)
    }
}

impl FromStr for Operator {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        choice::named("op", text).map_err(|mut invalid: Invalid| {
            invalid.reason += "; a leading `!` negates an operator";
            invalid
        })
    }
}

impl Condition {
    pub(super) fn check(&self) -> Result<(), Invalid> {
        check_path("field", &self.field)?;
        if self.multiple == Multiple::Count {
            self.check_count()?;
        } else if !self.filter.is_empty() {
            return Err(Invalid::new("filter", "", "needs `multiple: count`"));
        }
        let refuse = |reason: String| Err(Invalid::new("value", &self.value.to_string(), reason));
        match (self.op, &self.value) {
            (op, Value::Null) if op.takes_value() => {
                refuse(format!("is required with op `{}`", op.into_str()))
            }
            (op, value) if !op.takes_value() && !value.is_null() => {
                refuse(format!("is not used by op `{}`", op.into_str()))
            }
            (Operator::OneOf, value) if !value.is_array() => refuse("is not a list".to_owned()),
            (Operator::Contains | Operator::Matches, value) => match pattern(self.op, value) {
                Ok(_) => Ok(()),
                Err(reason) => refuse(reason.to_string()),
            },
            (Operator::InNet, value) if network(value).is_none() => {
                refuse("is not a network such as 10.0.7.0/24".to_owned())
            }
            _ => Ok(()),
        }
    }

    fn check_count(&self) -> Result<(), Invalid> {
        use Operator::{Eq, Ge, Gt, Le, Lt, Ne};
        if ![Eq, Ne, Lt, Le, Gt, Ge].contains(&self.op) {
            let reason = "cannot compare a count; use eq, ne, lt, le, gt or ge";
            return Err(Invalid::new("op", self.op.into_str(), reason));
        }
        if !self.value.is_number() {
            return Err(Invalid::new("value", &self.value.to_string(), "is not a number"));
        }
        self.filter
            .keys()
            .try_for_each(|key| check_path("filter", &format!("{}.{key}", self.field)))
    }

    /// The number of items among the values that pass the filter.
    #[expect(clippy::wildcard_enum_match_arm, reason = "the other variants are all treated alike")]
    fn count(&self, found: &[&Value]) -> usize {
        let items = found.iter().flat_map(|value| match value {
            Value::Array(items) => items.as_slice(),
            single => std::slice::from_ref(*single),
        });
        let passes = |item: &&Value| {
            let has = |(key, wanted): (&String, _)| {
                lookup(item, key).iter().any(|it| is_same(it, wanted))
            };
            !item.is_null() && self.filter.iter().all(has)
        };
        items.filter(passes).count()
    }

    /// Evaluates the condition against `document`.
    pub(super) fn holds(&self, document: &Value) -> bool {
        let found = lookup(document, &self.field);
        let is_there = found.iter().any(|value| !value.is_null());
        let matches_value = match (self.op, self.multiple) {
            (_, Multiple::Count) => self.matches_value(&self.count(&found).into()),
            (Operator::IsNone, _) => !is_there,
            (Operator::IsEmpty, _) => found.iter().all(|value| is_empty(value)),
            (_, Multiple::Any) => found.iter().any(|value| self.matches_value(value)),
            (_, Multiple::All) => is_there && found.iter().all(|value| self.matches_value(value)),
        };
        matches_value != self.negated
    }

    fn matches_value(&self, found: &Value) -> bool {
        let order = || order(found, &self.value);
        match self.op {
            Operator::Eq => is_same(found, &self.value),
            Operator::Ne => !is_same(found, &self.value),
            Operator::Lt => order() == Some(Ordering::Less),
            Operator::Le => order().is_some_and(Ordering::is_le),
            Operator::Gt => order() == Some(Ordering::Greater),
            Operator::Ge => order().is_some_and(Ordering::is_ge),
            Operator::OneOf => {
                self.value.as_array().is_some_and(|all| all.iter().any(|one| is_same(found, one)))
            }
            Operator::Contains | Operator::Matches => {
                let pattern = pattern(self.op, &self.value);
                pattern.is_ok_and(|pattern| pattern.is_match(&text(found)))
            }
            Operator::InNet => is_in(found, &self.value),
            Operator::IsTrue => *found == Value::Bool(true),
            Operator::IsFalse => *found == Value::Bool(false),
            Operator::IsNone | Operator::IsEmpty => false,
        }
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(object) => object.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

/// Equality that treats 8 and 8.0 as equal.
fn is_same(one: &Value, other: &Value) -> bool {
    one == other || (one.is_number() && order(one, other) == Some(Ordering::Equal))
}

/// Compares numbers numerically and strings lexicographically. Other values are unordered.
fn order(one: &Value, other: &Value) -> Option<Ordering> {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => one.as_f64()?.partial_cmp(&other.as_f64()?),
        (Value::String(one), Value::String(other)) => Some(one.cmp(other)),
        _ => None,
    }
}

pub(super) fn pattern(op: Operator, value: &Value) -> Result<Regex, PatternError> {
    let given = value.as_str().ok_or(PatternError::NotText)?;
    let whole = if op == Operator::Matches { format!("^(?:{given})$") } else { given.to_owned() };
    let pattern = RegexBuilder::new(&whole).size_limit(PATTERN_BYTES_MAX).build();
    pattern.map_err(|error| PatternError::Syntax { error })
}

fn network(value: &Value) -> Option<IpNet> {
    value.as_str()?.parse().ok()
}

pub(super) fn is_in(found: &Value, value: &Value) -> bool {
    // Interface addresses include a prefix length.
    let found = found.as_str().and_then(|text| text.split('/').next()?.parse::<IpAddr>().ok());
    let (Some(address), Some(network)) = (found, network(value)) else { return false };
    network.contains(&address)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn condition(field: &str, op: &str, value: Value) -> Condition {
        let (negated, op) = op.strip_prefix('!').map_or((false, op), |op| (true, op));
        let (field, op) = (field.to_owned(), op.parse().unwrap());
        Condition { field, op, negated, value, multiple: Multiple::Any, filter: JsonMap::new() }
    }

    #[test]
    fn count_compares_the_number_of_items_that_pass_the_filter() {
        let devices = json!([{"kind": "gpu"}, {"kind": "network"}, {"kind": "gpu"}]);
        let count = |op, value: u32, filter: Value| Condition {
            multiple: Multiple::Count,
            filter: serde_json::from_value(filter).unwrap(),
            ..condition("inventory.details.pci_devices", op, value.into())
        };
        let document = json!({"inventory": {"details": {"pci_devices": devices}}});
        assert!(count("eq", 2, json!({"kind": "gpu"})).holds(&document));
        assert!(count("eq", 3, json!({})).holds(&document));
        assert!(count("lt", 8, json!({"kind": "gpu"})).holds(&json!({"inventory": {}})));
        assert_eq!(count("lt", 8, json!({"kind": "gpu"})).check(), Ok(()));
        assert_eq!(count("lt", 8, json!({"knd": "gpu"})).check().unwrap_err().field, "filter");
        assert_eq!(count("contains", 8, json!({})).check().unwrap_err().field, "op");
    }

    #[test]
    fn path_that_cannot_exist_is_refused() {
        for (path, problem) in [
            ("inventory.details.pci_devices.7.kind", ""),
            ("inventory.details.interfaces.neighbour.vlan", ""),
            ("inventory.interfaces.addresses.0", ""),
            ("node.extra.any.key", ""),
            ("node.traits", ""),
            ("inventory.memory_byte", "is not one of"),
            ("inventory.details.pci_devices[7].kind", "after a dot"),
            ("inventory.cpu_count.total", "has no fields"),
            ("node.lessee", "is not one of"),
        ] {
            let reason = condition(path, "eq", 1.into()).check().err().map(|it| it.reason);
            assert_eq!(reason.is_some(), !problem.is_empty(), "{path}");
            assert!(reason.unwrap_or_default().contains(problem), "{path}");
        }
    }

    #[test]
    fn operators_evaluate_as_in_ironic() {
        let document = json!({"node": {"extra": {
            "cpu_count": 8, "system_vendor": "Dell Inc.", "empty": "", "is_new": true,
            "disks": [{"size_bytes": 100}, {"size_bytes": 900}], "address": "10.0.7.9/24",
        }}});
        let holding = [
            ("cpu_count", "eq", json!(8.0)),
            ("cpu_count", "ne", json!(9)),
            ("cpu_count", "ge", json!(8)),
            ("cpu_count", "!gt", json!(8)),
            ("cpu_count", "one-of", json!([4, 8])),
            ("disks.size_bytes", "gt", json!(500)),
            ("disks.size_bytes", "lt", json!(500)),
            ("system_vendor", "contains", json!("(?i)dell")),
            ("system_vendor", "!matches", json!("Dell")),
            ("system_vendor", "matches", json!("Dell.*")),
            ("address", "in-net", json!("10.0.0.0/16")),
            ("address", "!in-net", json!("10.0.8.0/24")),
            ("address", "in-net", json!("0.0.0.0/0")),
            ("rack", "is-none", Value::Null),
            ("cpu_count", "!is-none", Value::Null),
            ("empty", "is-empty", Value::Null),
            ("is_new", "is-true", Value::Null),
            ("is_new", "!is-false", Value::Null),
            // A missing value equals nothing.
            ("rack", "!eq", json!(1)),
        ];
        for (field, op, value) in holding {
            let condition = condition(&format!("node.extra.{field}"), op, value);
            condition.check().unwrap();
            assert!(condition.holds(&document), "{condition:?}");
            let opposite = Condition { negated: !condition.negated, ..condition };
            assert!(!opposite.holds(&document), "{opposite:?}");
        }
        let all = Condition {
            multiple: Multiple::All,
            ..condition("node.extra.disks.size_bytes", "gt", json!(500))
        };
        assert!(!all.holds(&document));
    }

    #[test]
    fn check_rejects_malformed_conditions() {
        for (field, op, value, wrong) in [
            ("memory", "eq", json!(1), "field"),
            ("inventory.", "eq", json!(1), "field"),
            ("node.extra.a", "eq", Value::Null, "value"),
            ("node.extra.a", "is-none", json!(1), "value"),
            ("node.extra.a", "one-of", json!(1), "value"),
            ("node.extra.a", "matches", json!("("), "value"),
            ("node.extra.a", "in-net", json!("10.0.0.0/33"), "value"),
        ] {
            assert_eq!(condition(field, op, value).check().unwrap_err().field, wrong);
        }
        assert!("like".parse::<Operator>().is_err());
    }
}
