//! A machine's disks and the system on them, as the rules read them.

use super::deployment::DeploymentParts;
use super::disks::Disks;
use super::system::{Origin, System};
use super::{BootSettings, Hold, NodeChange};
use crate::machine::rules::system::System as IntactSystem;
use crate::machine::{Event, State};
use crate::model::Invalid;
use crate::model::disks::Hints;
use crate::model::ids::CommandId;
use crate::model::node::{Deployment, Disk, ImageChecksum, Node};
use crate::model::order::{Part, Terms};
use crate::model::survey::identity::{Recognized, recognize};
use crate::model::survey::{Home, PreviewedDisks, Survey, Writer};
use crate::model::url_secrets::UrlSecrets;

/// The part of a node's record that `machine::legacy` has in another form.
pub(crate) trait StorageRecord {
    /// Returns the previous deployment, if the event ends the way back to it.
    fn fold(
        &mut self,
        node: &mut Node,
        hold: Option<&Hold>,
        change: &NodeChange<'_>,
    ) -> Option<Box<Deployment>>;

    fn mark_restored(&mut self, node: &Node);

    fn disks(&self) -> DiskFacts<'_>;

    fn intact<'a>(&'a self, node: &'a Node) -> Option<IntactSystem<'a>>;

    /// The deployment that is being replaced or removed, until a step may have destroyed it.
    fn previous_deployment(&self) -> Option<&Deployment>;

    /// The previous deployment, if a return to it needs a boot.
    fn stopped_deployment(&self) -> Option<&Deployment>;

    /// Whether the node has left `active`, and its system is known to run as it did then.
    fn is_untouched(&self) -> bool;

    /// Whether the deployment comes from a backup, so that the machine may run another system.
    fn is_from_backup(&self) -> bool;

    fn boot_settings_to_restore(&self) -> Option<BootSettings>;

    /// The digest that the checksum file listed for the node's deployment, or for the previous one.
    fn source_checksum(&self, node: &Node, deployment: CommandId) -> Option<&ImageChecksum>;

    fn own_source_checksum(&self) -> Option<&ImageChecksum>;

    fn url_secrets(&self) -> &UrlSecrets;

    /// The disk of the node's deployment.
    fn chosen_disk(&self) -> Option<&Disk>;

    /// The disk of the node's deployment, if a system was written to it.
    fn written_disk(&self, state: &State, node: &Node) -> Option<Disk>;

    /// The disk that a new deployment takes over from the one that the node has.
    fn kept_disk(
        &self,
        state: &State,
        node: &Node,
        terms: &Terms,
        new: &Deployment,
    ) -> Result<Option<Disk>, Invalid>;
}

/// See [`Disks`].
pub(crate) struct DiskFacts<'a> {
    pub(crate) protected: &'a [(Hints, Disk)],
    pub(crate) await_confirmation: bool,
    /// `None` after a change of volumes.
    pub(crate) survey: Option<&'a Survey>,
    pub(crate) remaining_survey: Option<&'a Survey>,
    pub(crate) missing: &'a [Disk],
    pub(crate) previewed: Option<&'a PreviewedDisks>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Storage {
    pub(crate) disks: Disks,
    pub(crate) system: System,
    pub(crate) deployment: DeploymentParts,
}

impl StorageRecord for Storage {
    fn fold(
        &mut self,
        node: &mut Node,
        hold: Option<&Hold>,
        change: &NodeChange<'_>,
    ) -> Option<Box<Deployment>> {
        let former = std::mem::take(&mut self.system);
        let (system, ended) = former.after(node, &self.deployment, &self.disks, hold, change);
        self.system = system;
        self.deployment.fold(node, &self.system, change);
        self.disks.fold(node, change);
        let Origin::Previous(deployment, checksum) = ended? else { return None };
        if !matches!(change.event(), Event::DeploymentReverted {}) {
            return Some(deployment);
        }
        node.deployment = Some(deployment);
        self.deployment.source_checksum = checksum;
        self.deployment.root_disk = self.system.home().and_then(Home::disk).cloned();
        None
    }

    fn mark_restored(&mut self, node: &Node) {
        self.system = std::mem::take(&mut self.system).restored(node);
        self.disks.is_erased = false;
    }

    fn disks(&self) -> DiskFacts<'_> {
        let disks = &self.disks;
        DiskFacts {
            protected: &disks.protected,
            await_confirmation: disks.await_confirmation,
            survey: disks.valid_survey(),
            remaining_survey: disks.survey.as_deref(),
            missing: &disks.missing,
            previewed: disks.previewed.as_deref(),
        }
    }

    fn intact<'a>(&'a self, node: &'a Node) -> Option<IntactSystem<'a>> {
        let installed = self.system.installed()?;
        let deployment = match &installed.deployment {
            Origin::Own => node.deployment.as_deref()?,
            Origin::Previous(deployment, _) | Origin::Abandoned(deployment) => deployment,
        };
        Some(IntactSystem {
            deployment,
            is_adopted: installed.writer == Writer::Adoption,
            is_interrupted: self.system.is_stopped(),
        })
    }

    fn previous_deployment(&self) -> Option<&Deployment> {
        self.system.previous().map(|(deployment, _)| deployment)
    }

    fn stopped_deployment(&self) -> Option<&Deployment> {
        self.previous_deployment().filter(|_| self.system.is_stopped())
    }

    fn is_untouched(&self) -> bool {
        matches!(self.system.recorded(), System::Running(it) if it.boot_settings.is_some())
    }

    fn is_from_backup(&self) -> bool {
        matches!(self.system, System::Restored(_))
    }

    fn boot_settings_to_restore(&self) -> Option<BootSettings> {
        let System::Returning(installed) = self.system.recorded() else { return None };
        Some(installed.boot_settings.unwrap_or_default())
    }

    fn source_checksum(&self, node: &Node, deployment: CommandId) -> Option<&ImageChecksum> {
        if node.deployment.as_ref().is_some_and(|it| it.id == deployment) {
            return self.own_source_checksum();
        }
        self.system.previous().filter(|it| it.0.id == deployment)?.1
    }

    fn own_source_checksum(&self) -> Option<&ImageChecksum> {
        self.deployment.source_checksum.as_ref()
    }

    fn url_secrets(&self) -> &UrlSecrets {
        &self.deployment.url_secrets
    }

    fn chosen_disk(&self) -> Option<&Disk> {
        self.deployment.root_disk.as_ref()
    }

    fn written_disk(&self, _: &State, _: &Node) -> Option<Disk> {
        let home = self.system.home()?.disk()?;
        let is_home =
            |it: &&Disk| recognize(home, &[], std::slice::from_ref(it)) == Recognized::At(0);
        self.chosen_disk().filter(is_home).cloned()
    }

    fn kept_disk(
        &self,
        _: &State,
        node: &Node,
        terms: &Terms,
        new: &Deployment,
    ) -> Result<Option<Disk>, Invalid> {
        let inherits = node.deployment.is_some() && terms.keeps(Part::RootDisk);
        let home = self.system.home().filter(|it| it.is_meant_by(&new.spec.root_device));
        Ok(home.filter(|_| inherits).and_then(Home::disk).cloned())
    }
}
