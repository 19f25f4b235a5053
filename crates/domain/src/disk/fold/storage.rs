//! A machine's disks and the system on them, as the rules read them.

use serde::{Deserialize, Serialize};

use super::Disks;
use crate::boot::url_secrets::UrlSecrets;
use crate::deployment::fold::DeploymentParts;
use crate::deployment::fold::system::{Origin, System};
use crate::deployment::rules::system::System as IntactSystem;
use crate::deployment::{Deployment, ImageChecksum};
use crate::disk::survey::identity::{Recognized, recognize};
use crate::disk::survey::{Home, Writer};
use crate::inspection::Disk;
use crate::machine::Event;
use crate::machine::record::{BootSettings, Hold, NodeChange};
use crate::model::ids::CommandId;
use crate::model::json::is_default;
use crate::node::Node;
use crate::order::{Part, Reset};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Storage {
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) disks: Disks,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) system: System,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) deployment: DeploymentParts,
}

impl Storage {
    /// Returns the previous deployment, if the event ends the way back to it.
    pub(crate) fn fold(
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
        self.deployment.root_disk = self.system.home().and_then(Home::disk).cloned().map(Box::new);
        None
    }

    pub(crate) fn mark_restored(&mut self, node: &Node) {
        self.system = std::mem::take(&mut self.system).restored(node);
        self.disks.is_erased = false;
    }

    pub(crate) fn intact<'a>(&'a self, node: &'a Node) -> Option<IntactSystem<'a>> {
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

    /// The deployment that is being replaced or removed, until a step may have destroyed it.
    pub(crate) fn previous_deployment(&self) -> Option<&Deployment> {
        self.system.previous().map(|(deployment, _)| deployment)
    }

    /// The previous deployment, if a return to it needs a boot.
    pub(crate) fn stopped_deployment(&self) -> Option<&Deployment> {
        self.previous_deployment().filter(|_| self.system.is_stopped())
    }

    /// Whether the node has left `active`, and its system is known to run as it did then.
    pub(crate) fn is_untouched(&self) -> bool {
        matches!(self.system.recorded(), System::Running(it) if it.boot_settings.is_some())
    }

    /// Whether the deployment comes from a backup, so that the machine may run another system.
    pub(crate) fn is_from_backup(&self) -> bool {
        matches!(self.system, System::Restored(_))
    }

    pub(crate) fn boot_settings_to_restore(&self) -> Option<BootSettings> {
        let System::Returning(installed) = self.system.recorded() else { return None };
        Some(installed.boot_settings.unwrap_or_default())
    }

    /// The digest that the checksum file listed for the node's deployment, or for the previous one.
    pub(crate) fn source_checksum(
        &self,
        node: &Node,
        deployment: CommandId,
    ) -> Option<&ImageChecksum> {
        if node.deployment.as_ref().is_some_and(|it| it.id == deployment) {
            return self.own_source_checksum();
        }
        self.system.previous().filter(|it| it.0.id == deployment)?.1
    }

    pub(crate) fn own_source_checksum(&self) -> Option<&ImageChecksum> {
        self.deployment.source_checksum.as_ref()
    }

    pub(crate) fn url_secrets(&self) -> &UrlSecrets {
        &self.deployment.url_secrets
    }

    /// The disk of the node's deployment.
    pub(crate) fn chosen_disk(&self) -> Option<&Disk> {
        self.deployment.root_disk.as_deref()
    }

    /// The disk of the node's deployment, if a system was written to it.
    pub(crate) fn written_disk(&self) -> Option<Disk> {
        let home = self.system.home()?.disk()?;
        let is_home =
            |it: &&Disk| recognize(home, &[], std::slice::from_ref(it)) == Recognized::At(0);
        self.chosen_disk().filter(is_home).cloned()
    }

    /// The disk that a new deployment takes over from the one that the node has.
    pub(crate) fn kept_disk(&self, node: &Node, reset: &Reset, new: &Deployment) -> Option<Disk> {
        let inherits = node.deployment.is_some() && reset.keeps(Part::RootDisk);
        let home = self.system.home().filter(|it| it.is_meant_by(&new.spec.root_device));
        home.filter(|_| inherits).and_then(Home::disk).cloned()
    }
}
