//! The rules of feature levels 1 to 7 for a machine's disks, its system and its tenants.
//!
//! Their logs must replay byte for byte, so nothing here may change. `is_legacy` chooses between
//! these rules and today's. [`convert`] and [`convert_tenancy`] convert a record when the level
//! rises.
#![expect(clippy::wildcard_enum_match_arm, reason = "a fold ignores the events of other subjects")]

mod conversion;
mod disks;
mod interruption;
mod root_disk;
mod system;
mod tenancy;

pub(crate) use self::conversion::{convert, lost_disk};
pub(crate) use self::disks::Disks;
pub(crate) use self::interruption::Interruption;
pub(crate) use self::system::{Previous, Replaced, System};
pub(crate) use self::tenancy::{EarlierUsers, Tenancy, convert_tenancy, end_tenancy};
use crate::machine::record::{DiskFacts, NodeChange, StorageRecord};
use crate::machine::rules::system::System as IntactSystem;
use crate::machine::{BootSettings, Hold, State};
use crate::model::Invalid;
use crate::model::ids::CommandId;
use crate::model::node::{DeployInterface, Deployment, Disk, ImageChecksum, Node};
use crate::model::order::Terms;
use crate::model::url_secrets::UrlSecrets;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Storage {
    pub(crate) disks: Disks,
    pub(crate) system: System,
    pub(crate) interruption: Option<Interruption>,
}

impl StorageRecord for Storage {
    fn fold(
        &mut self,
        node: &mut Node,
        hold: Option<&Hold>,
        change: &NodeChange<'_>,
    ) -> Option<Box<Deployment>> {
        let is_stopped = self.stopped_deployment().is_some();
        let ended = self.system.fold(node, &self.disks, hold, self.is_untouched(), change);
        interruption::fold(&mut self.interruption, node, is_stopped, change);
        self.disks.fold(node, change);
        ended
    }

    fn mark_restored(&mut self, node: &Node) {
        self.system.is_from_backup = node.deployment.is_some();
        // The plan may have run further than the backup shows.
        let has_plan = node.current_step().is_some();
        self.interruption.iter_mut().for_each(|it| it.is_touched |= has_plan);
    }

    fn disks(&self) -> DiskFacts<'_> {
        let disks = &self.disks;
        DiskFacts {
            protected: &disks.protected,
            await_confirmation: disks.await_confirmation,
            survey: disks.survey.as_deref(),
            remaining_survey: disks.survey.as_deref().or(disks.unaffected.as_deref()),
            missing: &disks.missing,
            previewed: disks.previewed.as_deref(),
        }
    }

    fn intact<'a>(&'a self, node: &'a Node) -> Option<IntactSystem<'a>> {
        let own = node.deployment.as_deref().filter(|_| node.provision.state.has_system());
        let deployment = self.previous_deployment().or(own).or(self.system.abandoned.as_deref())?;
        Some(IntactSystem {
            deployment,
            is_adopted: self.system.adopted == Some(deployment.id) || lacks_report(deployment),
            is_interrupted: self.stopped_deployment().is_some()
                || self.interruption.as_ref().is_some_and(|it| it.is_touched),
        })
    }

    fn previous_deployment(&self) -> Option<&Deployment> {
        self.system.previous_deployment()
    }

    fn stopped_deployment(&self) -> Option<&Deployment> {
        let is_touched = self.interruption.as_ref().is_some_and(|it| it.is_touched);
        self.previous_deployment().filter(|_| is_touched || self.system.was_stopped())
    }

    fn is_untouched(&self) -> bool {
        self.interruption.as_ref().is_some_and(|it| !it.is_touched)
    }

    fn is_from_backup(&self) -> bool {
        self.system.is_from_backup
    }

    fn boot_settings_to_restore(&self) -> Option<BootSettings> {
        self.interruption.as_ref().filter(|it| it.is_reverted).map(|it| it.settings)
    }

    fn source_checksum(&self, node: &Node, deployment: CommandId) -> Option<&ImageChecksum> {
        self.system.source_checksum_of(node, deployment)
    }

    fn own_source_checksum(&self) -> Option<&ImageChecksum> {
        self.system.source_checksum.as_ref()
    }

    fn url_secrets(&self) -> &UrlSecrets {
        &self.system.url_secrets
    }

    fn chosen_disk(&self) -> Option<&Disk> {
        self.system.root_disk.as_ref()
    }

    fn written_disk(&self, state: &State, node: &Node) -> Option<Disk> {
        self.system.written_disk(node, state.feature_level)
    }

    fn kept_disk(
        &self,
        state: &State,
        node: &Node,
        terms: &Terms,
        new: &Deployment,
    ) -> Result<Option<Disk>, Invalid> {
        root_disk::kept(&self.system, state, node, terms, new)
    }
}

/// Recognizes most adoptions from below feature level 7, which did not mark them.
fn lacks_report(deployment: &Deployment) -> bool {
    // A request can skip the step that makes the report.
    if deployment.spec.deploy_steps.iter().any(|step| step.priority == 0) {
        return false;
    }
    match deployment.spec.deploy_interface {
        DeployInterface::Direct => deployment.write.is_none(),
        DeployInterface::Bootc => deployment.install.is_none(),
        DeployInterface::Anaconda => deployment.ks_template.is_none(),
        DeployInterface::CustomAgent => {
            deployment.spec.image.is_none() && deployment.spec.deploy_steps.is_empty()
        }
        DeployInterface::Noop => true,
        DeployInterface::Ansible
        | DeployInterface::Ramdisk
        | DeployInterface::Fake
        | DeployInterface::Autodetect => false,
    }
}
