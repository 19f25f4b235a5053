//! The nodes that need an operator, and the failed ones grouped by cause.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use bessemer_domain::node::{Node, ProvisionState};
use bessemer_domain::{Reason, State, plan};
use bessemer_wire::redact;
use maud::{Html, html};

use crate::dashboard::layout::{Section, natural_key, with_code};
use crate::dashboard::node::retry;
use crate::handlers::api::now;
use crate::handlers::diagnose::causes::{headline, pattern};

const CAUSES_MAX: usize = 20;
const NAMES_MAX: usize = 6;

/// The stable reason of a node's error, if it has one, and the cause.
fn failure<'a>(state: &'a State, node: &Node) -> (&'a str, String) {
    let error = node.last_error.as_deref().or_else(|| node.fault.map(|it| it.into_str()));
    let error = redact::text(error.unwrap_or_else(|| node.provision.state.into_str()));
    (state.failure_reason(node.id).unwrap_or_default(), headline(&error))
}

/// The reasons for which the node needs an operator; empty if there is none. See also [`is_late`].
pub(super) fn reasons(state: &State, node: &Node) -> String {
    use ProvisionState::{CleanHold, DeployHold, ServiceHold};
    let failed = node.has_failed().then(|| match failure(state, node) {
        ("", cause) => cause,
        (reason, cause) => format!("{cause} ({reason})"),
    });
    let others = [
        (state.is_held(node.id), "held since a restore"),
        (state.duplicate(node.id).is_some(), "another node has its machine"),
        (state.owner(node).is_none(), "no conductor is online for it"),
        ([CleanHold, DeployHold, ServiceHold].contains(&node.provision.state), "waits for unhold"),
    ];
    let mut reasons: Vec<_> = failed.into_iter().collect();
    let mut alerts = Vec::from_iter(&node.machine.alerts);
    alerts.sort_by_key(|(_, alert)| Reverse(alert.severity));
    for (source, alert) in alerts {
        let message = headline(&redact::text(&alert.message));
        reasons.push(format!("{} alert from {source}: {message}", alert.severity.into_str()));
    }
    reasons.extend(node.spec.retired.as_ref().map(|_| "retired".to_owned()));
    reasons.extend(node.maintenance.as_ref().map(|it| match it.reason.as_str() {
        "" => "in maintenance".to_owned(),
        reason => format!("in maintenance: {}", redact::text(reason)),
    }));
    reasons.extend(others.iter().filter(|it| it.0).map(|it| it.1.to_owned()));
    reasons.join(" · ")
}

/// Whether the node's step has used half of its time. `fleet.js` decides this as time passes.
pub(super) fn is_late(state: &State, node: &Node) -> bool {
    plan::queries::waiting_on(state, node).is_some_and(|wait| {
        wait.until.is_some_and(|until| now().since(wait.since) * 2 > until.since(wait.since))
    })
}

/// The failures among `nodes`, the most frequent cause first.
pub(super) fn causes<'a>(
    state: &State,
    nodes: impl Iterator<Item = &'a Node>,
    may_act: bool,
) -> Section {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for node in nodes.filter(|node| node.has_failed()) {
        let (reason, cause) = failure(state, node);
        groups.entry((reason, pattern(&cause, &node.label()))).or_default().push(node);
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|nodes| Reverse(nodes.len()));
    let hidden = groups.len().saturating_sub(CAUSES_MAX);
    let body = html! { @if !groups.is_empty() {
        section.panel #causes aria-label="Failures by cause" {
            h2 { "Failures by cause" }
            div.scroll tabindex="0" { table {
                thead { tr {
                    th.right { "Count" } th { "Cause" } th { "Nodes" }
                    @if may_act { th.right { "Action" } }
                } }
                tbody {
                    @for nodes in groups.into_iter().take(CAUSES_MAX) {
                        (row(state, nodes, may_act))
                    }
                }
            } }
            @if hidden > 0 { p.note { "The table below also has " (hidden) " rarer causes." } }
        }
    } };
    Section::new("causes", body)
}

fn row(state: &State, mut nodes: Vec<&Node>, may_act: bool) -> Html {
    nodes.sort_by_cached_key(|node| natural_key(&node.label()));
    let (reason, cause) = failure(state, nodes[0]);
    let (first, more) = nodes.split_at(nodes.len().min(NAMES_MAX));
    let links = |nodes: &[&Node]| {
        html! { @for node in nodes { a href={ "/nodes/" (node.id) } { (node.label()) } " " } }
    };
    html! { tr {
        td.right.failed { b { (nodes.len()) } }
        td.wrap.cause {
            (with_code(&with_short_digests(&cause)))
            @if let Some(known) = Reason::named(reason) {
                div.note { (reason) ": " (with_code(known.remedy())) }
            }
        }
        td.nodes {
            (links(first))
            @if !more.is_empty() {
                details data-key=(first[0].id) { summary { (more.len()) " more" } (links(more)) }
            }
        }
        @if may_act { td.right { (retry::buttons(state, &nodes)) } }
    } }
}

/// The table of nodes and each node's page have the whole digests.
fn with_short_digests(text: &str) -> String {
    let shorten = |piece: &str| {
        let rest = piece.trim_start_matches(|it: char| it.is_ascii_hexdigit());
        let is_digest = piece.len() - rest.len() >= 64;
        if is_digest { format!("{}…{rest}", &piece[..12]) } else { piece.to_owned() }
    };
    text.split_inclusive(' ').map(shorten).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_digests_are_shortened() {
        let text = format!("dead disk has sha256 {}, expected é", "ab".repeat(32));
        assert_eq!(with_short_digests(&text), "dead disk has sha256 abababababab…, expected é");
    }
}
