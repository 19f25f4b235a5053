//! The name and state by which messages refer to a node.

use bessemer_proto::v1::Node;

/// The display name: the name, or the id if there is no name.
pub(crate) fn label(node: &Node) -> &str {
    match &node.metadata {
        Some(metadata) if metadata.name.is_empty() => &metadata.id,
        Some(metadata) => &metadata.name,
        None => "",
    }
}

pub(crate) fn state(node: &Node) -> &str {
    node.status.as_ref().map_or("", |status| &status.provision_state)
}
