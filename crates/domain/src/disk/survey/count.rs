//! Tells a replaced disk from a missing one, by counting.
//!
//! The count is the agent's fixed devices minus the BMC's volumes. Replacements, spares and changed
//! volumes leave it equal, and a disk or volume that the agent does not see lowers it. Each survey
//! records how far the count is below its highest value, and which disks have left unerased.

use super::identity::{missing, serial};
use super::view::listed_among;
use super::{Bus, DiskRules, ListedMedium, MediumKind, Source, Survey};
use crate::inspection::Disk;
use crate::model::{Problem, Reason};

/// A machine that is never cleaned forgets the oldest ones.
const MISSING_MAX: usize = 128;

/// A machine's disks, as earlier boots have shown them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct KnownDisks {
    /// The last survey.
    pub survey: Survey,
    /// The disks of earlier surveys that it lacks, the most recent first.
    pub missing: Vec<Disk>,
    /// The disks that the last cleaning has erased, unless a system has had the machine since.
    pub erased: Option<Vec<Disk>>,
}

/// The work for which a survey is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// An inspection, which accepts the machine as it is.
    Inspection,
    /// An erasure of the disks.
    Erasure,
    /// Any other.
    Other,
}

impl Survey {
    /// The media with a capacity, on any bus. `properties.expected_disks` counts these.
    #[must_use]
    pub fn present(&self) -> Vec<Disk> {
        self.physical().filter(|it| it.disk.size_bytes > 0).map(|it| it.disk.clone()).collect()
    }

    /// Forgets what the machine has lost, once an erase report has named it.
    pub fn accept(&mut self) {
        self.missing_count = 0;
        self.removed_drives.clear();
    }

    /// False if an older agent lists an array in place of its disks.
    fn is_countable(&self) -> bool {
        self.source == Source::Agent || self.disks.iter().all(|it| it.bus != Bus::Md)
    }

    fn fixed_count(&self) -> usize {
        self.disks.iter().filter(|it| it.is_fixed()).count()
    }

    /// A volume that comes or goes with its drives or its controller counts as a disk instead.
    fn volume_count(&self, other: &Self) -> usize {
        let view = self.view();
        let volumes = view.media.iter().filter(|it| it.0.is_volume() && !it.1.is_exposed);
        volumes.filter(|it| it.0.has_bay_in(&other.listed)).count()
    }

    /// The new bays of RAID controllers with a drive that has no volume yet.
    fn refilled_bays(&self, earlier: &Self) -> usize {
        let is_new = |drive: &&ListedMedium| {
            let mut known = earlier.listed.iter().filter(|it| it.controller == drive.controller);
            !earlier.listed.is_empty() && known.all(|it| it.disk.name != drive.disk.name)
        };
        self.view().hidden().filter(|it| it.kind == MediumKind::Drive).filter(is_new).count()
    }

    fn is_in_volume(&self, drive: &ListedMedium) -> bool {
        self.listed.iter().any(|it| it.is_on(drive))
    }
}

impl KnownDisks {
    /// The known disks after another survey.
    #[must_use]
    pub fn after(&self, mut now: Survey, purpose: Purpose) -> Self {
        let earlier = &self.survey;
        now.missing_count = earlier.missing_count;
        now.removed_drives = self.removed_drives(&now);
        let mut gone = self.missing.clone();
        if now.is_countable() {
            gone = missing(&[earlier.present(), gone].concat(), &now.present());
            let members = self.new_members(&now, &gone);
            gone.retain(|it| !members.contains(it));
            let owed = earlier.missing_count.saturating_sub(now.refilled_bays(earlier));
            let had = owed + earlier.fixed_count() + now.volume_count(earlier);
            let has = now.fixed_count() + members.len() + earlier.volume_count(&now);
            // An erased disk that is merely loose may come back while the next system runs.
            let may_return = purpose == Purpose::Other && had > has;
            let removed = self.removed(&now, &gone);
            gone.retain(|it| !self.is_empty(it) || (may_return && !removed.contains(it)));
            // A BMC may omit a volume for a while, but no disk is missing unless one has left.
            now.missing_count = had.saturating_sub(has).min(gone.len());
        }
        if purpose == Purpose::Inspection {
            now.missing_count = 0;
        }
        gone.truncate(MISSING_MAX);
        Self { survey: now, missing: gone, erased: self.erased.clone() }
    }

    /// The disks of the last survey that `now` lacks, and that may only be slow to appear.
    #[must_use]
    pub fn awaited(&self, now: &Survey) -> Vec<Disk> {
        let mut gone = missing(&self.survey.present(), &now.present());
        let explained = [self.removed(now, &gone), self.new_members(now, &gone)].concat();
        gone.retain(|it| now.is_countable() && !explained.contains(it));
        gone
    }

    /// The `gone` disks that the BMC has listed, and no longer does.
    fn removed(&self, now: &Survey, gone: &[Disk]) -> Vec<Disk> {
        if gone.is_empty() || now.listed.is_empty() {
            return Vec::new();
        }
        let view = self.survey.view();
        // A volume whose bays are gone too may have a loose cable or controller.
        let loose =
            self.survey.listed.iter().filter(|it| it.is_volume() && !it.has_bay_in(&now.listed));
        let unseen: Vec<_> = now.view().unseen().chain(loose).cloned().collect();
        let unseen = listed_among(&unseen, gone);
        let listed = (0..view.devices.len()).filter(|it| view.lists(*it));
        let listed = listed.map(|it| &view.devices[it].disk);
        listed.filter(|it| gone.contains(it) && !unseen.contains(it)).cloned().collect()
    }

    fn removed_drives(&self, now: &Survey) -> Vec<Disk> {
        let is_gone = |drive: &Disk| now.listed.iter().all(|it| it.disk.serial != drive.serial);
        let mut drives = Vec::new();
        if !now.listed.is_empty() && self.erased.is_none() {
            let view = self.survey.view();
            let unseen = view.media.iter().filter(|it| it.1.is_hidden || it.1.devices.is_empty());
            let used = unseen.filter(|it| !it.0.is_volume() && it.0.kind != MediumKind::Spare);
            drives.extend(used.map(|it| it.0.disk.clone()).filter(|it| serial(it).is_some()));
        }
        drives.extend_from_slice(&self.survey.removed_drives);
        drives.into_iter().filter(is_gone).take(MISSING_MAX).collect()
    }

    /// The `gone` disks that have become drives of a volume.
    fn new_members(&self, now: &Survey, gone: &[Disk]) -> Vec<Disk> {
        let is_new = |it: &&ListedMedium| now.is_in_volume(it) && !self.survey.is_in_volume(it);
        let drives: Vec<_> = now.listed.iter().filter(is_new).cloned().collect();
        // A deleted mirror has the size of a drive.
        let volumes = self.survey.listed.iter().filter(|it| it.is_volume()).cloned();
        let volumes = listed_among(&volumes.collect::<Vec<_>>(), gone);
        let mut members = listed_among(&drives, gone);
        members.retain(|it| serial(it).is_some() || !volumes.contains(it));
        members
    }

    /// Whether the disk is known to hold nobody's data.
    fn is_empty(&self, disk: &Disk) -> bool {
        let was_blank = || self.survey.disks.iter().any(|it| it.disk == *disk && it.is_blank());
        let is_among = |erased| missing(std::slice::from_ref(disk), erased).is_empty();
        self.erased.as_deref().is_some_and(|erased| was_blank() || is_among(erased))
    }
}

/// The disks that a machine lacks.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Shortfall {
    /// The number of missing disks, compared with earlier boots or `properties.expected_disks`.
    pub count: usize,
    /// The healthy media that the BMC lists, and the agent does not see.
    pub unseen: Vec<ListedMedium>,
}

impl Shortfall {
    /// Protected disks do not count: nothing would have been done to them.
    #[must_use]
    pub fn of(survey: &Survey, missing: &[Disk], rules: &DiskRules) -> Self {
        let policy = &rules.policy;
        if !survey.is_countable() {
            return Self::default();
        }
        let count = match policy.expected_disks {
            Some(expected) => (expected as usize).saturating_sub(survey.present().len()),
            None => survey.missing_count.min(missing.iter().filter(|it| !policy.skips(it)).count()),
        };
        let view = survey.view();
        // A device that the BMC does not list may be that medium, under another description.
        let is_certain = |it: &ListedMedium| {
            view.unlisted.is_empty() || !listed_among(std::slice::from_ref(it), missing).is_empty()
        };
        let unseen = view.unseen().filter(|it| is_certain(it) && !policy.skips(&it.disk));
        Self { count, unseen: unseen.filter(|_| !rules.ignores_controllers).cloned().collect() }
    }

    /// The number of disks to wait for.
    #[must_use]
    pub fn total(&self) -> usize {
        self.count.max(self.unseen.len())
    }

    /// The failure of a cleaning that has erased the disks of the survey.
    pub(super) fn problem(&self, survey: &Survey, missing: &[Disk]) -> Option<Problem> {
        let found = survey.present().len();
        let has_drives = survey.view().hidden().any(|it| it.kind == MediumKind::Drive);
        if self.count > 0
            && found == 0
            && missing.is_empty()
            && self.unseen.is_empty()
            && has_drives
        {
            let message = "cleaning found no disk, and the BMC lists drives that are in no volume. \
                 Set target_raid_config and run the step create_configuration, or pass the drives \
                 through";
            return Some(Problem::new(Reason::DisksMissing, message));
        }
        let mut findings = Vec::new();
        let mut remedy = format!(
            "If the machine is diskless or a disk was removed, inspect the node with the agent, or \
             set properties.expected_disks={found}"
        );
        if self.count > 0 {
            findings.push(format!("found {found} of {} expected disks", found + self.count));
            findings.extend(missing.iter().map(|disk| format!("did not find {disk}")));
        }
        for medium in &self.unseen {
            let kind = if medium.kind == MediumKind::Volume { "volume" } else { "drive" };
            findings.push(format!("did not find the {kind} {} that the BMC lists", medium.disk));
            "To go on without a listed drive, remove it, or add its serial number to \
             properties.skip_block_devices; delete a volume"
                .clone_into(&mut remedy);
        }
        let message = format!(
            "cleaning {}. The disks that are present are erased, and a missing one keeps its data. \
             Check the disks, and that the ramdisk has their driver. {remedy}",
            findings.join(", ")
        );
        (!findings.is_empty()).then(|| Problem::new(Reason::DisksMissing, message))
    }
}
