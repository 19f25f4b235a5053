//! The system that is on a node's machine. The provision state does not determine it: a node in
//! `deploy failed` or `adopt failed` can have one that runs.

use std::time::Duration;

use crate::deployment::Deployment;
use crate::inspection::Disk;
use crate::machine::record::Storage;
use crate::machine::{BootSettings, State};
use crate::model::ids::NodeId;
use crate::model::{Cause, Reason, Topic};
use crate::node::{Node, ProvisionState};
use crate::plan::Plan;
use crate::site::settings::SHUTDOWN_SECONDS;

/// A system that no step has begun to overwrite.
#[derive(Debug, Clone, Copy)]
pub struct System<'a> {
    /// The deployment that installed it, or the description that an adoption gave.
    pub deployment: &'a Deployment,
    /// Whether it was adopted, so that the description may be incomplete.
    pub is_adopted: bool,
    /// Whether a plan may have stopped it.
    pub is_interrupted: bool,
}

impl State {
    pub(crate) fn storage(&self, node: NodeId) -> &Storage {
        &self.parts(node).storage
    }

    /// The intact system on the node's machine, if one is known.
    #[must_use]
    pub fn system<'a>(&'a self, node: &'a Node) -> Option<System<'a>> {
        self.storage(node.id).intact(node)
    }

    /// Why an order for several nodes must not stop or erase this one: a cause, and a predicate that
    /// rollouts store.
    pub(crate) fn set_aside(
        &self,
        node: &Node,
        includes_protected: bool,
    ) -> Option<(Cause, &'static str)> {
        if node.spec.protected.is_some() && !includes_protected {
            return Some((Cause::NodeProtected, "is protected"));
        }
        let is_unrecorded =
            node.deployment.is_none() || node.provision.state == ProvisionState::AdoptFailed;
        (is_unrecorded && self.system(node).is_some())
            .then_some((Cause::SystemNotAdopted, "has a system that is not adopted"))
    }

    /// Whether `abort` returns the node to `active`, with the deployment that it had there.
    #[must_use]
    pub fn can_revert(&self, node: &Node) -> bool {
        self.has_failed_before_writing(node)
            && !self.warnings(node.id).contains_key(&Topic::SystemDisk)
    }

    /// The finding for which `abort` does not return to the system.
    pub(crate) fn lost_system(&self, node: &Node) -> Option<String> {
        let warning = self.warnings(node.id).get(&Topic::SystemDisk).cloned();
        warning.or_else(|| {
            let disk = self.lost_disk(node)?;
            Some(format!("its disk {disk} is gone; rebuild the node, or reconnect it and `adopt`"))
        })
    }

    /// The system's disk, if a rebuild has failed for lack of it. Converted data has no warning.
    fn lost_disk(&self, node: &Node) -> Option<&Disk> {
        self.failure_reason(node.id).filter(|it| *it == Reason::RootDiskChanged.as_str())?;
        let storage = self.storage(node.id);
        let own = storage.system.home()?.disk()?.id_hint()?;
        storage.disks.missing.iter().find(|it| it.id_hint().as_ref() == Some(&own))
    }

    /// Whether a rebuild or an undeployment has failed, and has left the previous system as it was.
    #[must_use]
    pub fn has_failed_before_writing(&self, node: &Node) -> bool {
        [ProvisionState::DeployFailed, ProvisionState::Error].contains(&node.provision.state)
            && self.storage(node.id).previous_deployment().is_some()
    }

    /// Whether the node has left `active`, and no step has stopped its system or changed what it
    /// boots. A conductor must record the end of this before it does either.
    #[must_use]
    pub fn is_system_untouched(&self, node: NodeId) -> bool {
        self.storage(node).is_untouched()
    }

    /// The settings with which to boot a system that `abort` has returned to.
    #[must_use]
    pub fn boot_settings_to_restore(&self, node: NodeId) -> Option<BootSettings> {
        self.storage(node).boot_settings_to_restore()
    }

    /// The time that the node's system gets to shut down, before its power is cut.
    #[must_use]
    pub fn shutdown_time(&self, node: &Node) -> Duration {
        let of_site =
            || Duration::from_secs(self.site.setting(SHUTDOWN_SECONDS).unwrap_or_default());
        node.spec.shutdown_time().ok().flatten().unwrap_or_else(of_site)
    }

    /// Whether the machine must be powered off if its plan ends now.
    pub(crate) fn is_held_by(&self, node: &Node, plan: &Plan) -> bool {
        node.is_held_by(plan) && !self.is_system_untouched(node.id)
    }
}
