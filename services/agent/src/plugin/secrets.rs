//! Finds the secret arguments of a step, so that they are masked in whatever its plug-in prints.

use bessemer_wire::mask::is_secret;
use serde_json::Value;

/// The gaps of a shorter secret would make the output unreadable, and reveal the secret.
const SECRET_BYTES_MIN: usize = 4;

/// Each line of each secret in the plug-in's input, also as JSON escapes it. The longest come
/// first, because one may contain another.
pub(super) fn of_input(input: &str) -> Vec<String> {
    let secrets = below(&serde_json::from_str(input).unwrap_or_default(), false);
    let lines = secrets.iter().flat_map(|it| it.lines()).map(str::trim);
    let escaped = |line: &str| Value::from(line).to_string().trim_matches('"').to_owned();
    let lines = lines.filter(|it| it.len() >= SECRET_BYTES_MIN);
    let mut forms: Vec<_> = lines.flat_map(|it| [it.to_owned(), escaped(it)]).collect();
    forms.sort_by_key(|it| std::cmp::Reverse(it.len()));
    forms
}

fn below(value: &Value, is_hidden: bool) -> Vec<String> {
    match value {
        Value::Object(fields) => fields
            .iter()
            .flat_map(|(key, value)| below(value, is_hidden || is_secret(key)))
            .collect(),
        Value::Array(items) => items.iter().flat_map(|it| below(it, is_hidden)).collect(),
        Value::String(text) if is_hidden => vec![text.clone()],
        Value::Number(number) if is_hidden => vec![number.to_string()],
        Value::String(_) | Value::Number(_) | Value::Bool(_) | Value::Null => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use bessemer_process::masked;

    use super::*;

    #[test]
    fn secret_is_masked_as_given_and_as_json() {
        let input = r#"{"args": {"user": "admin", "nested": {"password": "a\"bcd"}}}"#;
        let secrets = of_input(input);
        assert_eq!(masked(b"admin a\"bcd", &secrets), "admin ******");
        assert!(!masked(input.as_bytes(), &secrets).contains("bcd"));
    }
}
