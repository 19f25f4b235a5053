//! The beginning of a node's console log.

use crate::model::Timestamp;
use crate::model::ids::CommandId;
use crate::node::Node;
use crate::tenant::Tenure;

/// What a log belongs to.
pub(crate) type Owner = Option<(CommandId, Tenure)>;

pub(crate) fn owner(node: &Node) -> Owner {
    Some((node.deployment.as_ref()?.id, Tenure::of(&node.spec)))
}

/// `node` has folded an event, and `before` is the owner of the log until then.
pub(crate) fn fold(since: &mut Option<Timestamp>, before: &Owner, node: &Node, at: Timestamp) {
    if since.is_some() && *before != owner(node) {
        *since = None;
    }
    if node.deployment.is_some() && node.asks_for_console_log() {
        since.get_or_insert(at);
    }
}
