//! The request for a deployment that a node's `instance_info` holds.

use crate::machine::Event;
use crate::node::{Node, NodeSpec};

/// The keys of `instance_info` that stay through a change of owner. Without them, a deployment
/// could silently use another disk or boot mode.
pub(crate) const MACHINE_KEYS: [&str; 2] = ["capabilities", "root_device"];

/// The keys of `instance_info` that describe an image and its partitions, and hold no secret.
pub(crate) const IMAGE_KEYS: [&str; 14] = [
    "ephemeral_format",
    "ephemeral_gb",
    "image_checksum",
    "image_disk_format",
    "image_download_source",
    "image_os_hash_algo",
    "image_os_hash_value",
    "image_source",
    "image_type",
    "kernel",
    "preserve_ephemeral",
    "ramdisk",
    "root_gb",
    "swap_mb",
];

/// Whether the key describes the machine, or the image of the node's deployment.
pub(crate) fn describes_node(node: &Node, key: &str) -> bool {
    let named = node.spec.instance_info.get("image_source").and_then(|it| it.as_str());
    let has_image = named.is_some() && named == node.deployment.as_ref().and_then(|it| it.source());
    MACHINE_KEYS.contains(&key) || (has_image && IMAGE_KEYS.contains(&key))
}

/// Removes all other keys, and the instance's name.
pub(crate) fn without_request(node: &Node) -> Option<Event> {
    let mut spec = NodeSpec::clone(&node.spec);
    spec.instance_info.retain(|key, _| describes_node(node, key));
    spec.instance_name.clear();
    (spec != *node.spec).then(|| Event::NodeUpdated { name: node.name.clone(), spec: spec.into() })
}
