//! Holds an order to the fates that its preview has shown.

use serde::{Deserialize, Serialize};

use super::identity::{id_hint, is_array, pair};
use super::{
    DiskPlan, Fate, ListedMedium, Location, MediumKind, Source, Survey, SurveyedDisk, join,
};
use crate::inspection::Disk;
use crate::model::{Problem, Reason};

/// The disks of a preview.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PreviewedDisks {
    /// The origin of the survey on which the preview was made.
    pub source: Source,
    /// The survey's disks, without those of the BMC that are left alone.
    pub disks: Vec<ShownDisk>,
}

/// A disk, and its fate in a preview.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ShownDisk {
    /// The disk.
    pub disk: Disk,
    /// The fate that the preview showed.
    pub fate: Fate,
}

fn changed(disk: &Disk, difference: &str) -> Problem {
    let message =
        format!("disk {disk} is not as the preview showed: {difference}; nothing was written");
    Problem::new(Reason::DisksChanged, message)
}

impl PreviewedDisks {
    /// The fates of a plan.
    #[must_use]
    pub fn new(survey: &Survey, plan: &DiskPlan) -> Self {
        let disks = survey.disks.iter().zip(&plan.fates);
        let disks =
            disks.filter(|(it, own)| it.location != Location::Bmc || own.fate.is_destructive());
        let disks = disks.map(|(it, own)| ShownDisk { disk: it.disk.clone(), fate: own.fate });
        Self { source: survey.source, disks: disks.collect() }
    }

    fn plain_disks(&self) -> Vec<Disk> {
        self.disks.iter().map(|it| it.disk.clone()).collect()
    }

    /// The disk that gets the system: an array, and not its members.
    #[must_use]
    pub fn written(&self) -> Option<&Disk> {
        let written = self.disks.iter().filter(|it| it.fate == Fate::Written);
        written.map(|it| &it.disk).min_by_key(|disk| !is_array(disk))
    }

    /// Whether a disk that was `shown` with one fate may have another.
    fn permits(&self, shown: Fate, actual: Fate) -> bool {
        match actual {
            // The root disk is not known before a RAID step, or from a BMC's names.
            Fate::Written => {
                shown == Fate::Written || (shown.is_destructive() && self.written().is_none())
            }
            Fate::Erased => [Fate::Written, Fate::Erased].contains(&shown),
            // The ramdisk may add plug-in steps, which a preview cannot know.
            Fate::AtRisk => shown != Fate::Protected,
            Fate::Kept | Fate::Protected => true,
        }
    }

    /// Compares the preview with the plan for the machine as it is now.
    ///
    /// # Errors
    /// `DISKS_CHANGED` for a disk that is new or missing, or would suffer more than was shown.
    pub fn check(&self, survey: &Survey, plan: &DiskPlan) -> Result<(), Problem> {
        let shown = self.plain_disks();
        let now = Self::new(survey, plan);
        let pairs = pair(&shown, &now.plain_disks());
        for (index, ShownDisk { disk, fate }) in now.disks.iter().enumerate() {
            let earlier = match self.source {
                Source::Bmc => self.listed_as(disk),
                Source::Agent | Source::Inventory | Source::PythonAgent => {
                    pairs.iter().position(|it| *it == Some(index)).into_iter().collect()
                }
            };
            let mut fates = earlier.iter().map(|it| self.disks[*it].fate);
            if let Some(was) = fates.find(|was| !self.permits(*was, *fate)) {
                let difference = format!("it would be {}, not {}", fate.into_str(), was.into_str());
                return Err(changed(disk, &difference));
            }
            if earlier.is_empty() && !self.may_lack(survey, disk, *fate) {
                return Err(changed(disk, "it was not listed"));
            }
        }
        let lost = shown.iter().zip(pairs).find(|(disk, now)| now.is_none() && !is_array(disk));
        match lost.filter(|_| self.source != Source::Bmc) {
            Some((disk, _)) => Err(changed(disk, "it is missing")),
            None => Ok(()),
        }
    }

    /// The BMC's disks that a disk of the agent may be. The preview does not say which of them are
    /// volumes, whose serial numbers differ from the agent's.
    fn listed_as(&self, disk: &Disk) -> Vec<usize> {
        let device = [SurveyedDisk::unexamined(disk.clone())];
        let matches = |kind| {
            let listed = self.disks.iter().map(|it| ListedMedium::new("", it.disk.clone(), kind));
            let listed: Vec<_> = listed.collect();
            let view = join(&listed, &device);
            (0..listed.len()).filter(|it| !view.media[*it].1.devices.is_empty()).collect::<Vec<_>>()
        };
        let drives = matches(MediumKind::Drive);
        if drives.is_empty() { matches(MediumKind::Volume) } else { drives }
    }

    /// Whether the preview's source does not list such a disk.
    fn may_lack(&self, survey: &Survey, disk: &Disk, fate: Fate) -> bool {
        match self.source {
            Source::Agent => false,
            Source::Inventory | Source::PythonAgent => {
                survey.is_member(disk)
                    || survey.disks.iter().any(|it| it.disk == *disk && !it.is_usable())
            }
            Source::Bmc => fate != Fate::Written || self.written().is_none(),
        }
    }

    /// Checks that ironic-python-agent can be held to these fates. It reports no disks, and can
    /// only be told the id of the one to write.
    ///
    /// # Errors
    /// `NOT_SUPPORTED` with the reason.
    pub fn check_for_python_agent(&self) -> Result<(), Problem> {
        let is_open = |it: &ShownDisk| [Fate::Erased, Fate::AtRisk].contains(&it.fate);
        let cause = match self.written() {
            _ if self.disks.iter().any(is_open) => {
                "it does not report the disks that it is about to change".to_owned()
            }
            Some(disk) if id_hint(disk, &self.plain_disks()).is_none() => {
                format!("disk {disk} has no id of its own")
            }
            Some(_) => return Ok(()),
            None => "the preview shows no disk as written".to_owned(),
        };
        let message = format!(
            "--expect cannot be verified with ironic-python-agent: {cause}. Omit it, or use \
             Bessemer's deploy ramdisk"
        );
        Err(Problem::new(Reason::NotSupported, message))
    }
}
