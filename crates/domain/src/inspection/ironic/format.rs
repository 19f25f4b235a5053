//! Python's `str.format`, as far as rules use it: `{node.driver}`, `{inventory[cpu][count]}`, `{{`
//! and `}}`.

use serde_json::Value;

/// A value as Python's `str` writes it.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::Null => "None".to_owned(),
        Value::Bool(true) => "True".to_owned(),
        Value::Bool(false) => "False".to_owned(),
        Value::String(text) => text.clone(),
        Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    }
}

fn lookup<'a>(scope: &'a Value, field: &str) -> Option<&'a Value> {
    let (mut value, mut rest) = (scope, field);
    while !rest.is_empty() {
        let (key, after) = match rest.strip_prefix('[') {
            Some(inner) => inner.split_once(']')?,
            None => {
                let name = rest.strip_prefix('.').unwrap_or(rest);
                name.split_at(name.find(['.', '[']).unwrap_or(name.len()))
            }
        };
        value = value.get(key).or_else(|| value.get(key.parse::<usize>().ok()?))?;
        rest = after;
    }
    (!field.is_empty()).then_some(value)
}

/// The template with its fields filled in; `None` if one of them is missing. A template that is one
/// field keeps its type.
pub(super) fn fill(scope: &Value, template: &str) -> Option<Value> {
    let only = template.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    if let Some(field) = only.filter(|field| !field.contains(['{', '}'])) {
        return lookup(scope, field).cloned();
    }
    let (mut filled, mut rest) = (String::new(), template);
    while let Some(at) = rest.find(['{', '}']) {
        filled.push_str(&rest[..at]);
        rest = &rest[at..];
        if rest.starts_with("{{") || rest.starts_with("}}") {
            filled.push_str(&rest[..1]);
            rest = &rest[2..];
        } else {
            let (field, after) = rest.strip_prefix('{')?.split_once('}')?;
            filled.push_str(&text(lookup(scope, field)?));
            rest = after;
        }
    }
    Some((filled + rest).into())
}

/// Fills in every string of a value. One with a missing field stays as it is written, as in Ironic.
pub(super) fn interpolate(scope: &Value, value: &Value) -> Value {
    match value {
        Value::String(template) => fill(scope, template).unwrap_or_else(|| value.clone()),
        Value::Array(items) => items.iter().map(|item| interpolate(scope, item)).collect(),
        Value::Object(object) => {
            let entry = |(key, value): (&String, &Value)| {
                (
                    fill(scope, key).map_or_else(|| key.clone(), |key| text(&key)),
                    interpolate(scope, value),
                )
            };
            Value::Object(object.iter().map(entry).collect())
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => value.clone(),
    }
}
