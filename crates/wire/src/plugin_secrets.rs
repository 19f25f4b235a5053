//! Finds the secret arguments of a step, so that they are masked in whatever its plug-in prints.

use bessemer_domain::model::secret::is_secret_in;
use serde_json::Value;

/// The gaps of a shorter secret would make the output unreadable, and reveal the secret.
const SECRET_BYTES_MIN: usize = 4;

/// A shorter part of a secret may be an ordinary word.
const PART_BYTES_MIN: usize = 6;

/// Each line of each secret in the plug-in's input, also as JSON escapes it, and the parts that no
/// quoting changes. The longest come first, because one may contain another.
#[must_use]
pub fn of_input(input: &str) -> Vec<String> {
    let secrets = below(&serde_json::from_str(input).unwrap_or_default(), false);
    let lines = secrets.iter().flat_map(|it| it.lines()).map(str::trim);
    let escaped = |line: &str| Value::from(line).to_string().trim_matches('"').to_owned();
    let lines = lines.filter(|it| it.len() >= SECRET_BYTES_MIN);
    let is_quoted = |it: char| !it.is_ascii_alphanumeric() && !"-._".contains(it);
    let parts =
        lines.clone().flat_map(|it| it.split(is_quoted)).filter(|it| it.len() >= PART_BYTES_MIN);
    let whole = lines.flat_map(|it| [it.to_owned(), escaped(it)]);
    let mut forms: Vec<_> = whole.chain(parts.map(str::to_owned)).collect();
    forms.sort_by_key(|it| std::cmp::Reverse(it.len()));
    forms
}

fn below(value: &Value, is_hidden: bool) -> Vec<String> {
    match value {
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(key, value)| below(value, is_hidden || is_secret_in(fields, key)))
            .collect(),
        Value::Array(items) => items.iter().flat_map(|it| below(it, is_hidden)).collect(),
        Value::String(text) if is_hidden => vec![text.clone()],
        Value::Number(number) if is_hidden => vec![number.to_string()],
        Value::String(_) | Value::Number(_) | Value::Bool(_) | Value::Null => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secret_is_found_as_given_as_json_and_in_parts() {
        let input = r#"{"args": {"user": "admin", "nested": {"password": "a\"bc-Hunter"}}}"#;
        assert_eq!(of_input(input), [r#"a\"bc-Hunter"#, r#"a"bc-Hunter"#, "bc-Hunter"]);
    }
}
