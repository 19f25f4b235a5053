//! Counts servers by their availability.

use std::collections::BTreeMap;

use super::Availability;
use crate::machine::State;
use crate::node::Node;
use crate::selector::NodeKey;

/// The number of nodes for each of [`Availability::ALL`].
pub type Counts = [u32; Availability::ALL.len()];

/// The counts for each combination of the keys' values. A node without a value has an empty one,
/// and one with several has them all, separated by commas.
pub fn count_by<'a>(
    state: &State,
    nodes: impl IntoIterator<Item = &'a Node>,
    keys: &[NodeKey],
) -> BTreeMap<Vec<String>, Counts> {
    let mut rows = BTreeMap::<_, Counts>::new();
    for node in nodes {
        let values = keys.iter().map(|key| state.values_of(key, node).join(",")).collect();
        let availability = state.availability(node);
        let counts = rows.entry(values).or_default().iter_mut().zip(Availability::ALL);
        counts.for_each(|(count, kind)| *count += u32::from(kind == availability));
    }
    rows
}

/// The keys by which the dashboard and the metrics count: class, rack and tenant.
#[must_use]
pub fn usual_keys() -> [NodeKey; 3] {
    use crate::selector::Field::{ResourceClass, Tenant};
    [NodeKey::Field(ResourceClass), NodeKey::Extra("rack".to_owned()), NodeKey::Field(Tenant)]
}
