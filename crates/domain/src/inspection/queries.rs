//! The data that Ironic's agent reports beside an inventory, and on which published rules rely.

use serde_json::Value;

use crate::disk;
use crate::disk::survey::{self, RootRequest, Survey, Work};
use crate::inspection::{Inventory, inventory_json};
use crate::machine::State;
use crate::model::json::JsonMap;
use crate::node::Node;

/// `root_disk` and `boot_interface` for an inventory that the agent has just reported. Rules make
/// hints of them, so one that is uncertain is left out.
#[must_use]
pub fn plugin_data(state: &State, node: &Node, inventory: &Inventory) -> JsonMap {
    let values = [
        ("root_disk", root_disk(state, node, inventory)),
        ("boot_interface", boot_interface(inventory)),
    ];
    values.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))).collect()
}

/// The disk that a deployment would choose.
fn root_disk(state: &State, node: &Node, inventory: &Inventory) -> Option<Value> {
    // A survey also knows buses and contents, but may be of an earlier boot.
    let is_current = |survey: &&Survey| {
        inventory.disks.iter().all(|disk| survey.disks.iter().any(|it| it.disk == *disk))
    };
    let listed = Survey::from_inventory(inventory);
    let survey = state.survey(node.id).filter(is_current).unwrap_or(&listed);
    let root = RootRequest {
        hints: node.spec.root_device().ok()?,
        volume: state.root_volume(node.id).cloned(),
        ..RootRequest::default()
    };
    let work = Work { root: Some(root), ..Work::default() };
    let plan =
        survey::plan(survey, &disk::queries::rules(state, node).ok()?, &work).approved().ok()?;
    let chosen = &survey.disks[plan.root?].disk;
    let index = inventory.disks.iter().position(|disk| disk == chosen)?;
    Some(inventory_json(inventory)["disks"][index].take())
}

/// The MAC address of the only interface, or of the only one with a routable address.
fn boot_interface(inventory: &Inventory) -> Option<Value> {
    let is_routable = |it: &String| !it.starts_with("fe80:") && !it.starts_with("169.254.");
    let all = &inventory.interfaces;
    let mut used = all.iter().filter(|it| all.len() == 1 || it.addresses.iter().any(is_routable));
    used.next().filter(|_| used.next().is_none()).map(|it| it.mac_address.as_str().into())
}
