//! Identifies the states that differ only in ids, times, marks and the names of projects.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::hash::{DefaultHasher, Hash, Hasher};

use bessemer_domain::plan::StepStatus;
use serde_json::json;

use super::Situation;
use super::cluster::NODE;
use super::oracle::{Kind, Projects, SITE};

/// The start and the length of project names, ids and marks.
const NAMES: [(&str, usize); 3] = [("@", 2), ("00000000-0000-", 36), ("300", 4)];

/// The stored fields with revisions, which only the history reads.
const OF_HISTORY: [&str; 3] = ["history", "earlier_system_until", "owner_changed_at"];

/// The parts that the tenants of old data have on the node now. Data can pile up from any number of
/// them, and the projects without a part are interchangeable.
fn roles(tenants: impl Iterator<Item = String>, now: Projects) -> BTreeSet<&'static str> {
    let role = |tenant: String| match tenant {
        _ if !tenant.contains('@') => "site",
        _ if now.lessee != SITE && tenant.contains(now.lessee) => "lessee",
        _ if now.owner != SITE && tenant.contains(now.owner) => "owner",
        _ => "other",
    };
    tenants.map(role).collect()
}

pub(super) fn fingerprint(situation: &Situation) -> u64 {
    let Situation { world, cluster, oracle, .. } = situation;
    let node = cluster.node();
    let state = &cluster.state;
    let mut facts = json!(state.record(NODE))["parts"].take();
    let mut record = facts["tenures"].take();

    let is_relevant = |name: &str| {
        let is_of_errors = ["plan", "error", "last_error"].contains(&name);
        !OF_HISTORY.contains(&name) && (*world == Kind::Error || !is_of_errors)
    };
    record.as_object_mut().into_iter().for_each(|it| it.retain(|name, _| is_relevant(name)));
    if let Some(labels) = record.get_mut("labels").and_then(|it| it.as_array_mut()) {
        labels.retain(|it| it[0].as_str().is_none_or(is_relevant));
        if let Some(data) = labels.iter_mut().find(|it| it[0] == "data") {
            let tenants =
                data[1].as_array().into_iter().flatten().map(|it| it["tenant"].to_string());
            data[1] = json!(roles(tenants, oracle.projects));
        }
    }
    // Only a cleaning reads this label, so it is enough to know whether there is one.
    if let Some(uncleaned) = record.get_mut("uncleaned") {
        *uncleaned = json!(true);
    }
    let ids = [node.deployment.as_deref(), state.system(node).map(|it| it.deployment)];
    let step = node.current_step().map(|it| (it.0.kind, it.1, it.2.status == StepStatus::Pending));
    let job = node.allocation.and_then(|it| state.allocation(it)).map(|it| &it.spec.owner);
    let power = node.power.state.filter(|_| *world == Kind::Medium);
    let is_restored = facts["storage"]["system"].get("restored");
    let remains = roles(oracle.remains.iter().map(|it| it.tenant.to_owned()), oracle.projects);
    let mut text = format!(
        "{:?} {} {step:?} {power:?} {} {:?}",
        (oracle.projects, oracle.leased_to, remains),
        node.provision.state,
        is_restored.is_some(),
        ids.map(|it| it.map(|it| it.id)),
    );
    let places =
        [situation.requested(), situation.intact(), situation.basis(), situation.shown(SITE)];
    let values = oracle.values.iter().map(|(mark, value)| {
        (
            value.kind,
            places.each_ref().map(|it| it.contains(mark)),
            (oracle.disks.contains(mark), oracle.written.contains(mark)),
            mark,
        )
    });
    for value in values.collect::<BTreeSet<_>>() {
        write!(text, "{value:?} {:?}", oracle.values[value.3]).expect("a string grows");
    }
    write!(text, "{job:?} {record} {}", facts["network"]).expect("a string grows");
    hash_without_names(&text)
}

/// Hashes each name as the position of its first occurrence.
fn hash_without_names(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    let mut seen = Vec::new();
    let mut rest = text.as_bytes();
    while let Some(first) = rest.first() {
        let name = NAMES
            .iter()
            .find(|it| it.0.as_bytes()[0] == *first && rest.starts_with(it.0.as_bytes()));
        let (token, tail) = rest.split_at(name.map_or(1, |it| it.1));
        if name.is_some() {
            seen.push(token);
            seen.iter().position(|it| *it == token).hash(&mut hasher);
        } else {
            first.hash(&mut hasher);
        }
        rest = tail;
    }
    hasher.finish()
}
