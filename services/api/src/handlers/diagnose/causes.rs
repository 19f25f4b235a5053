//! Groups the nodes that have failed or are retrying by the cause of their errors.

use std::collections::BTreeMap;

use bessemer_proto::v1::{Node, NodeStatus};
use bessemer_runtime::text::legacy::{cause_in, without_contexts};

use super::finding::{examples, label};

const CAUSE_CHARS_MAX: usize = 400;

/// A finding's message and advice for each cause, the most frequent first.
pub(super) fn by_cause(nodes: &[Node]) -> Vec<(String, String)> {
    let mut groups = BTreeMap::<_, (&str, Vec<&str>)>::new();
    for node in nodes {
        let Some((what, error)) = node.status.as_ref().and_then(problem) else { continue };
        let cause = cause_in(error);
        let group =
            groups.entry((what, pattern(cause, label(node)))).or_insert((cause, Vec::new()));
        group.1.push(label(node));
    }
    let mut groups: Vec<_> = groups.into_iter().collect();
    groups.sort_by_key(|(_, (_, labels))| std::cmp::Reverse(labels.len()));
    let describe = |((what, _), (cause, labels)): ((String, String), (&str, Vec<&str>))| {
        let first = labels[0];
        let mut message = format!("{} {what}: {}", labels.len(), examples(&labels));
        if !cause.is_empty() {
            message += &format!(" ({first}: {})", shortened(cause));
        }
        let advice =
            format!("`bessemer node show {first}` and `bessemer node logs {first}` show more");
        (message, advice)
    };
    groups.into_iter().map(describe).collect()
}

/// The kind of the node's problem, and its error.
fn problem(status: &NodeStatus) -> Option<(String, &str)> {
    if status.failed {
        let what = match (status.failure_reason.as_str(), status.fault.as_str()) {
            ("", "") => format!("in `{}` with an error", status.provision_state),
            ("", fault) => format!("with fault `{fault}`"),
            (reason, _) => format!("failed with {reason}"),
        };
        return Some((what, &status.last_error));
    }
    let retried = &status.waiting_on.as_ref()?.retried_error;
    (!retried.is_empty()).then(|| ("retrying".to_owned(), retried.as_str()))
}

/// An error from its cause on.
pub(crate) fn headline(error: &str) -> String {
    shortened(without_contexts(cause_in(error)))
}

/// A cause without what differs between nodes: addresses, ids, sizes and times. An HTTP status
/// stays, and so does an image's URL.
pub(crate) fn pattern(cause: &str, label: &str) -> String {
    let is_common = |word: &&str| {
        let is_source = word.starts_with('`') && word.contains("://");
        let word = word.trim_matches(|it: char| !it.is_alphanumeric());
        let is_status = word.parse().is_ok_and(|status: u16| (400..600).contains(&status));
        word != label && (is_status || is_source || !word.contains(|it: char| it.is_ascii_digit()))
    };
    cause.split_whitespace().filter(is_common).collect::<Vec<_>>().join(" ")
}

/// Errors end with their innermost cause, so the middle is left out.
pub(super) fn shortened(cause: &str) -> String {
    if cause.len() <= CAUSE_CHARS_MAX {
        return cause.to_owned();
    }
    let head = &cause[..cause.floor_char_boundary(CAUSE_CHARS_MAX / 4)];
    let tail = &cause[cause.ceil_char_boundary(cause.len() - CAUSE_CHARS_MAX * 3 / 4)..];
    let head = head.rsplit_once(' ').map_or(head, |it| it.0);
    format!("{head} … {}", tail.split_once(' ').map_or(tail, |it| it.1))
}

#[cfg(test)]
mod tests {
    use bessemer_proto::v1::{Metadata, WaitingOn};

    use super::*;

    fn node(name: &str, status: NodeStatus) -> Node {
        let metadata = Some(Metadata { name: name.into(), ..Metadata::default() });
        Node { metadata, status: Some(status), ..Node::default() }
    }

    fn failed(name: &str, state: &str, error: &str) -> Node {
        let status = NodeStatus {
            failed: true,
            provision_state: state.into(),
            failure_reason: "HARDWARE".into(),
            last_error: error.into(),
            ..NodeStatus::default()
        };
        node(name, status)
    }

    #[test]
    fn headline_is_the_innermost_cause() {
        for (error, expected) in [
            (
                "verify failed: gave up; last: GET /a: tcp connect error: Connection refused (os error 111)",
                "Connection refused (os error 111)",
            ),
            (
                "BMC http://a: POST /b: 400 Bad Request: It failed; get a license",
                "400 Bad Request: It failed; get a license",
            ),
            ("no agent; likely cause: no DHCP. Seen: powered on", "no DHCP"),
            ("no disk of: sda; then: gave up; last: busy", "no disk of: sda"),
        ] {
            assert_eq!(headline(error), expected);
        }
    }

    #[test]
    fn nodes_with_one_cause_are_one_group_in_any_state() {
        let retried_error = "no agent; likely cause: no DHCP. Seen: powered on".to_owned();
        let waiting_on = Some(WaitingOn { retried_error, ..WaitingOn::default() });
        let nodes = [
            failed("a", "enroll", "BMC 10.0.0.1: 503"),
            failed("b", "enroll", "BMC 10.0.0.2: 401"),
            failed("c", "deploy failed", "BMC 10.0.0.3: 401"),
            node("d", NodeStatus { waiting_on, ..NodeStatus::default() }),
            node("e", NodeStatus::default()),
        ];
        assert_eq!(
            by_cause(&nodes).into_iter().map(|it| it.0).collect::<Vec<_>>(),
            [
                "2 failed with HARDWARE: b, c (b: BMC 10.0.0.2: 401)",
                "1 failed with HARDWARE: a (a: BMC 10.0.0.1: 503)",
                "1 retrying: d (d: no DHCP)",
            ]
        );
    }
}
