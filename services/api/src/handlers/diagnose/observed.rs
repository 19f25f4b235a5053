//! Findings on what would work if the `observe_only` nodes were taken over. Pure.

use std::collections::{BTreeMap, HashMap};

use bessemer_proto::v1::{Node, NodeProbe, NodeStatus};
use bessemer_runtime::text::legacy::cause_in;
use bessemer_wire::redact;

use super::causes::{pattern, shortened};
use super::finding::{Finding, Subject, examples, label};

pub(super) fn findings(nodes: &[Node], probes: &[NodeProbe]) -> Vec<Finding> {
    let by_node: HashMap<_, _> = probes.iter().map(|it| (&it.node_id, it)).collect();
    let mut count = 0;
    let mut ready = 0;
    let mut pending = Vec::new();
    let mut groups = BTreeMap::<_, (String, Vec<&str>)>::new();
    for node in nodes {
        let Some(status) = node.status.as_ref().filter(|it| it.observe_only) else { continue };
        count += 1;
        let Some(probe) = node.metadata.as_ref().and_then(|it| by_node.get(&it.id)) else {
            pending.push(label(node));
            continue;
        };
        let found = obstacles(node, status, probe);
        ready += usize::from(found.is_empty());
        for (kind, cause) in found {
            let group = groups.entry((kind, pattern(cause, label(node))));
            group.or_insert_with(|| (redact::text(cause), Vec::new())).1.push(label(node));
        }
    }
    let mut subject = Subject("observed", Vec::new());
    for ((kind, _), (cause, labels)) in groups {
        let first = labels[0];
        subject.warn(
            format!(
                "{} {kind}: {} ({first}: {})",
                labels.len(),
                examples(&labels),
                shortened(&cause)
            ),
            format!("fix this before the takeover; `bessemer node show {first}` has its settings"),
        );
    }
    if !pending.is_empty() {
        subject.unknown(format!(
            "{} not probed yet: {}; if their conductors are online, repeat this in a minute",
            pending.len(),
            examples(&pending)
        ));
    }
    if count > 0 {
        subject
            .ok(format!("{count} observe_only; no obstacle to a deployment was found on {ready}"));
    }
    if probes.iter().any(|it| !it.operations.is_empty()) {
        subject.ok(format!("their BMCs advertise: {}", offers(probes)));
    }
    subject.1
}

/// The kind and the cause of each thing that would fail a deployment.
fn obstacles<'a>(
    node: &Node,
    status: &'a NodeStatus,
    probe: &'a NodeProbe,
) -> Vec<(String, &'a str)> {
    let management = node.spec.as_ref().and_then(|it| it.interfaces.get("management"));
    let needed: &[&str] = match status.boot_interface.as_str() {
        name if name.ends_with("virtual-media") => &["power", "ISO", "disk"],
        _ if management.is_some_and(|it| it == "noop") => &["power"],
        name if name.contains("http") => &["power", "HTTP boot", "disk"],
        _ => &["power", "PXE", "disk"],
    };
    let mut found = Vec::new();
    if !probe.error.is_empty() {
        found.push(("with a BMC that cannot be read".to_owned(), cause_in(&probe.error)));
    }
    let missing = probe.operations.iter().filter(|it| !it.offered && needed.contains(&&*it.name));
    found.extend(missing.map(|it| (format!("whose BMC lacks `{}`", it.name), it.detail.as_str())));
    found.extend(status.problems.iter().map(|it| ("would fail validation".into(), it.as_str())));
    found
}

/// For each operation, how many BMCs offer it, of those that can say.
fn offers(probes: &[NodeProbe]) -> String {
    let mut counts = BTreeMap::<_, (usize, usize)>::new();
    for (position, operation) in probes.iter().flat_map(|it| it.operations.iter().enumerate()) {
        let count = counts.entry((position, &operation.name)).or_default();
        count.0 += usize::from(operation.offered);
        count.1 += 1;
    }
    let each = counts.iter().map(|((_, name), (offered, all))| format!("{name} {offered}/{all}"));
    each.collect::<Vec<_>>().join(", ")
}
