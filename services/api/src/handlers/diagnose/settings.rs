//! Findings about node settings that would fail the next verb or surprise an operator. Does no I/O.

use std::collections::BTreeMap;

use bessemer_proto::v1::{Node, NodeStatus};

use super::finding::{Finding, Severity, examples, label};

/// The most distinct problems listed. `node validate` reports those of any node.
const PROBLEMS_MAX: usize = 20;

pub(super) fn findings(nodes: &[Node], erases_all: bool) -> Vec<Finding> {
    let finding = |severity, about, message, advice: &str| Finding {
        severity,
        about,
        message,
        advice: advice.to_owned(),
    };
    let mut findings = Vec::new();
    for (conflict, labels) in grouped(nodes, |status| std::slice::from_ref(&status.lookup_conflict))
    {
        let message = format!("an agent was refused for {}: {conflict}", examples(&labels));
        findings.push(finding(Severity::Problem, "identity", message, ""));
    }
    let mut problems = grouped(nodes, |status| &status.problems);
    let mut warnings = grouped(nodes, |status| &status.warnings);
    // A duplicate has one text as its warning and as its problem.
    warnings.retain(|text, labels| problems.get(text) != Some(labels));
    // A node that has failed of a problem is listed with that cause.
    for node in nodes {
        let Some(status) = node.status.as_ref().filter(|it| it.failed) else { continue };
        for problem in status.problems.iter().filter(|it| status.last_error.contains(*it)) {
            problems.entry(problem).and_modify(|labels| labels.retain(|it| *it != label(node)));
        }
    }
    problems.retain(|_, labels| !labels.is_empty());
    for (warning, labels) in warnings.iter().take(PROBLEMS_MAX) {
        let message = format!("{}: {warning}", examples(labels));
        findings.push(finding(Severity::Warning, "nodes", message, ""));
    }
    for (problem, labels) in problems.iter().take(PROBLEMS_MAX) {
        findings.push(finding(
            Severity::Warning,
            "settings",
            format!("{}: {problem}", examples(labels)),
            "",
        ));
    }
    if problems.len() > PROBLEMS_MAX {
        let message = format!("{} more problems", problems.len() - PROBLEMS_MAX);
        findings.push(finding(
            Severity::Warning,
            "settings",
            message,
            "`bessemer node validate` shows those of a node",
        ));
    }
    let unsealed = labels(nodes, |node| {
        node.status.as_ref().is_some_and(|status| status.has_unsealed_secrets)
    });
    if !unsealed.is_empty() {
        let message = format!(
            "the secrets of {} are stored unsealed: {}",
            count(&unsealed),
            examples(&unsealed)
        );
        let advice = "set `secret_keys_file` for the API services and conductors, run `bessemer secrets rotate`, and change the passwords";
        findings.push(finding(Severity::Warning, "secrets", message, advice));
    }
    let kept = labels(nodes, |node| {
        node.spec.as_ref().is_some_and(|spec| {
            spec.erase_devices != Some(true)
                && !spec.properties.iter().any(|it| it.fields.contains_key("erase_minimum_level"))
        })
    });
    if erases_all {
        findings.push(finding(Severity::Ok, "cleaning", "cleaning erases all data".to_owned(), ""));
    } else if !kept.is_empty() {
        let message = format!(
            "unless their tenant changes, cleaning erases only metadata on the disks of {}",
            count(&kept)
        );
        findings.push(finding(
            Severity::Ok,
            "cleaning",
            message,
            "`bessemer node set --erase-devices true` erases all of it",
        ));
    }
    findings
}

/// The nodes that have each of the texts.
fn grouped(nodes: &[Node], texts: fn(&NodeStatus) -> &[String]) -> BTreeMap<&str, Vec<&str>> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for node in nodes {
        for text in node.status.iter().flat_map(texts).filter(|text| !text.is_empty()) {
            groups.entry(text.as_str()).or_default().push(label(node));
        }
    }
    groups
}

fn labels(nodes: &[Node], is_meant: fn(&Node) -> bool) -> Vec<&str> {
    nodes.iter().filter(|node| is_meant(node)).map(label).collect()
}

fn count(labels: &[&str]) -> String {
    if labels.len() == 1 { "1 node".to_owned() } else { format!("{} nodes", labels.len()) }
}
