//! Chooses the nodes of a group by `same` and `spread`.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::conditions::Search;
use crate::allocation::{Placement, Shortage};
use crate::node::Node;
use crate::selector::NodeKey;

/// The eligible nodes with one value of `same`, or all of them.
#[derive(Default)]
struct Pool<'a> {
    /// In order of preference, each with the number of earlier ones with its value of `spread`.
    nodes: Vec<(usize, &'a Node)>,
    /// The values of `spread`, also of nodes that are in use. A full rack must not make a request
    /// settle for fewer racks.
    values: BTreeSet<Cow<'a, str>>,
}

/// Chooses `needed` nodes. Of the values of `same` that have enough, takes the one with the fewest,
/// which leaves the larger ones for larger requests. `members` are the nodes that the group has.
pub(super) fn choose<'a>(
    search: &Search<'a>,
    placement: &Placement,
    members: &[&'a Node],
    needed: usize,
) -> Result<Vec<&'a Node>, Shortage> {
    let pools = pools(search, placement, members, needed);
    let limit = |pool: &Pool<'_>| match (&placement.spread, placement.max_per_value) {
        (None, _) => members.len() + needed,
        (Some(_), Some(limit)) => limit as usize,
        (Some(_), None) => (members.len() + needed).div_ceil(pool.values.len().max(2)),
    };
    let usable = |pool: &Pool<'_>| pool.nodes.iter().filter(|it| it.0 < limit(pool)).count();
    let sufficient = pools.iter().filter(|pool| usable(pool) >= needed);
    if let Some(pool) = sufficient.min_by_key(|pool| pool.nodes.len()) {
        let mut nodes = pool.nodes.clone();
        nodes.sort_by_key(|(rank, _)| *rank);
        return Ok(nodes.into_iter().take(needed).map(|(_, node)| node).collect());
    }
    if let Some(shortage) = search.shortage(needed) {
        return Err(shortage);
    }
    let key = |key: &Option<NodeKey>| key.as_ref().map(ToString::to_string).unwrap_or_default();
    let large_enough = pools.iter().filter(|pool| pool.nodes.len() >= needed);
    Err(match large_enough.max_by_key(|pool| usable(pool)) {
        Some(pool) => Shortage {
            condition: "spread".to_owned(),
            found: usable(pool),
            needed,
            details: format!(
                "{} nodes are free, but each value of `{}` may have only {}; `max_per_value` \
                 raises that limit",
                pool.nodes.len(),
                key(&placement.spread),
                limit(pool)
            ),
        },
        None => Shortage {
            condition: "same".to_owned(),
            found: pools.iter().map(|pool| pool.nodes.len()).max().unwrap_or_default(),
            needed,
            details: format!(
                "{} nodes are free, but they have {} different values of `{}`",
                pools.iter().map(|pool| pool.nodes.len()).sum::<usize>(),
                pools.len(),
                key(&placement.same)
            ),
        },
    })
}

fn pools<'a>(
    search: &Search<'a>,
    placement: &Placement,
    members: &[&'a Node],
    needed: usize,
) -> Vec<Pool<'a>> {
    let Placement { same, spread, .. } = placement;
    let value = |key: &Option<NodeKey>, node: &'a Node| {
        key.as_ref().and_then(|key| search.state.values_of(key, node).pop()).unwrap_or_default()
    };
    let considered = if same.is_none() && spread.is_none() { needed } else { usize::MAX };
    let mut pools: BTreeMap<_, Pool<'_>> = BTreeMap::new();
    let mut counts = BTreeMap::new();
    for node in members {
        *counts.entry((value(same, node), value(spread, node))).or_default() += 1;
    }
    for node in search.eligible().take(considered) {
        let count = counts.entry((value(same, node), value(spread, node))).or_default();
        pools.entry(value(same, node)).or_default().nodes.push((*count, node));
        *count += 1;
    }
    if spread.is_some() {
        for node in search.matching() {
            if let Some(pool) = pools.get_mut(&value(same, node)) {
                pool.values.insert(value(spread, node));
            }
        }
    }
    pools.into_values().collect()
}
