//! The projects that have named the sources of the node's deployments and plan.

use std::collections::BTreeMap;

use crate::deployment::Deployment;
use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::model::ids::CommandId;
use crate::node::Node;
use crate::order::operation::SourceRights;
use crate::tenant::{Item, Party};

/// The key is the id of a deployment, or of a plan that has none.
pub(crate) type RightsById = BTreeMap<CommandId, SourceRights>;

pub(crate) fn fold(
    rights: &mut RightsById,
    node: &Node,
    previous: Option<&Deployment>,
    change: &NodeChange<'_>,
) {
    if let Event::NodeHandedOver { transfers } = change.event() {
        for (id, own) in &mut *rights {
            let mut moved = transfers.iter().filter(|it| it.items.contains(&Item::Deployment(*id)));
            let heir = moved.find(|it| it.from.tenant.is(&own.project)).map(|it| &it.to.tenant);
            if let Some(Party::Project(heir)) = heir {
                own.project.clone_from(heir);
            }
        }
    }
    let Event::OperationStarted { order } = change.event() else { return };
    let deployments = node.deployment.as_deref().into_iter().chain(previous).map(|it| it.id);
    let needed: Vec<_> = deployments.chain(node.current_step().map(|it| it.0.id)).collect();
    let id = order.deployment.unwrap_or(order.id);
    rights.retain(|other, _| needed.contains(other));
    rights.extend(order.rights.clone().map(|it| (id, it)));
}
