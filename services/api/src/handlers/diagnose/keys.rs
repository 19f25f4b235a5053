//! Findings about the members' sealing keys. Pure.

use std::collections::BTreeMap;

use super::finding::{Finding, Subject, listed};
use super::observations::Observations;

const ADVICE: &str = "copy the key from a host where it works, or from a saved join.json, into \
                      secret_keys_file; if it is lost, set the nodes' passwords again";

pub(super) fn findings(seen: &Observations) -> Vec<Finding> {
    let mut subject = Subject("keys", Vec::new());
    let mut holders = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
    for status in seen.members.iter().filter_map(|it| Some(&it.said.as_ref().ok()?.status)) {
        let id = status.member_id;
        for name in &status.unusable_sealing_keys {
            let message = if status.sealing_key_digests.contains_key(name) {
                format!("the sealing key {name} of API service {id} opens none of its secrets")
            } else {
                format!("API service {id} lacks the sealing key {name}, which stored secrets need")
            };
            subject.problem(message, ADVICE);
        }
        for (name, digest) in &status.sealing_key_digests {
            holders.entry(name).or_default().entry(digest).or_default().push(id);
        }
    }
    for (name, by_digest) in holders.iter().filter(|(_, it)| it.len() > 1) {
        let groups: Vec<_> = by_digest.values().map(listed).collect();
        let groups = groups.join(" and API service ");
        subject.problem(
            format!("the sealing key {name} differs between API service {groups}"),
            ADVICE,
        );
    }
    subject.1
}
