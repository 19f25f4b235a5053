//! The node's deployment. Writes `deployment` and `machine.staged`.

pub(crate) mod inheritance;
pub(crate) mod source_rights;
pub(crate) mod system;

use serde::{Deserialize, Serialize};

use self::system::System;
use crate::boot::url_secrets::UrlSecrets;
use crate::deployment::{Deployment, ImageChecksum, InstallerReport};
use crate::inspection::Disk;
use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::model::json::is_default;
use crate::node::Node;
use crate::plan::{PlanKind, Step, StepResult};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DeploymentParts {
    /// The disk that it writes to.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) root_disk: Option<Box<Disk>>,
    /// The disk of the system before, if it writes to another.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) left_disk: Option<Box<Disk>>,
    /// The digest that the checksum file listed, for an image that the agent downloads itself.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) source_checksum: Option<ImageChecksum>,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) url_secrets: UrlSecrets,
}

impl DeploymentParts {
    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    pub(crate) fn fold(&mut self, node: &mut Node, system: &System, change: &NodeChange<'_>) {
        if change.replaces_deployment() {
            self.source_checksum = None;
            self.left_disk = None;
        }
        if needs_new_choice(node, system, change) {
            self.root_disk = None;
        }
        match change.event() {
            Event::DeploymentRequested { deployment } | Event::StagingRequested { deployment } => {
                node.deployment = Some(deployment.clone());
            }
            Event::DeploymentCleared {} => node.deployment = None,
            Event::RootDiskChosen { disk, left, .. } => {
                self.root_disk = Some(Box::new(Disk::clone(disk)));
                self.left_disk = self.left_disk.take().or_else(|| left.clone());
            }
            Event::SourceResolved { checksum } => self.source_checksum = Some(checksum.clone()),
            Event::UrlSecretChosen { deployment, secret } => {
                self.url_secrets.set(*deployment, secret, system.previous().map(|it| it.0.id));
            }
            Event::StagingEnded { image } => {
                node.deployment = None;
                node.machine.staged = image.clone().or_else(|| node.machine.staged.take());
            }
            Event::PlanStarted { plan }
                if ![PlanKind::Inspect, PlanKind::Stage].contains(&plan.kind) =>
            {
                node.machine.staged = None;
            }
            Event::StepStarted { .. } if change.step(node) == Some(&Step::WriteImage) => {
                node.machine.staged = None;
            }
            _ => node.deployment.iter_mut().for_each(|it| fold_status(it, change)),
        }
        follow_node_hints(node, change);
    }
}

/// Whether the request or the disks have changed, so that the root disk is chosen again.
#[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
fn needs_new_choice(node: &Node, system: &System, change: &NodeChange<'_>) -> bool {
    let has_other_disks = match change.event() {
        // ironic-python-agent has not found the disk.
        Event::DisksSurveyed { survey, .. } => survey.is_outdated,
        _ => {
            matches!(change.result(), Some(StepResult::Volumes(it)) if it.has_changed)
                || change.replaces_arrays(node)
                || (change.completes_erasure(node) && !system.is_replaced())
        }
    };
    let is_unwritten = || !node.keeps_system_volume() && !node.provision.state.has_system();
    change.replaces_deployment() || (has_other_disks && is_unwritten())
}

/// A deployment without hints of its own gets those that a RAID step has left on the node before
/// the write.
fn follow_node_hints(node: &mut Node, change: &NodeChange<'_>) {
    if let Some(StepResult::Volumes(volumes)) = change.result()
        && volumes.root_device.is_some()
        && !node.keeps_system_volume()
        && let Some(deployment) = node.deployment.as_mut().filter(|it| it.spec.uses_disks())
        && (deployment.hinted_by_node || deployment.spec.root_device.is_empty())
    {
        deployment.spec.root_device = node.spec.root_device().unwrap_or_default();
        deployment.hinted_by_node = !deployment.spec.root_device.is_empty();
    }
}

/// Adds to a deployment what its steps and its system report.
#[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
pub(crate) fn fold_status(deployment: &mut Deployment, change: &NodeChange<'_>) {
    match change.event() {
        Event::InstanceBooted { addresses } => deployment.addresses = Some(addresses.clone()),
        Event::InstallerReported { status, message } => {
            let report =
                InstallerReport { status: *status, message: message.clone(), at: change.at() };
            deployment.installer = Some(Box::new(report));
        }
        Event::AgentReset {} => deployment.installer = None,
        Event::ImageDigestRecorded { digest } => {
            deployment.image.iter_mut().for_each(|image| image.raw_hash_value.clone_from(digest));
        }
        _ => {}
    }
    match change.result() {
        Some(StepResult::Image(image)) => deployment.image = Some(image.clone()),
        Some(StepResult::Written(report)) => deployment.write = Some(report.clone()),
        Some(StepResult::Pinned(container)) => deployment.container = Some(container.clone()),
        Some(StepResult::Installed(report)) => deployment.install = Some(Box::new(report.clone())),
        Some(StepResult::Kickstart(template)) => deployment.ks_template = Some(template.clone()),
        _ => {}
    }
}
