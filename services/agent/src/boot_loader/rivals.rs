//! The other disks from which a machine could boot in place of the one that was written.

use std::path::Path;

use bessemer_domain::Reason;
use bessemer_domain::boot::BootMode;
use bessemer_domain::disk::survey::{Fate, Location, Survey, SurveyedDisk};
use bessemer_domain::inspection::Disk;
use bessemer_domain::model::Problem;
use bessemer_image::partition::Table;

use super::esp::{self, Signature};
use crate::disk::OpenDisk;
use crate::machine::Machine;
use crate::survey::Planned;

/// A disk other than the written one.
#[derive(Debug)]
struct Rival {
    surveyed: SurveyedDisk,
    /// `None` if its table cannot be read.
    signatures: Option<Vec<Signature>>,
    /// Whether it holds the system that the deployment has replaced.
    is_replaced: bool,
}

impl Rival {
    /// Firmware sees the members of an array, and the BMC's media are ejected before the boot.
    fn is_visible(&self) -> bool {
        self.surveyed.members.is_empty() && self.surveyed.location == Location::Local
    }

    fn has_any(&self, signatures: &[Signature]) -> bool {
        self.signatures.iter().flatten().any(|it| *it != [0; 16] && signatures.contains(it))
    }
}

/// The machine's disks other than the written one and its members.
#[derive(Debug, Default)]
pub(crate) struct Rivals(Vec<Rival>);

impl Rivals {
    /// The partitioned disks that will keep their tables when a system is written to the disk named
    /// `written`. With `erases_first`, an erasure of all disks comes before that.
    pub(crate) fn remaining(machine: &Machine, written: &str, erases_first: bool) -> Self {
        let Planned { survey, plan } = machine.plan_erasure();
        let mut rivals = Self::of(&survey, written, &[]);
        let erased = survey.disks.iter().zip(plan.fates).filter(|it| it.1.fate == Fate::Erased);
        erased.filter(|_| erases_first).for_each(|it| rivals.forget(&it.0.disk));
        if let Some((left, Fate::AtRisk)) = machine.left_disk(written) {
            rivals.forget(&left);
        }
        rivals.0.retain(|it| it.is_visible() && it.signatures.iter().any(|it| !it.is_empty()));
        rivals
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Refuses an image with this table if one of the disks has the ids of its partitions.
    pub(crate) fn check_ids(&self, table: Option<&Table>) -> Result<(), Problem> {
        let signatures = esp::signatures_in(table);
        let Some(copy) = self.0.iter().find(|it| it.has_any(&signatures)) else { return Ok(()) };
        let message = format!(
            "disk {} has the same partition ids as the image, so the machine could boot or mount \
             either; nothing was written",
            copy.surveyed.disk
        );
        Err(Problem::new(Reason::ConflictingDisk, message))
    }

    /// `replaced` are indexes in the survey.
    pub(super) fn of(survey: &Survey, written: &str, replaced: &[usize]) -> Self {
        let own = survey.disks.iter().find(|it| it.disk.name == written);
        let is_own = |it: &SurveyedDisk| {
            it.disk.name == written || own.is_some_and(|own| own.members.contains(&it.disk.name))
        };
        let rival = |(index, surveyed): (usize, &SurveyedDisk)| {
            let is_readable = surveyed.contents.as_ref().is_some_and(|it| !it.is_unreadable);
            let disk =
                is_readable.then(|| OpenDisk::open_read_only(Path::new(&surveyed.disk.name)));
            let is_member =
                |array: &usize| survey.disks[*array].members.contains(&surveyed.disk.name);
            Rival {
                surveyed: surveyed.clone(),
                signatures: disk.and_then(|disk| esp::signatures(&disk.ok()?).ok()),
                is_replaced: replaced.contains(&index) || replaced.iter().any(is_member),
            }
        };
        Self(survey.disks.iter().enumerate().filter(|(_, it)| !is_own(it)).map(rival).collect())
    }

    /// Leaves out a disk that can no longer boot.
    pub(super) fn forget(&mut self, disk: &Disk) {
        self.0.retain(|it| it.surveyed.disk != *disk);
    }

    fn find(&self, signature: &Signature) -> Option<&Rival> {
        self.0.iter().find(|it| it.signatures.iter().flatten().any(|own| own == signature))
    }

    /// The disk that has this partition, for a message.
    pub(super) fn holder(&self, signature: &Signature) -> Option<String> {
        self.find(signature).map(|it| it.surveyed.disk.to_string())
    }

    /// Whether a boot entry for this partition belongs to the replaced system.
    pub(super) fn is_replaced(&self, signature: &Signature) -> bool {
        self.find(signature).is_some_and(|it| it.is_replaced)
    }

    /// Whether none of them can have this partition.
    pub(super) fn lack(&self, signature: &Signature) -> bool {
        self.find(signature).is_none() && self.0.iter().all(|it| it.signatures.is_some())
    }

    /// A warning for each disk that the machine may boot. `written` has these `signatures`, and
    /// `mode` is the machine's, if that is known.
    pub(super) fn warnings(&self, mode: Option<BootMode>, signatures: &[Signature]) -> Vec<String> {
        let warning = |rival: &Rival| {
            let SurveyedDisk { disk, contents, .. } = &rival.surveyed;
            let contents = contents.as_ref()?;
            // Only a system that could not be examined before its write gets here.
            if rival.has_any(signatures) {
                return Some(format!(
                    "disk {disk} has the same partition ids as the new system, so the machine may \
                     boot it or mount it instead; erase that disk's partition table"
                ));
            }
            match mode {
                Some(BootMode::Uefi) => contents.boots_by_uefi.then(|| {
                    format!(
                        "disk {disk} holds another system, which firmware that ignores the boot \
                         order may boot; erase that disk if it is not needed"
                    )
                }),
                _ => contents.boots_by_bios.then(|| {
                    format!(
                        "disk {disk} holds another system, which a BIOS may boot first; erase that \
                         disk, or put the root disk first in the firmware's boot order"
                    )
                }),
            }
        };
        self.0.iter().filter(|it| it.is_visible()).filter_map(warning).collect()
    }
}
