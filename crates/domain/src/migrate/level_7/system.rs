//! The system on the machine's disks. Writes `deployment` and `machine.staged`.

use serde::Deserialize;

use super::disks::Disks;
use crate::boot::url_secrets::UrlSecrets;
use crate::deployment::fold::fold_status;
use crate::deployment::{Deployment, ImageChecksum};
use crate::disk::survey::identity::{Recognized, recognize};
use crate::inspection::Disk;
use crate::machine::{Event, Hold};
use crate::migrate::level_7::{Change, LEVEL_7};
use crate::model::FeatureLevel;
use crate::model::ids::CommandId;
use crate::node::{Node, ProvisionState};
use crate::plan::{PlanKind, Step, StepResult};

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct System {
    /// The disk that the deployment writes to.
    pub(super) root_disk: Option<Disk>,
    /// Whether a system was written to that disk, so that a rebuild must stay on it.
    pub(super) keeps_root_disk: bool,
    /// The digest that the checksum file listed, for an image that the agent downloads itself.
    pub(super) source_checksum: Option<ImageChecksum>,
    /// The deployment that is being replaced or removed, until a step may have destroyed it.
    pub(super) previous: Option<Box<Previous>>,
    /// Whether the deployment comes from a backup, so that the machine may run another system.
    pub(super) is_from_backup: bool,
    pub(super) url_secrets: UrlSecrets,
    /// From feature level 7, what remains known of `previous` until the node is `active` again.
    pub(super) replaced: Option<Replaced>,
    /// From feature level 7, the id of the last deployment that an adoption has described.
    pub(super) adopted: Option<CommandId>,
    /// From feature level 7, the system of a failed adoption that the node no longer has as its
    /// deployment, until a step may have destroyed it or the node is `available`.
    pub(super) abandoned: Option<Box<Deployment>>,
}

/// The state that `abort` restores if a rebuild or undeployment has destroyed nothing. The names
/// are stored.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(super) struct Previous {
    deployment: Option<Box<Deployment>>,
    root_disk: Option<Disk>,
    pub(super) source_checksum: Option<ImageChecksum>,
    /// Whether a step that stops it has started. The node's `Interruption` is more exact.
    was_stopped: bool,
}

/// The system that a rebuild replaces. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Default, Deserialize)]
#[serde(default)]
pub(super) struct Replaced {
    /// The system's disk, and those of failed attempts since. Empty if they are not known.
    pub(super) disks: Vec<Disk>,
    /// Whether an agent wrote it. An adopted system may be on any disk.
    pub(super) was_written: bool,
}

impl System {
    /// Returns the previous deployment, if the event ends the way back to it.
    pub(super) fn fold(
        &mut self,
        node: &mut Node,
        disks: &Disks,
        hold: Option<&Hold>,
        is_untouched: bool,
        change: &Change<'_>,
    ) -> Option<Box<Deployment>> {
        let replaced = self.replaced().filter(|_| change.level >= LEVEL_7);
        self.fold_adoption(node, change);
        let ended = self.fold_previous(node, hold, is_untouched, change);
        self.fold_replaced(node, replaced, change);
        if !self.survives_raid_step(node, disks, change) {
            self.fold_root_disk(node, change);
        }
        match change.event() {
            Event::DeploymentRequested { deployment } => {
                node.deployment = Some(deployment.clone());
                self.source_checksum = None;
                self.is_from_backup = false;
            }
            Event::DeploymentCleared {} => {
                node.deployment = None;
                self.source_checksum = None;
            }
            Event::SourceResolved { checksum } => self.source_checksum = Some(checksum.clone()),
            Event::UrlSecretChosen { deployment, secret } => {
                let previous = self.previous_deployment().map(|it| it.id);
                self.url_secrets.set(*deployment, secret, previous);
            }
            Event::StagingRequested { deployment } => node.deployment = Some(deployment.clone()),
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
        follow_root_volume(node, change);
        self.is_from_backup &= node.deployment.is_some();
        ended
    }

    fn fold_adoption(&mut self, node: &Node, change: &Change<'_>) {
        if change.level < LEVEL_7 {
            return;
        }
        match change.event() {
            Event::ProvisionStateChanged { to: ProvisionState::Adopting, .. } => {
                self.adopted = node.deployment.as_ref().map(|it| it.id);
                self.abandoned = None;
            }
            Event::DeploymentCleared {} if node.provision.state == ProvisionState::AdoptFailed => {
                self.abandoned.clone_from(&node.deployment);
            }
            Event::ProvisionStateChanged { to: ProvisionState::Available, .. } => {
                self.abandoned = None;
            }
            _ if change.may_start_writing(node) => self.abandoned = None,
            _ => {}
        }
    }

    fn fold_previous(
        &mut self,
        node: &mut Node,
        hold: Option<&Hold>,
        is_untouched: bool,
        change: &Change<'_>,
    ) -> Option<Box<Deployment>> {
        let event = change.event();
        let records_systems = change.level >= LEVEL_7;
        let is_active = node.provision.state == ProvisionState::Active;
        let is_replaced = match event {
            Event::DeploymentRequested { .. } => is_active,
            Event::ProvisionStateChanged { to: ProvisionState::Deleting, .. } => {
                is_active || (records_systems && node.provision.state.has_system())
            }
            _ => false,
        };
        let started = change.step(node).filter(|_| matches!(event, Event::StepStarted { .. }));
        let (stops, destroys) = if records_systems {
            let destroys = change.may_start_writing(node);
            (started.is_some_and(Step::touches_machine) && !is_untouched && !destroys, destroys)
        } else {
            let stops = started.is_some_and(|it| *it == Step::Deploy || it.network().is_some());
            (stops, started.is_some_and(Step::touches_machine))
        };
        // After a restore, the plan may have run further than the backup shows.
        let is_unknown = hold.is_some_and(|hold| hold.has_work)
            && (!records_systems || node.current_step().is_some());
        let has_ended = matches!(
            event,
            Event::DeploymentCleared {}
                | Event::ProvisionStateChanged { to: ProvisionState::Active, .. }
        );
        if is_replaced {
            self.previous = Some(Box::new(Previous {
                deployment: node.deployment.clone(),
                root_disk: self.written_disk(node, change.level),
                source_checksum: self.source_checksum.clone(),
                was_stopped: !is_active && !is_untouched,
            }));
        } else if stops {
            self.previous.iter_mut().for_each(|it| it.was_stopped = true);
        } else if destroys || is_unknown || has_ended {
            // From here on, the system's disk is the one that the rebuild has chosen.
            let ended = self.previous.take()?;
            self.keeps_root_disk |= self.root_disk.is_some();
            return ended.deployment;
        } else if let Some(previous) =
            self.previous.take_if(|_| matches!(event, Event::DeploymentReverted {}))
        {
            node.deployment = previous.deployment;
            self.keeps_root_disk = previous.root_disk.is_some();
            self.root_disk = previous.root_disk;
            self.source_checksum = previous.source_checksum;
        }
        None
    }

    /// `replaced` is the value from before the event.
    fn fold_replaced(&mut self, node: &Node, replaced: Option<Replaced>, change: &Change<'_>) {
        let has_ended = matches!(
            change.event(),
            Event::DeploymentCleared {}
                | Event::DeploymentReverted {}
                | Event::ProvisionStateChanged { to: ProvisionState::Active, .. }
        );
        let mut replaced = replaced.filter(|_| self.previous.is_none() && !has_ended);
        if let Some(replaced) = &mut replaced
            && change.ends_root_disk(node)
        {
            let attempted = self.written_disk(node, change.level);
            replaced.disks.extend(attempted.filter(|it| !replaced.disks.contains(it)));
        }
        self.replaced = replaced;
    }

    /// The system that the node's deployment replaces.
    pub(super) fn replaced(&self) -> Option<Replaced> {
        let Some(previous) = &self.previous else { return self.replaced.clone() };
        Some(Replaced {
            disks: previous.root_disk.iter().cloned().collect(),
            was_written: previous.deployment.as_ref().is_some_and(|it| it.write.is_some()),
        })
    }

    /// From feature level 7, whether the event completes a change of volumes that has neither
    /// affected the root disk, nor made another for the system that is yet to be written.
    fn survives_raid_step(&self, node: &Node, disks: &Disks, change: &Change<'_>) -> bool {
        let Some(StepResult::Volumes(volumes)) = change.result() else { return false };
        let unaffected = disks.reported_as_unaffected().unwrap_or_default();
        let is_unaffected = |disk| matches!(recognize(disk, &[], &unaffected), Recognized::At(_));
        let stays =
            volumes.root_device.is_none() && self.root_disk.as_ref().is_some_and(is_unaffected);
        change.level >= LEVEL_7 && (stays || node.keeps_system_volume())
    }

    fn fold_root_disk(&mut self, node: &Node, change: &Change<'_>) {
        match (change.event(), change.result()) {
            _ if change.ends_root_disk(node) => {
                self.root_disk = None;
                self.keeps_root_disk = false;
            }
            (Event::RootDiskChosen { disk, is_kept, .. }, _) => {
                self.root_disk = Some(Disk::clone(disk));
                self.keeps_root_disk = *is_kept;
            }
            (Event::PlanStarted { .. }, _) if self.root_disk.is_none() => {
                self.root_disk = self.written_disk(node, change.level);
                self.keeps_root_disk = self.root_disk.is_some();
            }
            (Event::ProvisionStateChanged { to: ProvisionState::Active, .. }, _)
            | (_, Some(StepResult::Written(_) | StepResult::Installed(_))) => {
                self.keeps_root_disk = self.root_disk.is_some();
            }
            _ => {}
        }
    }

    /// The disk that the node's deployment was written to. The agents of version 0.1.0 report only
    /// its name, which is valid for the inventory of the same boot.
    pub(super) fn written_disk(&self, node: &Node, level: FeatureLevel) -> Option<Disk> {
        if self.root_disk.is_some() {
            return self.root_disk.clone().filter(|_| self.keeps_root_disk);
        }
        node.plan.as_ref().filter(|plan| plan.kind == PlanKind::Deploy)?;
        let deployment = node.deployment.as_ref()?;
        // ironic-python-agent reports no memory use, and its inventory is that of another boot.
        let written =
            deployment.write.as_ref().filter(|it| it.agent_peak_rss_bytes > 0 || level < LEVEL_7);
        let written = written.map(|it| &it.device);
        let name = written.or_else(|| deployment.install.as_ref().map(|it| &it.device))?;
        node.disks().iter().find(|disk| disk.name == *name).cloned()
    }

    /// The disk that holds the node's system, and the deployment that put it there.
    pub(super) fn system_disk<'a>(
        &'a self,
        node: &'a Node,
        level: FeatureLevel,
    ) -> Option<(Disk, &'a Deployment)> {
        let previous = || {
            self.previous.as_ref().and_then(|it| it.root_disk.clone().zip(it.deployment.as_deref()))
        };
        self.written_disk(node, level).zip(node.deployment.as_deref()).or_else(previous)
    }

    pub(super) fn previous_deployment(&self) -> Option<&Deployment> {
        self.previous.as_ref()?.deployment.as_deref()
    }

    pub(super) fn was_stopped(&self) -> bool {
        self.previous.as_ref().is_some_and(|it| it.was_stopped)
    }
}

/// From feature level 7, a deployment without hints of its own gets those that a RAID step has set
/// on the node before the write.
fn follow_root_volume(node: &mut Node, change: &Change<'_>) {
    if let Some(StepResult::Volumes(volumes)) = change.result()
        && volumes.root_device.as_ref().is_some_and(|it| !it.is_empty())
        && change.level >= LEVEL_7
        && !node.keeps_system_volume()
        && let Some(deployment) = node.deployment.as_mut().filter(|it| it.spec.uses_disks())
        && (deployment.hinted_by_node || deployment.spec.root_device.is_empty())
    {
        deployment.spec.root_device = node.spec.root_device().unwrap_or_default();
        deployment.hinted_by_node = !deployment.spec.root_device.is_empty();
    }
}
