//! A machine's disks and the system on them.

use super::Change;
use super::disks::Disks;
use super::interruption::{self, Interruption};
use super::system::System;
use crate::deployment::rules::system::System as IntactSystem;
use crate::deployment::{DeployInterface, Deployment};
use crate::machine::Hold;
use crate::node::Node;

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Storage {
    pub(super) disks: Disks,
    pub(super) system: System,
    pub(super) interruption: Option<Interruption>,
}

impl Storage {
    pub(super) fn fold(
        &mut self,
        node: &mut Node,
        hold: Option<&Hold>,
        change: &Change<'_>,
    ) -> Option<Box<Deployment>> {
        let is_stopped = self.stopped_deployment().is_some();
        let ended = self.system.fold(node, &self.disks, hold, self.is_untouched(), change);
        interruption::fold(&mut self.interruption, node, is_stopped, change);
        self.disks.fold(node, change);
        ended
    }

    pub(super) fn mark_restored(&mut self, node: &Node) {
        self.system.is_from_backup = node.deployment.is_some();
        // The plan may have run further than the backup shows.
        let has_plan = node.current_step().is_some();
        self.interruption.iter_mut().for_each(|it| it.is_touched |= has_plan);
    }

    pub(super) fn intact<'a>(&'a self, node: &'a Node) -> Option<IntactSystem<'a>> {
        let own = node.deployment.as_deref().filter(|_| node.provision.state.has_system());
        let deployment = self.previous_deployment().or(own).or(self.system.abandoned.as_deref())?;
        Some(IntactSystem {
            deployment,
            is_adopted: self.system.adopted == Some(deployment.id) || lacks_report(deployment),
            is_interrupted: self.stopped_deployment().is_some()
                || self.interruption.as_ref().is_some_and(|it| it.is_touched),
        })
    }

    pub(super) fn previous_deployment(&self) -> Option<&Deployment> {
        self.system.previous_deployment()
    }

    fn stopped_deployment(&self) -> Option<&Deployment> {
        let is_touched = self.interruption.as_ref().is_some_and(|it| it.is_touched);
        self.previous_deployment().filter(|_| is_touched || self.system.was_stopped())
    }

    fn is_untouched(&self) -> bool {
        self.interruption.as_ref().is_some_and(|it| !it.is_touched)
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
