//! The machine's disks. Writes `inventory`, `raid` and `machine.volumes`.

use std::sync::Arc;

use crate::disk::fold::place;
use crate::disk::selection::{Hints, has_operator, selected};
use crate::disk::survey::identity::is_volume;
use crate::disk::survey::{PreviewedDisks, Survey};
use crate::disk::{DiskHints, DiskPolicy, Volumes};
use crate::inspection::Disk;
use crate::machine::Event;
use crate::migrate::level_7::{Change, LEVEL_6, LEVEL_7};
use crate::model::FeatureLevel;
use crate::node::{Node, NodeSpec, ProvisionState};
use crate::plan::{Step, StepResult};

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Disks {
    /// The protection entries that name a position, such as `/dev/sdb`, each with the disk that was
    /// first seen there.
    pub(super) protected: Vec<(Hints, Disk)>,
    /// Whether the running order came with a preview, whose disks no agent has confirmed yet.
    pub(super) await_confirmation: bool,
    /// The last survey, from feature level 7.
    pub(super) survey: Option<Arc<Survey>>,
    /// The disks of earlier surveys that it lacks.
    pub(super) missing: Vec<Disk>,
    /// After a change of volumes and until the next survey, the disks that it has not affected.
    pub(super) unaffected: Option<Arc<Survey>>,
    /// The fates to which the running order is held.
    pub(super) previewed: Option<Box<PreviewedDisks>>,
}

impl Disks {
    pub(super) fn fold(&mut self, node: &mut Node, change: &Change<'_>) {
        match change.event() {
            Event::InventoryRecorded { inventory } => {
                node.inventory = Some(inventory.clone());
                self.await_confirmation = false;
                self.unaffected = None;
                self.identify_protected(&node.spec, node, change.level);
            }
            Event::NodeUpdated { spec, .. } => self.identify_protected(spec, node, change.level),
            Event::PlanStarted { .. } => self.identify_protected(&node.spec, node, change.level),
            Event::PreviewConfirmed { .. } => self.await_confirmation = !node.disks().is_empty(),
            Event::DisksSurveyed { survey, missing, .. } => {
                self.survey = Some(Arc::clone(survey));
                self.missing.clone_from(missing);
                self.unaffected = None;
                self.identify_protected(&node.spec, node, change.level);
            }
            Event::DisksPreviewed { previewed } => self.previewed = Some(previewed.clone()),
            _ => {}
        }
        // After a RAID step, the machine has other disks than the preview could show.
        match change.result() {
            Some(StepResult::Raid(arrays)) => {
                node.raid.clone_from(arrays);
                self.previewed = None;
            }
            Some(StepResult::Volumes(result)) => {
                fold_volumes(node, result, change.level);
                if result.has_changed {
                    let unaffected = self.survey.take().filter(|it| it.is_outdated);
                    self.missing.retain(|disk| unaffected.is_some() || !is_volume(disk));
                    self.unaffected = unaffected.filter(|it| !it.disks.is_empty());
                    self.previewed = None;
                }
            }
            _ => {}
        }
        let state = change.state_after(node);
        self.await_confirmation &= state.is_transient();
        // A cleaning that leads into a deployment passes `available`.
        let continues = state == ProvisionState::Available && node.deployment.is_some();
        self.previewed.take_if(|_| !state.is_transient() && !continues);
    }

    /// The disks to which the running RAID step has reduced the survey.
    pub(super) fn reported_as_unaffected(&self) -> Option<Vec<Disk>> {
        self.survey.as_ref().filter(|it| it.is_outdated).map(|it| it.plain_disks())
    }

    fn identify_protected(&mut self, spec: &NodeSpec, node: &Node, level: FeatureLevel) {
        let Ok(policy) = DiskPolicy::of(spec) else { return };
        let disks =
            self.survey.as_ref().map_or_else(|| node.disks().to_vec(), |it| it.plain_disks());
        self.protected.retain(|(entry, _)| policy.skip.contains(entry));
        for entry in policy.skip {
            let is_position = !place(&entry, &Disk::default()).is_empty()
                && DiskHints::parse("", &entry).is_ok_and(|hints| hints.name_one_disk());
            let mut found = if is_position { selected(&entry, &disks) } else { Vec::new() };
            let bound = self.protected.iter().filter(|(known, _)| *known == entry);
            let places: Vec<_> = bound.map(|(_, disk)| place(&entry, disk)).collect();
            if has_operator(&entry) && level >= LEVEL_7 {
                found.retain(|disk| !places.contains(&place(&entry, disk)));
            } else if has_operator(&entry) || found.len() > 1 || !places.is_empty() {
                found.clear();
            }
            self.protected.extend(found.into_iter().map(|disk| (entry.clone(), disk.clone())));
        }
    }
}

/// After a change of volumes the machine has other disks, which the next agent reports. If volumes
/// are created before that, the step needs the protected disks.
fn fold_volumes(node: &mut Node, result: &Volumes, level: FeatureLevel) {
    node.machine.volumes.clone_from(&result.volumes);
    let reach = if level >= LEVEL_7 { usize::MAX } else { 1 };
    let creates_next = node.current_step().is_some_and(|(plan, index, _)| {
        plan.steps.iter().skip(index + 1).take(reach).any(|next| next.step == Step::CreateVolumes)
    });
    let mut remaining = Vec::new();
    if creates_next && level >= LEVEL_6 {
        let policy = DiskPolicy::of(&node.spec).unwrap_or_default();
        remaining.extend(node.disks().iter().filter(|disk| policy.skips(disk)).cloned());
    }
    if let Some(inventory) = node.inventory.as_mut().filter(|_| result.has_changed) {
        inventory.disks = remaining;
        node.raid.clear();
    }
}
