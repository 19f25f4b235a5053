//! Reads the config drives of a state, wherever they are recorded.

use crate::machine::State;
use crate::model::ids::NodeId;
use crate::model::node::{ConfigDrive, DriveHolder, DriveSlot};

const SLOTS: [DriveSlot; 3] = [DriveSlot::Current, DriveSlot::System, DriveSlot::Earlier];

impl State {
    /// The config drive in this place.
    #[must_use]
    pub fn config_drive(&self, holder: DriveHolder) -> Option<&ConfigDrive> {
        let spec = match holder {
            DriveHolder::Node(id, slot) => &self.parts(id).deployment(self.node(id)?, slot)?.spec,
            DriveHolder::Rollout(id) => &self.rollout(id)?.spec.deployment,
        };
        spec.config_drive.as_ref()
    }

    /// All config drives, with their places.
    pub fn config_drives(&self) -> impl Iterator<Item = (DriveHolder, &ConfigDrive)> {
        let of_nodes = self.nodes().flat_map(|it| SLOTS.map(|slot| DriveHolder::Node(it.id, slot)));
        let holders = of_nodes.chain(self.rollouts().map(|it| DriveHolder::Rollout(it.id)));
        holders.filter_map(|it| Some((it, self.config_drive(it)?)))
    }

    /// A copy in which `open` has replaced the node's sealed config drives. It is for a member's
    /// checks, and is never stored.
    #[must_use]
    pub fn with_open_drives(
        &self,
        node: NodeId,
        open: impl Fn(&ConfigDrive) -> ConfigDrive,
    ) -> Self {
        let mut copy = self.clone();
        for slot in SLOTS {
            let drive = self.config_drive(DriveHolder::Node(node, slot));
            if let Some(drive) = drive.filter(|it| it.has_sealed_parts())
                && let Some(record) = copy.records.get_mut(&node)
            {
                record.set_config_drive(slot, open(drive));
            }
        }
        copy
    }
}
