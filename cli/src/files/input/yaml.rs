//! Parses YAML and JSON. A number without quotes stays text unless JSON keeps it as it was written.

use bessemer_text::yaml::{self, MergeKeyPolicy, Unquoted, YamlError};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

use super::{holds_text, typed, without_value};

/// A text that is not one document of the expected shape.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DocumentError {
    #[error("it has {count} documents, not one")]
    Several { count: usize },
    #[error("{path}: {reason}")]
    Field { path: String, reason: String },
    #[error("{0}")]
    Syntax(String),
}

/// One document.
pub(crate) fn parse<T: DeserializeOwned>(text: &str) -> Result<T, DocumentError> {
    let mut documents = documents(text).map_err(|error| DocumentError::Syntax(error.reason))?;
    documents.retain(|document| !document.is_null());
    if documents.len() > 1 {
        return Err(DocumentError::Several { count: documents.len() });
    }
    serde_path_to_error::deserialize(documents.pop().unwrap_or_default()).map_err(|error| {
        let reason = without_value(error.inner());
        if error.path().iter().len() == 0 {
            DocumentError::Syntax(reason)
        } else {
            DocumentError::Field { path: error.path().to_string(), reason }
        }
    })
}

/// All documents.
pub(crate) fn documents(text: &str) -> Result<Vec<Value>, YamlError> {
    // JSON quotes every string, so its types are unambiguous.
    let is_json = serde_json::from_str::<IgnoredAny>(text).is_ok();
    yaml::documents(text, MergeKeyPolicy::Merge, |Unquoted { key, written, value }| match value {
        Value::Bool(_) | Value::Number(_) if is_json => value,
        _ if key.is_some_and(holds_text) => written.into(),
        Value::Bool(_) => value,
        _ => typed(written),
    })
}

/// All documents as the first release parsed them: with the parser's own types, and without merge
/// keys. An invalid text has none.
pub(crate) fn legacy_documents(text: &str) -> Vec<Value> {
    let read = |Unquoted { written, value, .. }: Unquoted<'_>| match value {
        // A number that overflows, such as the commit `1234e567`, was text. `.inf` was null.
        Value::Null if written.contains(|it: char| it.is_ascii_digit()) => written.into(),
        value => value,
    };
    yaml::documents(text, MergeKeyPolicy::AsOrdinary, read).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_work_within_the_limits() {
        let value: Value = parse("a: &a [1, x]\nb: *a").unwrap();
        assert_eq!(value["b"], serde_json::json!([1, "x"]));
    }

    #[test]
    fn brackets_in_scripts_are_text() {
        let script = "  printf \"\\033[1mready\\033[0m\"\n".repeat(2000);
        assert_eq!(documents(&format!("script: |\n{script}")).unwrap().len(), 1);
    }

    #[test]
    fn values_keep_their_spelling_and_merge_keys_apply() {
        let text = "base: &b {os: 22.10, cpus: 8}\nnode: {<<: *b, cpus: 4, ipmi_password: 1234, tag: 0x1F, 7: 1.5}";
        let value: Value = parse(text).unwrap();
        assert_eq!(
            value["node"],
            serde_json::json!({"os": "22.10", "cpus": 4, "ipmi_password": "1234", "tag": "0x1F", "7": 1.5})
        );
    }

    #[test]
    fn legacy_reading_has_the_types_of_the_first_release() {
        let documents = legacy_documents("a: [22.10, 0x1F, 007, 1234e567, .inf]\n<<: {b: yes}");
        let expected =
            serde_json::json!({"a": [22.1, 31, "007", "1234e567", null], "<<": {"b": "yes"}});
        assert_eq!(documents, [expected]);
    }

    #[test]
    fn rejects_duplicate_key() {
        for text in ["a: 1\nb: 2\na: 3", r#"{"a": 1, "a": 2}"#] {
            assert!(parse::<Value>(text).unwrap_err().to_string().contains("duplicate"), "{text}");
        }
    }

    #[test]
    fn long_numbers_and_words_under_text_keys_stay_as_written() {
        let value: Value =
            parse("wwn: 0x6b083fe0d89b5e002a1b3c4d5e6f7081\npassword: True").unwrap();
        assert_eq!(
            value,
            serde_json::json!({"wwn": "0x6b083fe0d89b5e002a1b3c4d5e6f7081", "password": "True"})
        );
    }

    #[test]
    fn json_is_read_as_json() {
        assert_eq!(
            parse::<Value>(r#"{"weight": 1.0, "key": 5}"#).unwrap(),
            serde_json::json!({"weight": 1.0, "key": 5})
        );
        assert_eq!(
            parse::<Vec<String>>(r#"["\ud83d\ude00\u00e9\\ud83d\\ude00"]"#).unwrap(),
            ["😀é\\ud83d\\ude00"]
        );
    }
}
