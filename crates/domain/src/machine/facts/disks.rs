//! Folds a node's root disk and protected disks.

use crate::machine::{Event, Facts};
use crate::model::Topic;
use crate::model::disks::selected;
use crate::model::node::{
    Disk, DiskHints, DiskPolicy, FirmwareStep, Node, PlanKind, ProvisionState, StepResult,
};

impl Facts {
    /// The disk that holds the node's system. Older agents only report its name, which is valid
    /// for the inventory of the same boot.
    pub(crate) fn used_root_disk(&self, node: &Node) -> Option<Disk> {
        if self.root_disk.is_some() {
            return self.root_disk.clone().filter(|_| self.keeps_root_disk);
        }
        node.plan.as_ref().filter(|plan| plan.kind == PlanKind::Deploy)?;
        let deployment = node.deployment.as_ref()?;
        let written = deployment.write.as_ref().map(|it| &it.device);
        let name = written.or_else(|| deployment.install.as_ref().map(|it| &it.device))?;
        node.disks().iter().find(|disk| disk.name == *name).cloned()
    }

    /// `node` is as it was before the event.
    pub(super) fn fold_root_disk(&mut self, node: &Node, event: &Event) {
        let result =
            if let Event::StepCompleted { result, .. } = event { Some(&**result) } else { None };
        let is_obsolete = matches!(
            event,
            Event::DeploymentRequested { .. }
                | Event::DeploymentCleared {}
                | Event::StagingEnded { .. }
        ) || result.is_some_and(|result| replaces_volumes(node, result));
        if is_obsolete {
            self.root_disk = None;
            self.keeps_root_disk = false;
            self.warnings.remove(&Topic::ConfigDrive);
        } else if let Event::RootDiskChosen { disk, is_kept } = event {
            self.root_disk = Some((**disk).clone());
            self.keeps_root_disk = *is_kept;
        } else if matches!(event, Event::PlanStarted { .. }) && self.root_disk.is_none() {
            self.root_disk = self.used_root_disk(node);
            self.keeps_root_disk = self.root_disk.is_some();
        } else if matches!(result, Some(StepResult::Written(_) | StepResult::Installed(_)))
            || matches!(event, Event::ProvisionStateChanged { to: ProvisionState::Active, .. })
        {
            self.keeps_root_disk = self.root_disk.is_some();
        }
    }

    pub(super) fn learn_protected_disks(&mut self, node: &Node) {
        let Ok(policy) = DiskPolicy::of(&node.spec) else { return };
        self.protected_disks.retain(|(entry, _)| policy.skip.contains(entry));
        for entry in policy.skip {
            let is_position =
                ["name", "hctl", "by_path"].iter().any(|key| entry.contains_key(*key))
                    && entry.values().all(|value| !value.contains('<'))
                    && DiskHints::parse("", &entry).is_ok_and(|hints| hints.name_one_disk());
            let is_new = self.protected_disks.iter().all(|(known, _)| *known != entry);
            if is_position
                && is_new
                && let [disk] = selected(&entry, node.disks())[..]
            {
                self.protected_disks.push((entry, disk.clone()));
            }
        }
    }
}

/// Whether the running step has deleted volumes, or has made a root volume.
fn replaces_volumes(node: &Node, result: &StepResult) -> bool {
    let StepResult::Volumes(volumes) = result else { return false };
    let step =
        node.current_step().and_then(|(.., it)| FirmwareStep::read(it.step.asked()?).ok()?);
    let deletes = node.plan.as_ref().is_some_and(|plan| plan.kind == PlanKind::Deploy)
        && matches!(step, Some(FirmwareStep::ApplyRaid(raid)) if raid.delete_existing);
    volumes.has_changed && (deletes || volumes.root_device.is_some())
}
