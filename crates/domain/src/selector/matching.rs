//! Evaluates a requirement on a node's values.

use std::borrow::Cow;

use serde_json::Value;

use super::{Field, NodeKey, Requirement};
use crate::model::json::JsonMap;

impl Requirement {
    /// Whether it holds for a node with this `extra` and these fields.
    pub fn holds<'a>(
        &self,
        extra: &'a JsonMap,
        field: impl FnOnce(Field) -> Vec<Cow<'a, str>>,
    ) -> bool {
        let actual = values_of(&self.key, extra, field);
        let holds = match (&self.key, &self.values[..]) {
            (NodeKey::Extra(path), []) => find(extra, path).is_some(),
            (NodeKey::Field(_), []) => !actual.is_empty(),
            (_, wanted) => actual.iter().any(|it| wanted.iter().any(|wanted| wanted == it)),
        };
        holds != self.is_negated
    }
}

pub(crate) fn values_of<'a>(
    key: &NodeKey,
    extra: &'a JsonMap,
    field: impl FnOnce(Field) -> Vec<Cow<'a, str>>,
) -> Vec<Cow<'a, str>> {
    let mut values = match key {
        NodeKey::Field(name) => field(*name),
        NodeKey::Extra(path) => match find(extra, path) {
            Some(Value::Array(items)) => items.iter().filter_map(scalar).collect(),
            value => value.and_then(scalar).into_iter().collect(),
        },
    };
    values.retain(|it| !it.is_empty());
    values
}

fn find<'a>(map: &'a JsonMap, path: &str) -> Option<&'a Value> {
    follow(&|key| map.get(key), path)
}

/// A key may itself contain dots, as Kubernetes labels do. The longest key takes precedence.
fn follow<'a>(get: &dyn Fn(&str) -> Option<&'a Value>, path: &str) -> Option<&'a Value> {
    get(path).filter(|it| !it.is_null()).or_else(|| {
        path.rmatch_indices('.').find_map(|(at, _)| {
            let inner = get(&path[..at])?;
            follow(&|key| inner.get(key), &path[at + 1..])
        })
    })
}

fn scalar(value: &Value) -> Option<Cow<'_, str>> {
    match value {
        Value::String(text) => Some(text.into()),
        // Some clients send every number as a float.
        Value::Number(number) => Some(number.to_string().trim_end_matches(".0").to_owned().into()),
        Value::Bool(flag) => Some(flag.to_string().into()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    }
}
