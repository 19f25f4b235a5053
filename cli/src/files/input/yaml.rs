//! Parses YAML and JSON within limits. A text is measured, with its aliases expanded, before
//! anything is built from it.

use bessemer_text::yaml::check_limits;
use serde::de::{self, DeserializeOwned, DeserializeSeed};
use serde_json::Value;

use super::spelled::{Shape, Spelled};
use super::without_value;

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
    let mut documents = documents(text).map_err(|(_, reason)| DocumentError::Syntax(reason))?;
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

/// All documents. An error has the number of its document, from 1.
pub(crate) fn documents(text: &str) -> Result<Vec<Value>, (usize, String)> {
    let is_json = serde_json::from_str::<de::IgnoredAny>(text).is_ok();
    // JSON's escapes for characters beyond 16 bits are not YAML.
    let joined = is_json.then(|| with_joined_surrogates(text));
    let text = joined.as_deref().unwrap_or(text);
    check_limits(text)?;
    let passes =
        serde_norway::Deserializer::from_str(text).zip(serde_norway::Deserializer::from_str(text));
    let parse = |((first, second), number)| {
        let failed = |error: serde_norway::Error| (number, without_value(&error));
        let shape: Shape = de::Deserialize::deserialize(first).map_err(failed)?;
        // JSON quotes every string, so its types are unambiguous.
        if is_json {
            de::Deserialize::deserialize(second)
        } else {
            Spelled { shape: &shape, is_text: false }.deserialize(second)
        }
        .map_err(failed)
    };
    passes.zip(1..).map(parse).collect()
}

/// All documents as the first release parsed them: with the parser's own types, and without merge
/// keys. A document that it could not parse is null; a text beyond the limits has no documents.
pub(crate) fn legacy_documents(text: &str) -> Vec<Value> {
    if check_limits(text).is_err() {
        return Vec::new();
    }
    let documents = serde_norway::Deserializer::from_str(text);
    documents.map(|document| de::Deserialize::deserialize(document).unwrap_or_default()).collect()
}

/// Replaces each pair of escapes such as `\\ud83d\\ude00` by its character.
fn with_joined_surrogates(json: &str) -> String {
    let (mut joined, mut rest) = (String::new(), json);
    while let Some(at) = rest.find('\\') {
        joined.push_str(&rest[..at]);
        rest = &rest[at..];
        let pair = rest
            .get(..12)
            .and_then(|pair| serde_json::from_str::<char>(&format!("\"{pair}\"")).ok());
        match pair {
            Some(character) => joined.push(character),
            None => joined.push_str(&rest[..2]),
        }
        rest = &rest[if pair.is_some() { 12 } else { 2 }..];
    }
    joined + rest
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
    fn texts_that_would_exhaust_memory_or_time_are_refused() {
        let repeated =
            |anchor: String, count| format!("a: &a {anchor}\nb: [{}]", vec!["*a"; count].join(","));
        for (text, reason) in [
            (repeated("x".repeat(1 << 20), 100), "aliases expanded"),
            (repeated(format!("[{}]", vec!["~"; 2000].join(",")), 2000), "aliases expanded"),
            ("[".repeat(100_000), "nested deeper"),
            (r#"["]","#.repeat(100_000), "1000 brackets"),
            (format!("{}1", "- ".repeat(50)), "nested deeper"),
            (format!("[{}]", "1,".repeat(2_000_000)), "lines and values"),
        ] {
            let (_, message) = documents(&text).unwrap_err();
            assert!(message.contains(reason), "{message}");
        }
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
