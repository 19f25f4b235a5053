//! Checks that automated cleaning does what the site's settings ask for.

use std::collections::BTreeMap;

use bessemer_domain::State;

use super::finding::{Finding, Severity, examples};

/// Whether cleaning erases all data on every node.
pub(super) fn erases_all(state: &State) -> bool {
    state.cleaning_policy().overwrites(false)
        || (state.nodes().next().is_some()
            && state
                .nodes()
                .all(|node| state.erase_policy(node).is_ok_and(|it| it.minimum_level.is_some())))
}

pub(super) fn findings(state: &State) -> Vec<Finding> {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for node in state.nodes() {
        if let Some(problem) = state.cleaning_problem(node) {
            groups.entry(problem).or_default().push(node.label());
        }
    }
    let finding = |(problem, labels): (String, Vec<String>)| {
        let labels: Vec<_> = labels.iter().map(String::as_str).collect();
        Finding {
            severity: Severity::Warning,
            about: "cleaning",
            message: format!("{}: {problem}", examples(&labels)),
            advice: "correct it with `bessemer node set` or `bessemer cluster settings`".to_owned(),
        }
    };
    groups.into_iter().map(finding).collect()
}
