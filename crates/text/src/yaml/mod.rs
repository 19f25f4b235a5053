//! Reads untrusted YAML within limits, and writes YAML. No error quotes a value: it may be a secret.

mod node;

use serde::Serialize;
use serde_json::Value;
pub use serde_saphyr::MergeKeyPolicy;
use serde_saphyr::budget::BudgetBreach;
use serde_saphyr::granit_parser::ErrorKind;
use serde_saphyr::{Error, ExternalMessageSource, SerializeError, TagPolicy};

use self::node::Node;
pub use self::node::Unquoted;
use crate::without_value;

/// Most values in a text, with its aliases expanded.
const VALUES_MAX: usize = 2_000_000;

/// Most bytes of strings in a text, with its aliases expanded.
const STRING_BYTES_MAX: usize = 64 << 20;

/// Deepest nesting: what a node may hold, with the levels of a manifest around it.
const DEPTH_MAX: usize = 36;

/// A document that is not valid YAML, or is beyond a limit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct YamlError {
    /// The number of the document, from 1.
    pub document: usize,
    pub reason: String,
    /// Whether cloud-init's parser, which is older than the rule, accepts this place.
    is_valid_for_cloud_init: bool,
}

/// A text that is not one YAML map.
#[derive(Debug, thiserror::Error)]
pub(crate) enum MapError {
    #[error("it is not a map of keys")]
    NotAMap,
    #[error("it has more than one document; remove the line `---` between them")]
    Several,
    #[error(transparent)]
    Yaml(YamlError),
}

/// All documents. `read` gives the value of each number and boolean; `0755` and `yes` are text.
///
/// # Errors
/// The first document that is invalid or has a key twice.
pub fn documents(
    text: &str,
    merge_keys: MergeKeyPolicy,
    read: impl Fn(Unquoted<'_>) -> Value,
) -> Result<Vec<Value>, YamlError> {
    let document = |(node, number): (Result<Node, Error>, usize)| match node {
        Ok(node) => Ok(node.into_value(None, text, &read)),
        Err(error) => Err(YamlError {
            document: number,
            reason: explain(&error),
            is_valid_for_cloud_init: is_valid_for_cloud_init(&error),
        }),
    };
    let nodes = serde_saphyr::iter_from_str_with_options(text, options(merge_keys));
    nodes.zip(1..).map(document).collect()
}

/// Parses a cloud-config, which must be a map or empty. It is null too if only cloud-init reads it.
pub(crate) fn parse_map(text: &str) -> Result<Value, MapError> {
    let mut documents = match documents(text, MergeKeyPolicy::Merge, |unquoted| unquoted.value) {
        Ok(documents) => documents.into_iter(),
        Err(error) if error.is_valid_for_cloud_init => return Ok(Value::Null),
        Err(error) => return Err(MapError::Yaml(error)),
    };
    match (documents.next().unwrap_or_default(), documents.next()) {
        (map @ (Value::Object(_) | Value::Null), None) => Ok(map),
        (_, None) => Err(MapError::NotAMap),
        (_, Some(_)) => Err(MapError::Several),
    }
}

/// One document, whose long lines are not folded, so that `grep` finds a whole value.
///
/// # Errors
/// If the value's own serialization fails.
pub fn to_string(value: &impl Serialize) -> Result<String, SerializeError> {
    let options = serde_saphyr::ser_options! { folded_wrap_chars: usize::MAX };
    serde_saphyr::to_string_with_options(value, options)
}

fn options(merge_keys: MergeKeyPolicy) -> serde_saphyr::Options {
    // A value has at most two events, and a document has two more.
    let events_max = 4 * VALUES_MAX;
    serde_saphyr::serde_yaml! {
        merge_keys: merge_keys,
        tag_policy: TagPolicy::RejectUnsupported,
        with_snippet: false,
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: events_max },
        budget: serde_saphyr::budget! {
            max_nodes: VALUES_MAX,
            max_total_scalar_bytes: STRING_BYTES_MAX,
            max_depth: DEPTH_MAX,
            max_events: events_max,
            max_documents: VALUES_MAX,
            max_aliases: VALUES_MAX,
            max_anchors: VALUES_MAX,
            max_merge_keys: VALUES_MAX,
            max_recorded_anchor_events: VALUES_MAX,
            // Many hosts that share one anchor are usual.
            enforce_alias_anchor_ratio: false,
        },
    }
}

/// YAML 1.2 forbids `[wget, -O, -]` and `"text"#comment`. PyYAML reads both, and has more tags.
fn is_valid_for_cloud_init(error: &Error) -> bool {
    if let Error::UnsupportedTag { tag, .. } = error.original_error() {
        return ["!!python/unicode", "!!set", "!!omap", "!!pairs"].contains(&tag.as_str());
    }
    matches!(
        syntax_kind(error),
        Some(ErrorKind::PlainScalarStartsWithDashFlowIndicator | ErrorKind::CommentNotSeparated)
    )
}

fn syntax_kind(error: &Error) -> Option<&ErrorKind> {
    let Error::ExternalMessage { source, .. } = error.original_error() else { return None };
    let ExternalMessageSource::Parser(error) = &**source else { return None };
    Some(error.kind())
}

fn explain(error: &Error) -> String {
    // The parser looks ahead, so it can reach its own limit on brackets first.
    let is_too_deep = matches!(error.budget_breach(), Some(BudgetBreach::Depth { .. }))
        || matches!(syntax_kind(error), Some(ErrorKind::RecursionLimitExceeded));
    let cause = match error.original_error() {
        _ if is_too_deep => format!("it is nested deeper than {DEPTH_MAX} levels"),
        Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. } => {
            let mib = STRING_BYTES_MAX >> 20;
            format!(
                "with its aliases expanded, it has more than {VALUES_MAX} values or {mib} MiB of text"
            )
        }
        Error::UnsupportedTag { .. } | Error::RoboticsTagDisabled { .. } => {
            "a value that begins with `!` needs quotes".to_owned()
        }
        Error::RecursiveReferencesRequireWeakTypes { .. } => {
            "an alias is inside the value that it names".to_owned()
        }
        Error::UnknownAnchor { .. } => {
            "an alias has no anchor, or a value that begins with `*` lacks quotes".to_owned()
        }
        _ => return without_value(error),
    };
    match error.location() {
        Some(place) => format!("{cause} at line {}, column {}", place.line(), place.column()),
        None => cause,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn as_written(text: &str) -> Result<Vec<Value>, YamlError> {
        documents(text, MergeKeyPolicy::Merge, |unquoted| unquoted.written.into())
    }

    #[test]
    fn spelling_survives_aliases_merge_keys_and_wide_characters() {
        let text = "é😀: &v 22.10\nb: &b {os: *v, c: [0x1F, True]}\nn: {<<: *b, c: .inf}\n---\n1e5";
        let first = json!({
            "é😀": "22.10",
            "b": {"os": "22.10", "c": ["0x1F", "True"]},
            "n": {"os": "22.10", "c": ".inf"},
        });
        assert_eq!(as_written(text).unwrap(), [first, json!("1e5")]);
    }

    #[test]
    fn texts_that_would_exhaust_memory_or_the_stack_are_refused() {
        assert_refused(&repeated(&"x".repeat(1 << 20), 100), "aliases expanded");
        assert_refused("a: &a [*a]", "inside the value");
        assert_refused(&"[".repeat(100_000), "nested deeper");
        assert_refused(&r#"["]","#.repeat(100_000), "nested deeper");
        assert_refused(&format!("{}1", "- ".repeat(50)), "nested deeper");
    }

    #[test]
    fn texts_with_millions_of_values_are_refused() {
        let list = format!("[{}]", vec!["~"; 2000].join(","));
        assert_refused(&repeated(&list, 2000), "aliases expanded");
        assert_refused(&format!("[{}]", "1,".repeat(VALUES_MAX)), "2000000 values");
    }

    fn repeated(anchor: &str, count: usize) -> String {
        format!("a: &a {anchor}\nb: [{}]", vec!["*a"; count].join(","))
    }

    #[track_caller]
    fn assert_refused(text: &str, reason: &str) {
        let error = as_written(text).unwrap_err();
        assert!(error.reason.contains(reason), "{error}");
    }

    #[test]
    fn many_documents_and_many_uses_of_one_anchor_are_read() {
        assert_eq!(as_written(&"---\na: 1\n".repeat(2000)).unwrap().len(), 2000);
        let hosts = format!("- &base {{a: b}}\n{}", "- {<<: *base}\n".repeat(11_000));
        assert_eq!(as_written(&hosts).unwrap()[0][11_000], json!({"a": "b"}));
    }

    #[test]
    fn error_names_the_place_and_no_password() {
        for (password, cause) in [("!hunter2", "`!` needs quotes"), ("*hunter2", "lacks quotes")] {
            let error = as_written(&format!("a: 1\n---\npassword: {password}\n")).unwrap_err();
            assert_eq!(error.document, 2);
            assert!(error.reason.contains(cause) && error.reason.contains("line 3"), "{error}");
            assert!(!error.reason.contains("hunter2"), "{error}");
        }
    }

    #[test]
    fn written_text_reads_back_as_text() {
        let long = "word ".repeat(40) + "end";
        let value = json!(["22.10", "yes", "null", "", "a: b", " x\n\ny ", "0x1F", long]);
        let text = to_string(&value).unwrap();
        assert!(text.contains(&long), "{text}");
        assert_eq!(documents(&text, MergeKeyPolicy::Merge, |it| it.value).unwrap(), [value]);
    }
}
