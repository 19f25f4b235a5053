//! The projects that have named the sources of the node's deployments and plan, from feature
//! level 7.

use std::collections::BTreeMap;

use super::NodeChange;
use crate::machine::Event;
use crate::model::ids::CommandId;
use crate::model::node::{Deployment, Node};
use crate::model::operation::SourceRights;

/// The key is the id of a deployment, or of a plan that has none.
pub(crate) type RightsById = BTreeMap<CommandId, SourceRights>;

pub(super) fn fold(
    rights: &mut RightsById,
    node: &Node,
    previous: Option<&Deployment>,
    change: &NodeChange<'_>,
) {
    let Event::OperationStarted { order } = change.event() else { return };
    let deployments = node.deployment.as_deref().into_iter().chain(previous).map(|it| it.id);
    let needed: Vec<_> = deployments.chain(node.current_step().map(|it| it.0.id)).collect();
    let id = order.deployment.unwrap_or(order.id);
    rights.retain(|other, _| needed.contains(other));
    rights.extend(order.rights.clone().map(|it| (id, it)));
}
