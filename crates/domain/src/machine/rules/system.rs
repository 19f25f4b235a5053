//! The system that is on a node's machine. The provision state does not determine it: a node in
//! `deploy failed` or `adopt failed` can have one that runs.

use crate::machine::{BootSettings, State};
use crate::model::ids::NodeId;
use crate::model::node::{DeployInterface, Deployment, Node, Plan, ProvisionState};

/// A system that no step has begun to overwrite.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct System<'a> {
    /// The deployment that installed it, or the description that an adoption gave.
    pub deployment: &'a Deployment,
    /// Whether it was adopted, so that the description may be incomplete.
    pub is_adopted: bool,
    /// Whether a plan may have stopped it.
    pub is_interrupted: bool,
}

impl State {
    /// The intact system on the node's machine, if one is known.
    #[must_use]
    pub fn system<'a>(&'a self, node: &'a Node) -> Option<System<'a>> {
        let parts = self.parts(node.id);
        let own = node.deployment.as_deref().filter(|_| node.provision.state.has_system());
        let deployment =
            parts.system.previous_deployment().or(own).or(parts.system.abandoned.as_deref())?;
        Some(System {
            deployment,
            is_adopted: parts.system.adopted == Some(deployment.id) || lacks_report(deployment),
            is_interrupted: parts.stopped_deployment().is_some()
                || parts.interruption.as_ref().is_some_and(|it| it.is_touched),
        })
    }

    /// Whether `abort` returns the node to `active`, with the deployment that it had there.
    #[must_use]
    pub fn can_revert(&self, node: &Node) -> bool {
        [ProvisionState::DeployFailed, ProvisionState::Error].contains(&node.provision.state)
            && self.parts(node.id).system.previous.is_some()
    }

    /// Whether the node has left `active`, and no step has stopped its system or changed what it
    /// boots. A conductor must record the end of this before it does either.
    #[must_use]
    pub fn is_system_untouched(&self, node: NodeId) -> bool {
        self.parts(node).is_untouched()
    }

    /// The settings with which to boot a system that `abort` has returned to.
    #[must_use]
    pub fn boot_settings_to_restore(&self, node: NodeId) -> Option<BootSettings> {
        self.parts(node).interruption.as_ref().filter(|it| it.is_reverted).map(|it| it.settings)
    }

    /// Whether the machine must be powered off if its plan ends now.
    pub(crate) fn is_held_by(&self, node: &Node, plan: &Plan) -> bool {
        node.is_held_by(plan) && !self.is_system_untouched(node.id)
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
