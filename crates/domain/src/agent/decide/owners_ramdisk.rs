//! The keys of the deploy ramdisk that a node's owner has set. The node's warning lists them, and
//! they end with the ownership.

use crate::machine::{Event, State};
use crate::model::Topic;
use crate::node::{FieldChange, Node, NodeSpec};
use crate::tenant::rules::grants::RAMDISK_KEYS;

/// Events store the text, and [`keys`] reads it.
fn warning(keys: &[&str]) -> String {
    format!(
        "the node's owner has set `{}` in driver_info for the deploy ramdisk; a change of owner \
         removes that",
        keys.join("`, `")
    )
}

fn keys(state: &State, node: &Node) -> Vec<&'static str> {
    let warning = state.warnings(node.id).get(&Topic::Ramdisk);
    let is_listed = |key: &&str| warning.is_some_and(|it| it.split('`').any(|word| word == *key));
    RAMDISK_KEYS.into_iter().filter(is_listed).collect()
}

/// The keys that the changes remove, unless they set them again.
pub(crate) fn ended_keys(state: &State, node: &Node, changes: &[FieldChange]) -> Vec<&'static str> {
    let is_new_owner =
        |it: &FieldChange| matches!(it, FieldChange::Owner(new) if *new != node.spec.owner);
    if changes.iter().any(is_new_owner) { keys(state, node) } else { Vec::new() }
}

/// The change of the warning that an update to `new` brings.
pub(crate) fn record(
    state: &State,
    node: &Node,
    new: &NodeSpec,
    project: Option<&str>,
) -> Option<Event> {
    let before = keys(state, node);
    let is_owners = |key: &&str| match new.driver_info.get(*key) {
        None => false,
        value if value != node.spec.driver_info.get(*key) => project.is_some(),
        Some(_) => before.contains(key) && new.owner == node.spec.owner,
    };
    let after: Vec<_> = RAMDISK_KEYS.into_iter().filter(is_owners).collect();
    let message = (!after.is_empty()).then(|| warning(&after));
    (after != before).then_some(Event::WarningChanged { topic: Topic::Ramdisk, message })
}
