//! A node's root disk and protected disks.

use crate::machine::State;
use crate::model::Invalid;
use crate::model::node::{Disk, DiskPolicy, Node, ProvisionState};

impl State {
    /// Whether `abort` returns the node to `active`, with the deployment that it had there.
    #[must_use]
    pub fn can_revert(&self, node: &Node) -> bool {
        [ProvisionState::DeployFailed, ProvisionState::Error].contains(&node.provision.state)
            && self.parts(node.id).system.previous.is_some()
    }

    /// The disk of the node's deployment, once that is chosen.
    #[must_use]
    pub fn root_disk(&self, node: &Node) -> Option<Disk> {
        let system = &self.parts(node.id).system;
        system.root_disk.clone().or_else(|| system.written_disk(node))
    }

    /// The node with hints that select only its root disk, for whatever writes to the machine.
    #[must_use]
    pub fn with_root_disk(&self, node: &Node) -> Node {
        let mut bound = node.clone();
        if let (Some(disk), Some(deployment)) = (self.root_disk(node), &mut bound.deployment) {
            let disk = disk.find_in(node.disks()).unwrap_or(&disk);
            deployment.spec.root_device = disk.hints_among(node.disks());
        }
        bound
    }

    /// The node's disk policy. An entry that names a position also has the id of the disk that was
    /// first seen there, so it matches nothing, and stops the step, once the disks are reordered.
    ///
    /// # Errors
    /// Those of [`DiskPolicy::of`].
    pub fn disk_policy(&self, node: &Node) -> Result<DiskPolicy, Invalid> {
        let mut policy = DiskPolicy::of(&node.spec)?;
        for hints in &mut policy.skip {
            let known =
                self.parts(node.id).disks.protected.iter().find(|(entry, _)| entry == hints);
            hints.extend(known.and_then(|(_, disk)| disk.id_hint()));
        }
        Ok(policy)
    }
}
