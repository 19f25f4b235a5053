//! The record of a node: the [`Node`] that clients see, and the private parts behind it.
//!
//! Each subject's `fold` has its private part, and writes both that part and the subject's fields of
//! [`Node`]. A fold reads other subjects only as they were before the event, which the order in
//! `Parts::fold` ensures.
#![expect(clippy::wildcard_enum_match_arm, reason = "a fold ignores the events of other subjects")]

mod change;
mod parts;
mod sparse;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::bmc::{Management, Power};
use crate::deployment::{Deployment, DriveSlot, StoredRequest};
use crate::identity::Machine;
use crate::model::ids::{NodeId, NodeName};
use crate::model::{EventHash, Timestamp};
use crate::node::{Node, NodeSpec, Provision, ProvisionState};

pub(crate) use self::change::NodeChange;
pub(crate) use self::parts::Parts;
pub(crate) use crate::agent::fold::AgentBoot;
pub use crate::boot::fold::BootSettings;
pub(crate) use crate::disk::fold::storage::Storage;
pub use crate::node::fold::hold::Hold;
pub(crate) use crate::plan::fold::StepProgress;
pub(crate) use crate::tenant::fold::Tenures;

/// Everything that is recorded about a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct NodeRecord {
    pub(crate) node: Arc<Node>,
    /// `None` while all parts are empty, as they are for a node that was only enrolled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    parts: Option<Arc<Parts>>,
}

impl PartialEq for NodeRecord {
    fn eq(&self, other: &Self) -> bool {
        self.node == other.node && self.parts() == other.parts()
    }
}

impl NodeRecord {
    /// The record before the fold of `node.created`.
    pub(crate) fn new(
        id: NodeId,
        name: Option<NodeName>,
        spec: Arc<NodeSpec>,
        at: Timestamp,
    ) -> Self {
        let node = Node {
            id,
            name,
            version: 0,
            created_at: at,
            updated_at: at,
            spec,
            provision: Provision { state: ProvisionState::Enroll, since: at, target: None },
            power: Power::default(),
            maintenance: None,
            last_error: None,
            claim: None,
            deployment: None,
            plan: None,
            agent: None,
            inventory: None,
            firmware: None,
            allocation: None,
            fault: None,
            raid: Vec::new(),
            rescue_password_hash: None,
            management: Management::default(),
            machine: Machine::default(),
        };
        Self { node: Arc::new(node), parts: None }
    }

    pub(crate) fn parts(&self) -> &Parts {
        self.parts.as_deref().unwrap_or_else(|| Parts::empty())
    }

    /// The other node that holds this node's machine.
    pub(crate) fn holder(&self) -> Option<NodeId> {
        self.parts().identity.duplicate.as_ref().map(|it| it.of)
    }

    pub(crate) fn parts_mut(&mut self) -> &mut Parts {
        Arc::make_mut(self.parts.get_or_insert_default())
    }

    pub(crate) fn fold(&mut self, change: &NodeChange<'_>) {
        self.fold_with(change, |parts, node| parts.fold(node, change));
    }

    /// Folds an event with the given folds of the subjects.
    pub(crate) fn fold_with(
        &mut self,
        change: &NodeChange<'_>,
        fold: impl FnOnce(&mut Parts, &mut Node),
    ) {
        let parts = Arc::make_mut(self.parts.get_or_insert_default());
        let node = Arc::make_mut(&mut self.node);
        fold(parts, node);
        parts.network.shrink();
        node.version = change.record.sequence;
        node.updated_at = change.record.at;
        self.shrink();
    }

    /// Frees parts that are all empty.
    pub(crate) fn shrink(&mut self) {
        self.parts.take_if(|parts| **parts == *Parts::empty());
    }

    /// Changes each recorded deployment.
    pub(crate) fn change_deployments(&mut self, change: impl Fn(&mut Deployment)) {
        let parts = Arc::make_mut(self.parts.get_or_insert_default());
        for slot in [DriveSlot::Current, DriveSlot::System, DriveSlot::Earlier] {
            parts.deployment_mut(Arc::make_mut(&mut self.node), slot).into_iter().for_each(&change);
        }
    }

    pub(crate) fn set_request(&mut self, slot: DriveSlot, request: StoredRequest) {
        let parts = Arc::make_mut(self.parts.get_or_insert_default());
        parts.set_request(Arc::make_mut(&mut self.node), slot, request);
    }

    /// Holds the node after a restore, and marks what the machine may no longer have.
    pub(crate) fn mark_restored(&mut self, at: Timestamp) {
        let parts = Arc::make_mut(self.parts.get_or_insert_default());
        parts.hold = Some(Hold::after_restore(&self.node, parts.hold.as_ref()));
        parts.storage.mark_restored(&self.node);
        parts.erasure.mark_outdated();
        crate::bmc::fold::login::mark_restored(&mut parts.login, &self.node, at);
        parts.network.is_stale = self.node.spec.network_backend().is_some();
    }

    /// A copy for a conductor, which receives events without their hashes.
    #[must_use]
    pub fn without_hashes(&self) -> Self {
        let mut copy = self.clone();
        if let Some(parts) = copy.parts.as_mut().filter(|parts| parts.erasure.last.is_some()) {
            let parts = Arc::make_mut(parts);
            parts.erasure.last.iter_mut().for_each(|report| report.hash = EventHash::default());
        }
        copy
    }
}
