//! One condition or action: its name, its arguments, and its loop.

use serde_json::Value;

use super::format::{fill, interpolate};
use crate::model::json::JsonMap;

/// Names with their arguments in positional order, and the number of required ones.
pub(crate) type Signatures = &'static [(&'static [&'static str], &'static [&'static str], usize)];

/// A malformed condition or action. The text follows its position.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SyntaxError {
    #[error("needs `op`")]
    NoOperator,
    #[error("has an `op` that is not one of: {known}")]
    UnknownOperator { known: String },
    #[error("needs `args`: an object or a list")]
    NoArguments,
    #[error("needs the argument `{missing}`")]
    MissingArgument { missing: &'static str },
    #[error("has the argument `{unknown}`; available: {known}")]
    UnknownArgument { unknown: String, known: String },
    #[error("has a `loop` that is neither a list nor an object")]
    Loop,
    #[error("has a `multiple` that is not one of: any, all, first, last")]
    Multiple,
}

pub(crate) struct Clause<'a> {
    pub(crate) name: &'a str,
    pub(crate) is_negated: bool,
    pub(crate) args: JsonMap,
    pub(crate) items: Vec<&'a Value>,
    pub(crate) multiple: &'a str,
}

impl<'a> Clause<'a> {
    pub(crate) fn parse(given: &'a Value, signatures: Signatures) -> Result<Self, SyntaxError> {
        let op = given["op"].as_str().ok_or(SyntaxError::NoOperator)?.trim();
        let name = op.strip_prefix('!').unwrap_or(op).trim_start();
        let (_, parameters, required) =
            signatures.iter().find(|(names, ..)| names.contains(&name)).ok_or_else(|| {
                let known: Vec<_> =
                    signatures.iter().flat_map(|(names, ..)| names.iter().copied()).collect();
                SyntaxError::UnknownOperator { known: known.join(", ") }
            })?;
        let args: JsonMap = match &given["args"] {
            Value::Object(args) => args.clone(),
            // The operands of a comparison are often written without a list around them.
            Value::Array(args)
                if parameters[0] == "values" && !args.first().is_some_and(Value::is_array) =>
            {
                JsonMap::from_iter([("values".to_owned(), given["args"].clone())])
            }
            Value::Array(args) => {
                parameters.iter().map(|name| (*name).to_owned()).zip(args.iter().cloned()).collect()
            }
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                return Err(SyntaxError::NoArguments);
            }
        };
        if let Some(missing) =
            parameters[..*required].iter().find(|name| !args.contains_key(**name))
        {
            return Err(SyntaxError::MissingArgument { missing });
        }
        if let Some(unknown) = args.keys().find(|name| !parameters.contains(&name.as_str())) {
            return Err(SyntaxError::UnknownArgument {
                unknown: unknown.to_string(),
                known: parameters.join(", "),
            });
        }
        let items = match &given["loop"] {
            Value::Null => Vec::new(),
            Value::Array(items) => items.iter().collect(),
            item @ Value::Object(_) => vec![item],
            Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                return Err(SyntaxError::Loop);
            }
        };
        let multiple = given["multiple"].as_str().unwrap_or("any");
        if !["any", "all", "first", "last"].contains(&multiple) {
            return Err(SyntaxError::Multiple);
        }
        Ok(Self { name, is_negated: op.starts_with('!'), args, items, multiple })
    }

    /// The `item` of each run: one run without an item if there is no loop.
    pub(crate) fn runs(&self) -> Vec<Option<&'a Value>> {
        if self.items.is_empty() {
            vec![None]
        } else {
            self.items.iter().copied().map(Some).collect()
        }
    }

    /// The arguments of one run, filled in.
    pub(crate) fn arguments(&self, scope: &Value, item: Option<&Value>) -> Value {
        let mut scope = scope.clone();
        if let Some(item) = item {
            scope["item"] = interpolate(&scope, item);
        }
        let argument = |(name, value): (&String, &Value)| {
            let filled = match value.as_str() {
                // Braces in a pattern are quantifiers.
                Some(_) if name == "regex" && item.is_none() => value.clone(),
                Some(template) if ["is-empty", "is-none"].contains(&self.name) => {
                    fill(&scope, template).unwrap_or_default()
                }
                Some(_) | None => interpolate(&scope, value),
            };
            (name.clone(), filled)
        };
        Value::Object(self.args.iter().map(argument).collect())
    }
}
