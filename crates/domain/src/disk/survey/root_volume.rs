//! The controller volume with `is_root_volume`, and the device that it is.

use serde::{Deserialize, Serialize};

use super::identity::{Recognized, has_similar_size, id_hint, is_volume, missing, recognize};
use super::root::only;
use super::{ListedMedium, Survey, SurveyedDisk, join};
use crate::disk::selection::Hints;
use crate::inspection::Disk;

/// A root volume. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RootVolume {
    /// The volume, as the BMC listed it.
    pub volume: ListedMedium,
    /// The volume's device, if an agent has seen one that has an id or a position.
    pub device: Option<Disk>,
    /// Whether it was asked for since the last system was written.
    pub is_unused: bool,
}

impl RootVolume {
    /// A volume that a RAID step has just made the root volume.
    #[must_use]
    pub const fn new(volume: ListedMedium) -> Self {
        Self { volume, device: None, is_unused: true }
    }

    /// Hints that select it by its WWN. Empty if the BMC gives none.
    #[must_use]
    pub fn hints(&self) -> Hints {
        let wwn = &self.volume.disk.wwn;
        let name = if wwn.starts_with("0x") { "wwn_with_extension" } else { "wwn" };
        (!wwn.is_empty()).then(|| (name.to_owned(), wwn.clone())).into_iter().collect()
    }

    /// The volume's index in a list. It may have grown, or have been made again on the same drives.
    #[must_use]
    pub fn position(&self, listed: &[ListedMedium]) -> Option<usize> {
        let own = &self.volume;
        let is_same = |it: &ListedMedium| {
            let has_id = it.disk.name == own.disk.name;
            let has_drive = it.drives.iter().any(|drive| own.drives.contains(drive));
            let has_name = it.volume_name == own.volume_name;
            let has_place = it.drives == own.drives && has_similar_size(&it.disk, &own.disk);
            it.is_volume()
                && it.controller == own.controller
                && ((has_name && has_id) || (has_drive && (has_name || has_id || has_place)))
        };
        let same = (0..listed.len()).filter(|it| is_same(&listed[*it]));
        same.min_by_key(|it| {
            (listed[*it].disk.name != own.disk.name, listed[*it].volume_name != own.volume_name)
        })
    }

    /// False only if the BMC's list has its drives without it, and the agent does not see it.
    pub(super) fn exists(&self, survey: &Survey) -> bool {
        !self.volume.has_bay_in(&survey.listed)
            || self.position(&survey.listed).is_some()
            || self.recognize(survey).is_some()
    }

    fn recognize(&self, survey: &Survey) -> Option<usize> {
        let listing = survey.plain_disks();
        match recognize(self.device.as_ref()?, &listing, &listing) {
            Recognized::At(index) => Some(index),
            Recognized::AnyOf(_) | Recognized::Missing => None,
        }
    }

    /// The volume's device, if only one can be.
    pub(super) fn find(&self, survey: &Survey) -> Option<usize> {
        self.recognize(survey).or_else(|| {
            let own = std::slice::from_ref(&self.volume);
            let listed = if survey.listed.is_empty() { own } else { &survey.listed };
            let view = join(listed, &survey.disks);
            let (medium, found) = &view.media[self.position(listed)?];
            // A volume that is made again under the same id has the same address.
            let path = self.device.as_ref().map(|it| &it.by_path);
            let path = path.filter(|it| !it.is_empty() && medium.disk.name == own[0].disk.name);
            let is_in_place = |it: &SurveyedDisk| it.is_blank() && Some(&it.disk.by_path) == path;
            if let Some(device) = found.devices.iter().find(|it| is_in_place(&survey.disks[**it])) {
                return Some(*device);
            }
            // Beside plain disks that the BMC does not list, the form of its WWN shows a volume.
            let is_new = |it: &SurveyedDisk| it.is_blank() && is_volume(&it.disk);
            let devices = || found.devices.iter().copied();
            let device = only(devices())
                .or_else(|| only(devices().filter(|it| is_new(&survey.disks[*it]))))?;
            // Once it has had another device, its size is no reason to overwrite data.
            let now = &survey.disks[device];
            let is_plausible = self
                .device
                .as_ref()
                .is_none_or(|earlier| now.is_blank() && is_volume(&now.disk) == is_volume(earlier));
            let is_alone = view.rivals(&found.devices).len() == 1;
            (found.is_by_id || (is_alone && is_plausible)).then_some(device)
        })
    }

    /// Adds the ids of its device to the BMC's list, so that no other volume is taken for it.
    pub fn label(&self, survey: &mut Survey) {
        let Some((device, index)) = self.recognize(survey).zip(self.position(&survey.listed))
        else {
            return;
        };
        let device = &survey.disks[device].disk;
        let listed = &mut survey.listed[index].disk;
        if listed.wwn.is_empty() && id_hint(device, &[]).is_some() {
            listed.wwn.clone_from(&device.wwn);
            listed.serial.clone_from(&device.serial);
        }
    }

    /// Whether its size does not tell it from the `other` volumes, or from a device of the `earlier`
    /// survey that no id explains.
    #[must_use]
    pub fn has_twin(&self, others: &[Disk], earlier: &Survey) -> bool {
        let view = earlier.view();
        let drives = view.media.iter().filter(|it| !it.1.is_by_id && !it.0.is_volume());
        let drives = drives.filter(|it| !it.1.is_hidden && !self.volume.is_on(it.0));
        let unlisted = view.unlisted.iter().map(|it| &earlier.disks[*it].disk);
        // No boot could show that a device without an id or a position is still the same one.
        let unlisted = unlisted.filter(|it| id_hint(it, &[]).is_some() || !it.by_path.is_empty());
        let mut all = others.iter().chain(unlisted).chain(drives.map(|it| &it.0.disk));
        self.volume.disk.wwn.is_empty() && all.any(|it| has_similar_size(it, &self.volume.disk))
    }

    /// The record with its device, if `now` shows which one that is. `earlier` is a survey from
    /// before its creation, if no other volume has been created since.
    #[must_use]
    pub fn identified(&self, earlier: Option<&Survey>, now: &Survey) -> Option<Self> {
        let listing = now.plain_disks();
        let device = match earlier {
            None => self.find(now)?,
            Some(earlier) => {
                let new = missing(&listing, &earlier.plain_disks());
                let view = now.view();
                let possible = &view.media[self.position(&now.listed)?].1.devices;
                only(possible.iter().copied().filter(|it| new.contains(&listing[*it])))?
            }
        };
        let device = &listing[device];
        let is_recognizable = id_hint(device, &listing).is_some() || !device.by_path.is_empty();
        is_recognizable.then(|| Self { device: Some(device.clone()), ..self.clone() })
    }

    /// The record after a survey that shows its device for the first time.
    #[must_use]
    pub fn updated(&self, survey: &Survey) -> Option<Self> {
        let is_needed = self.volume.disk.wwn.is_empty() && self.recognize(survey).is_none();
        self.identified(None, survey).filter(|_| is_needed && !survey.listed.is_empty())
    }
}
