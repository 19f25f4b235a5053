//! Finds the nodes whose networks break the isolation of tenants, as older versions have allowed.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_domain::State;
use bessemer_domain::network::NetworkUser;
use bessemer_domain::network::queries::is_unplaced;
use bessemer_domain::network::rules::isolation::{Segment, conflicts};
use bessemer_domain::node::Node;

use super::finding::{Finding, Severity, examples};

const ABOUT: &str = "isolation";

pub(super) fn findings(state: &State) -> Vec<Finding> {
    let mut groups = BTreeMap::<_, (bool, BTreeSet<_>)>::new();
    for conflict in conflicts(state, state.nodes()) {
        let (is_of_site, labels) = groups.entry(conflict.segment).or_default();
        *is_of_site |= matches!(conflict.other, NetworkUser::Site(_));
        labels.extend(state.node(conflict.node).map(Node::label));
    }
    let shared = groups.into_iter().map(|(segment, (is_of_site, labels))| {
        let users =
            if is_of_site { "a tenant and a network of the site" } else { "several projects" };
        let remedy = if matches!(segment, Segment::Vlan(_)) {
            "give one of them another VLAN with `bessemer port set --switchport`"
        } else {
            "detach it from one of them with `bessemer node vif detach`"
        };
        Finding {
            severity: Severity::Problem,
            about: ABOUT,
            message: format!("{segment} is used by {users}: {}", listed(&labels)),
            advice: format!(
                "{remedy}, or undeploy it; `bessemer node show` has any unfinished move"
            ),
        }
    });
    let unplaced: BTreeSet<_> = state
        .nodes()
        .filter(|node| is_unplaced(state, node) && !state.is_observe_only(&node.spec))
        .map(Node::label)
        .collect();
    let unplaced = (!unplaced.is_empty()).then(|| Finding {
        severity: Severity::Warning,
        about: ABOUT,
        message: format!(
            "deployed without a recorded network, which another project could get: {}",
            listed(&unplaced)
        ),
        advice: "check the node's VLAN or VIFs; `bessemer node power on NODE` then applies and \
                 records them, without a restart"
            .to_owned(),
    });
    shared.chain(unplaced).collect()
}

fn listed(labels: &BTreeSet<String>) -> String {
    examples(&labels.iter().map(String::as_str).collect::<Vec<_>>())
}
