//! A node as ironic-python-agent sees it.

use bessemer_domain::node::Node;
use bessemer_domain::plan::Step;
use serde_json::{Value, json};

/// Whether the node's inspection waits for the agent's inventory.
#[must_use]
pub fn awaits_inventory(node: &Node) -> bool {
    node.current_step().is_some_and(|(.., planned)| planned.step == Step::PrepareInspection)
}

/// The node in lookups and commands, with the deployment's root device hints.
#[must_use]
pub fn node_json(node: &Node) -> Value {
    let mut properties = node.spec.properties.clone();
    let deployment = node.deployment.as_ref().filter(|it| !it.spec.root_device.is_empty());
    if let Some(deployment) = deployment {
        properties.insert("root_device".to_owned(), json!(deployment.spec.root_device));
    }
    json!({
        "uuid": node.id,
        "properties": properties,
        "instance_info": {},
        "driver_internal_info": {},
        "target_raid_config": null,
    })
}
