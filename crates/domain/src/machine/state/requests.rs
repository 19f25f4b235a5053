//! Reads the requests for deployments, wherever a state records them, and opens their sealed parts.

use std::sync::Arc;

use crate::deployment::{
    ChangeText, ConfigDrive, DeploymentSpec, DriveHolder, DriveSlot, StoredRequest,
};
use crate::machine::{NodeRecord, State};
use crate::model::ids::NodeId;

const SLOTS: [DriveSlot; 3] = [DriveSlot::Current, DriveSlot::System, DriveSlot::Earlier];

impl State {
    /// The request in this place.
    #[must_use]
    pub fn stored_request(&self, holder: DriveHolder) -> Option<StoredRequest> {
        Some(match holder {
            DriveHolder::Node(id, slot) => {
                let deployment = self.parts(id).deployment(self.node(id)?, slot)?;
                StoredRequest {
                    spec: deployment.spec.clone(),
                    ks_template: deployment.ks_template.clone(),
                    health_url: None,
                    url_secret: self.url_secrets(id).of_deployment(deployment.id).cloned(),
                }
            }
            DriveHolder::Rollout(id) => {
                let spec = &self.rollout(id)?.spec;
                StoredRequest {
                    spec: spec.order().map_or_else(DeploymentSpec::noop, |it| it.spec.clone()),
                    ks_template: None,
                    health_url: spec.health_url().cloned(),
                    url_secret: None,
                }
            }
        })
    }

    /// All requests, with their places.
    pub fn stored_requests(&self) -> impl Iterator<Item = (DriveHolder, StoredRequest)> {
        let of_nodes = self.nodes().flat_map(|it| SLOTS.map(|slot| DriveHolder::Node(it.id, slot)));
        let holders = of_nodes.chain(self.rollouts().map(|it| DriveHolder::Rollout(it.id)));
        holders.filter_map(|it| Some((it, self.stored_request(it)?)))
    }

    /// A copy in which the sealed parts of the node's requests are opened. It is for a member's
    /// checks, and is never stored.
    #[must_use]
    pub fn with_open_requests(
        &self,
        node: NodeId,
        open_drive: impl Fn(&ConfigDrive) -> ConfigDrive,
        open_text: ChangeText<'_>,
    ) -> Self {
        let mut copy = self.clone();
        for slot in SLOTS {
            let Some(stored) = self.stored_request(DriveHolder::Node(node, slot)) else { continue };
            let mut request = stored.clone();
            request.change_private(open_text);
            request.spec.config_drive.iter_mut().for_each(|it| *it = open_drive(it));
            if let Some(record) = copy.records.get_mut(&node).filter(|_| request != stored) {
                record.set_request(slot, request);
            }
        }
        copy
    }

    /// Opens the private texts of a node in a conductor's replica. Returns the record as it is stored,
    /// if it has any. No event may be folded into the node before [`Self::close_node`].
    pub fn open_node(&mut self, id: NodeId, open_text: ChangeText<'_>) -> Option<NodeRecord> {
        let stored = self.records.get(&id).filter(|it| it.node.has_sealed_texts())?.clone();
        Arc::make_mut(&mut self.records.get_mut(&id)?.node).change_private(open_text);
        Some(stored)
    }

    /// Undoes [`Self::open_node`].
    pub fn close_node(&mut self, stored: NodeRecord) {
        self.records.insert(stored.node.id, stored);
    }
}
