//! Ironic's condition operators.

use std::cmp::Ordering;

use serde_json::Value;

use super::clause::{Clause, Signatures};
use super::format::text;
use super::pattern;
use crate::inspection::Operator;
use crate::inspection::condition::is_in;
use crate::inspection::error::RuleError;

pub(super) const SIGNATURES: Signatures = &[
    (&["eq", "ne", "lt", "le", "gt", "ge"], &["values", "force_strings"], 1),
    (&["is-empty", "is-none", "is-true", "is-false"], &["value"], 1),
    (&["in-net"], &["address", "subnet"], 2),
    (&["matches", "contains"], &["value", "regex"], 2),
    (&["one-of"], &["value", "values"], 1),
];

pub(super) fn holds(condition: &Clause<'_>, scope: &Value) -> Result<bool, RuleError> {
    let run = |item| {
        Ok(evaluate(condition.name, &condition.arguments(scope, item))? != condition.is_negated)
    };
    let results = condition.runs().into_iter().map(run).collect::<Result<Vec<_>, RuleError>>()?;
    Ok(match condition.multiple {
        "all" => !results.contains(&false),
        "last" => results.last() == Some(&true),
        _ => results.contains(&true),
    })
}

/// Numbers compare as numbers, also with a string that holds one. Anything else compares as text.
fn order(one: &Value, other: &Value, force_strings: bool) -> Ordering {
    let number = |value: &Value| value.as_f64().or_else(|| value.as_str()?.parse().ok());
    let numbers = number(one)
        .zip(number(other))
        .filter(|_| !force_strings && (one.is_number() || other.is_number()));
    numbers.map_or_else(|| text(one).cmp(&text(other)), |(one, other)| one.total_cmp(&other))
}

fn evaluate(name: &str, args: &Value) -> Result<bool, RuleError> {
    let value = &args["value"];
    let word = text(value).to_lowercase();
    let compare = |test: fn(Ordering) -> bool| {
        let values = args["values"].as_array().ok_or(RuleError::ValuesNotAList)?;
        Ok(values
            .windows(2)
            .all(|pair| test(order(&pair[0], &pair[1], args["force_strings"] == true))))
    };
    match name.parse::<Operator>()? {
        Operator::Eq => compare(Ordering::is_eq),
        Operator::Ne => compare(Ordering::is_ne),
        Operator::Lt => compare(Ordering::is_lt),
        Operator::Le => compare(Ordering::is_le),
        Operator::Gt => compare(Ordering::is_gt),
        Operator::Ge => compare(Ordering::is_ge),
        Operator::OneOf => Ok(args["values"]
            .as_array()
            .into_iter()
            .flatten()
            .any(|one| order(value, one, false).is_eq())),
        op @ (Operator::Contains | Operator::Matches) => Ok(pattern::compile(op, &args["regex"])
            .map_err(|reason| RuleError::Pattern { reason })?
            .is_match(&text(value))),
        Operator::InNet => Ok(is_in(&args["address"], &args["subnet"])),
        Operator::IsNone => Ok(value.is_null()),
        Operator::IsEmpty => Ok(["", "None", "[]", "{}"].contains(&text(value).as_str())),
        Operator::IsTrue => Ok(["yes", "true"].contains(&word.as_str())
            || value.as_f64().is_some_and(|number| number != 0.0)),
        Operator::IsFalse => Ok(["no", "false"].contains(&word.as_str())
            || value.is_null()
            || value.as_f64() == Some(0.0)),
    }
}
