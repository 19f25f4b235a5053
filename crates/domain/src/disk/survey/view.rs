//! Joins the BMC's list of drives and volumes with the agent's devices.
//!
//! Each listed medium gets the set of devices that it may be: those with its id, or else those of
//! its size that no id excludes. Nothing else compares the two listings.

use serde::{Deserialize, Serialize};

use super::identity::{has_similar_size, is_volume, serial, wwn};
use super::{Bus, Location, Survey, SurveyedDisk};
use crate::inspection::Disk;

/// A shorter text could be part of any serial number.
const SERIAL_LENGTH_MIN: usize = 4;

/// A drive or a volume that a BMC lists.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ListedMedium {
    /// The id of its controller.
    pub controller: String,
    /// The size and ids. The name is the BMC's id, which is unique only within the controller.
    pub disk: Disk,
    /// The kind of medium.
    pub kind: MediumKind,
    /// The name of a volume.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub volume_name: String,
    /// The ids of a volume's drives. Some BMCs do not give them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub drives: Vec<String>,
}

/// The kinds of media, those first that an agent is sure to see.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
pub enum MediumKind {
    /// A volume of a RAID controller.
    Volume,
    /// A healthy drive that has no RAID controller, or that its controller passes through.
    DirectDrive,
    /// A volume that has failed or is offline.
    FailedVolume,
    /// Any other drive.
    #[default]
    Drive,
    /// A drive that has failed, is about to, or is disabled.
    FailedDrive,
    /// A hot spare.
    Spare,
}

impl ListedMedium {
    /// A medium without a volume's name and drives.
    #[must_use]
    pub fn new(controller: &str, disk: Disk, kind: MediumKind) -> Self {
        Self { controller: controller.to_owned(), disk, kind, ..Self::default() }
    }

    /// Whether it is a volume, healthy or not.
    #[must_use]
    pub const fn is_volume(&self) -> bool {
        matches!(self.kind, MediumKind::Volume | MediumKind::FailedVolume)
    }

    /// Whether the list has a bay of this volume, or its controller if its drives are unknown.
    pub(super) fn has_bay_in(&self, listed: &[Self]) -> bool {
        let is_beside = |it: &Self| self.drives.is_empty() && it.controller == self.controller;
        listed.iter().any(|it| self.is_on(it) || is_beside(it))
    }

    /// Whether this is a volume on that drive.
    #[must_use]
    pub fn is_on(&self, drive: &Self) -> bool {
        !drive.is_volume()
            && self.controller == drive.controller
            && self.drives.contains(&drive.disk.name)
    }
}

/// The ids of a disk, in the form in which they are compared.
struct Ids {
    wwn: Option<String>,
    serial: Option<String>,
}

impl Ids {
    fn of(disk: &Disk) -> Self {
        Self { wwn: wwn(disk), serial: serial(disk).filter(|it| it.len() >= SERIAL_LENGTH_MIN) }
    }

    /// Whether a listed medium with these ids is the device. `None` if the ids do not tell.
    fn compare(&self, device: &Self, is_volume: bool) -> Option<bool> {
        let wwns = self.wwn.as_ref().zip(device.wwn.as_ref());
        let by_wwn = wwns.and_then(|(listed, seen)| {
            // Older tools show only the first half of a volume's WWN.
            let is_shortened = listed.len() > seen.len() && listed.starts_with(seen);
            (!is_shortened && (is_volume || listed.len() == seen.len())).then(|| listed == seen)
        });
        // One side may add the model or a vendor's prefix. SAS drives report 20 characters to
        // Linux, of which BMCs show the first eight.
        let by_serial = self.serial.as_ref().zip(device.serial.as_ref()).map(|(listed, seen)| {
            seen.ends_with(listed)
                || listed.ends_with(seen)
                || (seen.starts_with(listed) && seen.len() >= 2 * listed.len())
        });
        // Controllers give Linux another serial number for a volume than the BMC, and an NVMe
        // namespace has another WWN than its drive.
        match is_volume {
            true => by_wwn.or_else(|| by_serial.filter(|it| *it)),
            false => by_wwn.filter(|it| *it).or(by_serial),
        }
    }
}

/// The devices that a listed medium may be.
#[derive(Debug, Clone, Default)]
pub(super) struct Match {
    /// Indexes of devices.
    pub(super) devices: Vec<usize>,
    pub(super) is_by_id: bool,
    /// Whether it is a volume whose drives the agent sees instead, as with firmware RAID.
    pub(super) is_exposed: bool,
    /// Whether no device is left for it, and it is not a drive of a volume.
    pub(super) is_hidden: bool,
}

/// The result of [`join`].
#[derive(Debug)]
pub struct View<'a> {
    pub(super) devices: &'a [SurveyedDisk],
    pub(super) media: Vec<(&'a ListedMedium, Match)>,
    /// The fixed devices for which no listed medium is left.
    pub(super) unlisted: Vec<usize>,
}

/// Matches the listed media with the devices.
#[must_use]
pub fn join<'a>(listed: &'a [ListedMedium], devices: &'a [SurveyedDisk]) -> View<'a> {
    let is_medium =
        |it: &usize| devices[*it].bus != Bus::Md && devices[*it].location != Location::Bmc;
    let seen: Vec<_> =
        (0..devices.len()).filter(is_medium).map(|it| (it, Ids::of(&devices[it].disk))).collect();
    let compared = |medium: &ListedMedium, verdict| {
        let own = Ids::of(&medium.disk);
        let fits = seen.iter().filter(|(_, ids)| own.compare(ids, medium.is_volume()) == verdict);
        fits.map(|(index, _)| *index).collect::<Vec<_>>()
    };
    let by_id: Vec<_> = listed.iter().map(|it| compared(it, Some(true))).collect();
    let is_free = |it: &usize| devices[*it].is_fixed() && !by_id.iter().any(|ids| ids.contains(it));

    let mut media = Vec::new();
    for (medium, own) in listed.iter().zip(&by_id) {
        let members = listed.iter().zip(&by_id).filter(|(it, _)| medium.is_on(it));
        let members: Vec<_> = members.map(|(_, devices)| devices.clone()).collect();
        let mut found = Match { devices: own.clone(), is_by_id: true, ..Match::default() };
        if !members.is_empty() && members.iter().all(|it| !it.is_empty()) {
            found.devices = members.concat();
            found.is_exposed = true;
        } else if own.is_empty() && !listed.iter().any(|it| it.is_on(medium)) {
            found = Match { devices: compared(medium, None), is_hidden: true, ..Match::default() };
            found.devices.retain(|it| {
                is_free(it)
                    && medium.kind != MediumKind::Spare
                    && has_similar_size(&devices[*it].disk, &medium.disk)
            });
        }
        media.push((medium, found));
    }

    // Each device stands for one medium.
    let mut unlisted: Vec<_> = (0..devices.len()).filter(is_free).collect();
    let mut open: Vec<_> = media.iter_mut().filter(|(_, it)| it.is_hidden).collect();
    open.sort_by_key(|(medium, found)| (medium.kind, found.devices.len()));
    for (_, found) in open {
        if let Some(index) = unlisted.iter().position(|it| found.devices.contains(it)) {
            unlisted.remove(index);
            found.is_hidden = false;
        }
    }
    View { devices, media, unlisted }
}

/// The `disks` that one of the listed media may be.
pub(super) fn listed_among(listed: &[ListedMedium], disks: &[Disk]) -> Vec<Disk> {
    let devices: Vec<_> = disks.iter().cloned().map(SurveyedDisk::unexamined).collect();
    let view = join(listed, &devices);
    (0..disks.len()).filter(|it| view.lists(*it)).map(|it| disks[it].clone()).collect()
}

impl Survey {
    /// The [`join`] of its two listings.
    #[must_use]
    pub fn view(&self) -> View<'_> {
        join(&self.listed, &self.disks)
    }
}

impl<'a> View<'a> {
    /// The media that the agent should see, and does not. Of equal media without ids, these may be
    /// the wrong ones.
    pub fn unseen(&self) -> impl Iterator<Item = &'a ListedMedium> {
        self.hidden().filter(|it| it.kind <= MediumKind::DirectDrive)
    }

    /// The failed media that the agent does not see, and those in which it finds no capacity.
    pub(super) fn failed(&self) -> impl Iterator<Item = &'a ListedMedium> {
        let is_dead = |it: &usize| self.devices[*it].disk.size_bytes == 0;
        let kinds = [MediumKind::FailedVolume, MediumKind::FailedDrive];
        let failed = self.media.iter().filter(move |(medium, found)| {
            (found.is_hidden && kinds.contains(&medium.kind)) || found.devices.iter().any(is_dead)
        });
        failed.map(|(medium, _)| *medium)
    }

    pub(super) fn hidden(&self) -> impl Iterator<Item = &'a ListedMedium> {
        self.media.iter().filter(|(_, found)| found.is_hidden).map(|(medium, _)| *medium)
    }

    pub(super) fn lists(&self, device: usize) -> bool {
        !self.unlisted.contains(&device)
            && self.media.iter().any(|it| it.1.devices.contains(&device))
    }

    /// The media that the agent should see, and that may be one of these devices.
    pub(super) fn rivals(&self, devices: &[usize]) -> Vec<&'a ListedMedium> {
        let shares = |it: &Match| it.devices.iter().any(|device| devices.contains(device));
        let media = self.media.iter().filter(|it| it.0.kind < MediumKind::Drive && shares(&it.1));
        media.map(|(medium, _)| *medium).collect()
    }

    /// Whether each device of the set is needed for a medium that the agent should see.
    pub(super) fn fills(&self, found: &Match) -> bool {
        self.rivals(&found.devices).len() >= found.devices.len()
    }

    /// A volume of the drive's controller for which the BMC names no drives.
    pub(super) fn possible_volume(&self, drive: &ListedMedium) -> Option<&'a ListedMedium> {
        let mut media = self.media.iter().map(|(medium, _)| *medium);
        media.find(|it| it.is_volume() && it.drives.is_empty() && it.controller == drive.controller)
    }

    /// Whether the BMC lists unused drives, and the agent sees what may be a volume on them.
    #[must_use]
    pub fn may_omit_volume(&self) -> bool {
        // A mirror has the size of its drives, so it may have been matched with one of those.
        let is_explained = |device: &usize| {
            let mut media = self.media.iter().filter(|it| it.1.is_by_id || it.0.is_volume());
            !self.unlisted.contains(device) && media.any(|it| it.1.devices.contains(device))
        };
        let others = (0..self.devices.len()).filter(|it| !is_explained(it));
        let mut others = others.map(|it| &self.devices[it]).filter(|it| it.is_fixed());
        self.hidden().any(|it| !it.is_volume())
            && others
                .any(|it| it.bus.rank() == 0 && (is_volume(&it.disk) || it.disk.serial.is_empty()))
    }
}
