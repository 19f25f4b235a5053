//! The steps that an agent's plug-ins offer, and validation of a plan's steps against them.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use strum::{EnumString, IntoStaticStr, VariantArray};

use crate::model::{Problem, Reason};
use crate::plan::RequestedStep;

/// A step, as the agent's plug-in describes it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OfferedStep {
    /// The step's name.
    pub name: String,
    /// The suggested priority. The request's priority takes precedence.
    #[serde(default)]
    pub priority: u32,
    /// A human-readable description.
    #[serde(default)]
    pub description: String,
    /// The accepted arguments, by name.
    #[serde(default)]
    pub args: BTreeMap<String, Argument>,
    /// Whether the step may be retried after an interruption.
    #[serde(default)]
    pub repeatable: bool,
}

/// An argument of a step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Argument {
    /// The required type.
    #[serde(rename = "type")]
    pub kind: ArgumentType,
    /// Whether the argument is required.
    #[serde(default)]
    pub required: bool,
    /// A human-readable description.
    #[serde(default)]
    pub description: String,
}

/// The type of an argument: a JSON type, or an integer.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    Serialize,
    Deserialize,
    EnumString,
    IntoStaticStr,
    VariantArray,
)]
#[serde(rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum ArgumentType {
    /// A string.
    String,
    /// An integer.
    Integer,
    /// Any number.
    Number,
    /// `true` or `false`.
    Boolean,
    /// A JSON object.
    Object,
    /// A JSON array.
    Array,
    /// Any value: the agent specifies no type.
    Any,
}

impl ArgumentType {
    fn takes(self, value: &Value) -> bool {
        match self {
            Self::String => value.is_string(),
            Self::Integer => value.is_i64() || value.is_u64(),
            Self::Number => value.is_number(),
            Self::Boolean => value.is_boolean(),
            Self::Object => value.is_object(),
            Self::Array => value.is_array(),
            Self::Any => true,
        }
    }
}

impl fmt::Display for OfferedStep {
    /// For example `flash_nic (force: boolean, optional; version: string)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        if self.args.is_empty() {
            return Ok(());
        }
        let args = self.args.iter().map(|(name, argument)| {
            let optional = if argument.required { "" } else { ", optional" };
            format!("{name}: {}{optional}", argument.kind.into_str())
        });
        write!(f, " ({})", args.collect::<Vec<_>>().join("; "))
    }
}

/// Checks that the agent offers every requested step and accepts its arguments.
///
/// # Errors
/// [`Problem`] for the first step that is not offered or has invalid arguments.
pub fn check_offered<'a>(
    requested: impl IntoIterator<Item = &'a RequestedStep>,
    offered: &[OfferedStep],
) -> Result<(), Problem> {
    for request in requested {
        let Some(step) = offered.iter().find(|step| step.name == request.step) else {
            let steps: Vec<_> = offered.iter().map(ToString::to_string).collect();
            let steps = if steps.is_empty() { "none".to_owned() } else { steps.join(", ") };
            let message =
                format!("the agent has no step `{}`; its plug-ins offer: {steps}", request.step);
            return Err(Problem { reason: Reason::StepNotOffered, message });
        };
        if let Some(wrong) = wrong_argument(request, step) {
            let message = format!("step `{}`: {wrong}; the agent offers: {step}", request.step);
            return Err(Problem { reason: Reason::StepArguments, message });
        }
    }
    Ok(())
}

/// Describes a value's type without its content, which may be a secret.
const fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "an array",
        Value::Object(_) => "an object",
    }
}

fn wrong_argument(request: &RequestedStep, step: &OfferedStep) -> Option<String> {
    for (name, value) in &request.args {
        match step.args.get(name) {
            None => return Some(format!("it takes no argument `{name}`")),
            Some(argument) if !argument.kind.takes(value) => {
                let kind = argument.kind.into_str();
                let found = kind_of(value);
                return Some(format!("argument `{name}` must be of type {kind}, and is {found}"));
            }
            Some(_) => {}
        }
    }
    let mut required = step.args.iter().filter(|(_, argument)| argument.required);
    let (missing, _) = required.find(|(name, _)| !request.args.contains_key(*name))?;
    Some(format!("argument `{missing}` is missing"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn offered() -> Vec<OfferedStep> {
        let steps = json!([
            {"name": "flash_nic", "priority": 90, "args": {
                "version": {"type": "string", "required": true},
                "attempts": {"type": "integer"},
            }},
            {"name": "burn_in"},
        ]);
        serde_json::from_value(steps).unwrap()
    }

    fn request(step: &str, args: Value) -> RequestedStep {
        let args = args.as_object().unwrap().clone();
        RequestedStep { step: step.to_owned(), args, priority: 90, limit_seconds: None }
    }

    #[test]
    fn check_offered_accepts_offered_steps() {
        let requests = [
            request("burn_in", json!({})),
            request("flash_nic", json!({"version": "1.2", "attempts": 3})),
        ];
        assert_eq!(check_offered(&requests, &offered()), Ok(()));
        assert_eq!(check_offered(&[], &[]), Ok(()));
    }

    #[test]
    fn check_offered_rejects_mismatch_and_lists_offered_steps() {
        let cases = [
            (request("flash", json!({})), "STEP_NOT_OFFERED", "no step `flash`"),
            (request("flash_nic", json!({})), "STEP_ARGUMENTS", "`version` is missing"),
            (
                request("flash_nic", json!({"version": 7})),
                "STEP_ARGUMENTS",
                "`version` must be of type string, and is a number",
            ),
            (
                request("flash_nic", json!({"version": "1", "attempts": 0.5})),
                "STEP_ARGUMENTS",
                "`attempts` must be of type integer",
            ),
            (request("burn_in", json!({"days": 1})), "STEP_ARGUMENTS", "takes no argument `days`"),
        ];
        for (request, reason, said) in cases {
            let refused = check_offered([&request], &offered()).unwrap_err();
            assert_eq!(refused.reason.as_str(), reason);
            assert!(refused.message.contains(said), "{}", refused.message);
        }
        let refused = check_offered([&request("x", json!({}))], &offered()).unwrap_err();
        let listed = "offer: flash_nic (attempts: integer, optional; version: string), burn_in";
        assert!(refused.message.ends_with(listed), "{}", refused.message);
        let refused = check_offered([&request("x", json!({}))], &[]).unwrap_err();
        assert!(refused.message.ends_with("its plug-ins offer: none"), "{}", refused.message);
    }
}
