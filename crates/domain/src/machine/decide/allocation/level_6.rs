//! The errors of failed allocations below feature level 7. Events store them: never change this.

use super::conditions::{Condition, Search};
use crate::machine::State;
use crate::model::allocation::AllocationSpec;

pub(super) fn error(search: &Search<'_>) -> String {
    cleaning_reason(search).unwrap_or_else(|| {
        if !search.own_nodes_only {
            return no_match_reason(search.state, search.spec);
        }
        format!(
            "no node fits: the project has no node of resource class `{}` with these traits \
             that is `available`, not in maintenance, not allocated and not leased to another",
            search.spec.resource_class
        )
    })
}

/// Names a node of the allocation's project that lacks only a cleaning.
fn cleaning_reason(search: &Search<'_>) -> Option<String> {
    let Search { state, spec, .. } = search;
    let node = state.offered(&spec.resource_class).find(|node| {
        node.spec.tenant() == spec.owner
            && matches!(search.first_unmet(node), Some(Condition::Cleaned))
    })?;
    Some(format!("no node fits: node {} {}", node.label(), state.uncleaned_reason(node)))
}

fn no_match_reason(state: &State, spec: &AllocationSpec) -> String {
    if state.offered(&spec.resource_class).any(|node| state.is_held(node.id)) {
        return "no node fits; some are held since a restore, see `bessemer cluster holds`"
            .to_owned();
    }
    let offered = state.offered(&spec.resource_class).count();
    let among = match spec.candidate_nodes.len() {
        0 => String::new(),
        count => format!(" and is among the {count} candidates"),
    };
    let traits: Vec<_> = spec.traits.iter().map(ToString::to_string).collect();
    let traits = if traits.is_empty() { "none".to_owned() } else { traits.join(", ") };
    format!(
        "no node fits: {offered} of resource class `{}` are `available`, not in maintenance and not allocated; none of them has the \
         traits asked for ({traits}), is nobody's or `{}`'s{among}",
        spec.resource_class, spec.owner
    )
}
