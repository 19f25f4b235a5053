//! The machine's disks. Writes `inventory`, `raid` and `machine.volumes`.

pub(crate) mod erasure;
pub(crate) mod storage;

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::disk::selection::{Hints, has_operator, selected};
use crate::disk::survey::{Location, PreviewedDisks, RootVolume, Source, Survey};
use crate::disk::{DiskHints, DiskPolicy};
use crate::inspection::Disk;
use crate::machine::Event;
use crate::machine::record::NodeChange;
use crate::model::json::is_default;
use crate::node::{Node, NodeSpec, ProvisionState};
use crate::plan::progress::Checkpoint;
use crate::plan::{Step, StepResult};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Disks {
    /// The protection entries that name a position, such as `/dev/sdb`, each with the disk that was
    /// first seen there.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) protected: Vec<(Hints, Disk)>,
    /// Whether the running order came with a preview, whose disks no agent has confirmed yet.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) await_confirmation: bool,
    /// The last survey.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) survey: Option<Arc<Survey>>,
    /// The disks of earlier surveys that it lacks, until an erase report has named them.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) missing: Vec<Disk>,
    /// Whether no system has had the machine since its disks were last erased.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) is_erased: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) root_volume: Option<Box<RootVolume>>,
    /// The fates to which the running order is held.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) previewed: Option<Box<PreviewedDisks>>,
}

impl Disks {
    /// The disks and arrays that agents have seen since the last inspection or cleaning.
    pub(crate) fn known(&self, node: &Node) -> Vec<Disk> {
        let Some(survey) = self.surveyed() else { return [node.disks(), &self.missing].concat() };
        let own = survey.disks.iter().filter(|it| it.location != Location::Bmc).map(|it| &it.disk);
        own.chain(&self.missing).cloned().collect()
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "other events change none of this")]
    pub(crate) fn fold(&mut self, node: &mut Node, change: &NodeChange<'_>) {
        match change.event() {
            Event::InventoryRecorded { inventory } => {
                node.inventory = Some(inventory.clone());
                self.await_confirmation = false;
                self.identify_protected(&node.spec, node);
            }
            Event::NodeUpdated { spec, .. } => self.identify_protected(spec, node),
            Event::PlanStarted { .. } => self.identify_protected(&node.spec, node),
            Event::PreviewConfirmed { .. } => self.await_confirmation = !node.disks().is_empty(),
            Event::DisksSurveyed { survey, missing, .. } => {
                self.survey = Some(Arc::clone(survey));
                self.missing.clone_from(missing);
                self.identify_protected(&node.spec, node);
            }
            Event::CheckpointReached { checkpoint }
                if checkpoint.name == Checkpoint::CHANGES_VOLUMES =>
            {
                self.survey.iter_mut().for_each(|it| Arc::make_mut(it).is_outdated = true);
            }
            Event::RootVolumeChanged { volume } => self.root_volume.clone_from(volume),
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
                node.machine.volumes.clone_from(&result.volumes);
                if result.has_changed {
                    node.inventory.iter_mut().for_each(|it| it.disks.clear());
                    node.raid.clear();
                    self.previewed = None;
                }
            }
            _ => {}
        }
        let state = change.state_after(node);
        if change.completes_erasure(node) {
            self.survey.iter_mut().for_each(|it| Arc::make_mut(it).accept());
            self.missing.clear();
            self.is_erased = true;
        }
        if let Some(volume) = &mut self.root_volume {
            let uses_disks = node.deployment.as_ref().is_some_and(|it| it.spec.uses_disks());
            volume.is_unused &= !(state.has_system() && uses_disks);
        }
        let starts_system =
            |it: &Step| it.writes_system() || matches!(it, Step::BootInstance | Step::BootRamdisk);
        self.is_erased &= !state.has_system() && !change.step(node).is_some_and(starts_system);
        self.await_confirmation &= state.is_transient();
        // A cleaning that leads into a deployment passes `available`.
        let continues = state == ProvisionState::Available && node.deployment.is_some();
        self.previewed.take_if(|_| !state.is_transient() && !continues);
    }

    /// The last survey, unless the volumes have changed since. ironic-python-agent reports no disks
    /// that could replace an outdated one.
    pub(crate) fn valid_survey(&self) -> Option<&Survey> {
        self.surveyed().filter(|it| !it.is_outdated || it.source == Source::PythonAgent)
    }

    /// The last survey that has disks. An adoption records only the BMC's list.
    pub(crate) fn surveyed(&self) -> Option<&Survey> {
        self.survey.as_deref().filter(|it| it.source != Source::Bmc)
    }

    fn identify_protected(&mut self, spec: &NodeSpec, node: &Node) {
        let Ok(policy) = DiskPolicy::of(spec) else { return };
        let disks = self.valid_survey().map_or_else(|| node.disks().to_vec(), Survey::plain_disks);
        self.protected.retain(|(entry, _)| policy.skip.contains(entry));
        for entry in policy.skip {
            let is_position = !place(&entry, &Disk::default()).is_empty()
                && DiskHints::parse("", &entry).is_ok_and(|hints| hints.name_one_disk());
            let mut found = if is_position { selected(&entry, &disks) } else { Vec::new() };
            let bound = self.protected.iter().filter(|(known, _)| *known == entry);
            let places: Vec<_> = bound.map(|(_, disk)| place(&entry, disk)).collect();
            if has_operator(&entry) {
                found.retain(|disk| !places.contains(&place(&entry, disk)));
            } else if found.len() > 1 || !places.is_empty() {
                found.clear();
            }
            self.protected.extend(found.into_iter().map(|disk| (entry.clone(), disk.clone())));
        }
    }
}

/// The disk's values for those hints of the entry that name a position.
pub(crate) fn place(entry: &Hints, disk: &Disk) -> Vec<String> {
    let all = [("name", &disk.name), ("hctl", &disk.hctl), ("by_path", &disk.by_path)];
    all.into_iter().filter(|(key, _)| entry.contains_key(*key)).map(|it| it.1.clone()).collect()
}
