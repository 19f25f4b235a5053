//! A node's root disk and protected disks.

mod erasure;

use crate::deployment::DeploymentSpec;
use crate::disk::DiskPolicy;
use crate::disk::selection::{Hints, has_operator};
use crate::disk::survey::identity::{
    Recognized, describing_hints, id_hint, recognize, stable_hints,
};
use crate::disk::survey::{Home, Place, PreviewedDisks, RootVolume, Survey, Writer};
use crate::inspection::Disk;
use crate::machine::State;
use crate::model::Invalid;
use crate::model::ids::NodeId;
use crate::node::Node;

impl State {
    /// The disk of the node's deployment, once that is chosen.
    #[must_use]
    pub fn root_disk(&self, node: &Node) -> Option<Disk> {
        self.storage(node.id).chosen_disk().cloned()
    }

    /// The node with hints that select only its root disk, for whatever writes to the machine.
    #[must_use]
    pub fn with_root_disk(&self, node: &Node) -> Node {
        let mut bound = node.clone();
        if let (Some(disk), Some(deployment)) = (self.root_disk(node), &mut bound.deployment) {
            let listing = self.known_disks(node);
            // An agent's survey, and the root disk that was recorded with it, are of the last boot.
            let found = match recognize(&disk, &listing, &listing) {
                Recognized::At(index) if !listing.contains(&disk) => &listing[index],
                Recognized::At(_) | Recognized::AnyOf(_) | Recognized::Missing => &disk,
            };
            deployment.spec.root_device = stable_hints(found, &listing);
        }
        bound
    }

    /// The last survey of the node's disks.
    #[must_use]
    pub fn survey(&self, node: NodeId) -> Option<&Survey> {
        self.storage(node).disks.valid_survey()
    }

    /// The last survey, even if the volumes have changed since.
    #[must_use]
    pub fn remaining_survey(&self, node: NodeId) -> Option<&Survey> {
        self.storage(node).disks.surveyed()
    }

    /// The disks of earlier surveys that the last one lacks.
    #[must_use]
    pub fn missing_disks(&self, node: NodeId) -> &[Disk] {
        &self.storage(node).disks.missing
    }

    /// The disks and arrays that agents have seen since the last inspection or cleaning.
    #[must_use]
    pub fn known_disks(&self, node: &Node) -> Vec<Disk> {
        self.storage(node.id).disks.known(node)
    }

    /// The fates to which the running order is held.
    #[must_use]
    pub fn previewed_disks(&self, node: NodeId) -> Option<&PreviewedDisks> {
        self.storage(node).disks.previewed.as_deref()
    }

    /// The controller volume with `is_root_volume`.
    #[must_use]
    pub fn root_volume(&self, node: NodeId) -> Option<&RootVolume> {
        self.storage(node).disks.root_volume.as_deref()
    }

    /// The request with the node's hints. An installer needs the root volume as the hint `wwn`.
    ///
    /// # Errors
    /// [`Invalid`] if the node's hints are.
    pub fn with_hints(
        &self,
        node: &Node,
        spec: &DeploymentSpec,
    ) -> Result<DeploymentSpec, Invalid> {
        let mut spec = spec.on(&node.spec)?;
        if let Some(root) = self.root_volume(node.id)
            && let Some(installation) = &spec.installation
            // Without hints, a template of the request chooses the disks.
            && (installation.ks_template.is_none() || !spec.root_device.is_empty())
            && spec.root_device == root.hints()
            && let wwn = &root.device.as_ref().unwrap_or(&root.volume.disk).wwn
            && !wwn.is_empty()
        {
            spec.root_device = [("wwn".to_owned(), wwn.clone())].into();
        }
        Ok(spec)
    }

    /// The disk of the system that was last put on the machine, until an erasure.
    #[must_use]
    pub fn home(&self, node: &Node) -> Option<Home> {
        self.storage(node.id).system.home().cloned()
    }

    /// Whether the node's order replaces or removes a system.
    #[must_use]
    pub fn replaces_system(&self, node: &Node) -> bool {
        self.storage(node.id).system.is_replaced()
    }

    /// The place of the system that the node's deployment replaces, if it replaces one.
    #[must_use]
    pub fn replaced_system(&self, node: &Node) -> Option<Place> {
        let place = self.former_disk(node).map_or(Place::Unknown(Writer::Adoption), Place::on);
        self.replaces_system(node).then_some(place)
    }

    /// The disk of the system that the node's deployment replaces, even once another is written.
    #[must_use]
    pub fn former_disk(&self, node: &Node) -> Option<Disk> {
        self.storage(node.id).system.former_disk().cloned()
    }

    /// The disk of the system before the node's deployment, which must not boot again. It may be
    /// the disk that the deployment writes.
    #[must_use]
    pub fn left_disk(&self, node: &Node) -> Option<Disk> {
        let recorded = self.storage(node.id).deployment.left_disk.as_deref();
        recorded.cloned().or_else(|| self.former_disk(node)).filter(|_| !node.is_staging())
    }

    /// The node's disk policy. An entry that names a position also describes the disk that was
    /// first seen there, so it matches nothing, and stops the step, once the disks are reordered.
    ///
    /// # Errors
    /// Those of [`DiskPolicy::of`].
    pub fn disk_policy(&self, node: &Node) -> Result<DiskPolicy, Invalid> {
        let mut policy = DiskPolicy::of(&node.spec)?;
        for entry in std::mem::take(&mut policy.skip) {
            let bound = self.storage(node.id).disks.protected.iter().filter(|it| it.0 == entry);
            let describe = |(_, disk): &(Hints, Disk)| {
                let mut hints = entry.clone();
                hints.extend(describing_hints(disk, &self.known_disks(node)));
                hints
            };
            let bound: Vec<_> = bound.map(describe).collect();
            // An alternative that had no disk still protects the one that appears there.
            policy.skip.extend((bound.is_empty() || has_operator(&entry)).then_some(entry));
            policy.skip.extend(bound);
        }
        Ok(policy)
    }

    /// The ids of the disks that are protected by their position.
    pub(crate) fn protected_ids(&self, node: &Node) -> Vec<(String, String)> {
        let known = self.known_disks(node);
        let bound = self.storage(node.id).disks.protected.iter();
        bound.filter_map(|(_, disk)| id_hint(disk, &known)).collect()
    }
}
