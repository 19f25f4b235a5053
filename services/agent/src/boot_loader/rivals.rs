//! The other disks from which a machine could boot in place of the one that was written.

use std::path::Path;

use bessemer_domain::model::node::{BootMode, Disk};
use bessemer_domain::model::survey::{Location, Survey, SurveyedDisk};

use super::esp::{self, Signature};
use crate::disk::OpenDisk;

/// A disk other than the written one.
struct Rival {
    surveyed: SurveyedDisk,
    /// `None` if its table cannot be read.
    signatures: Option<Vec<Signature>>,
    /// Whether it holds the system that the deployment has replaced.
    is_replaced: bool,
}

/// The machine's disks other than the written one and its members.
pub(super) struct Rivals(Vec<Rival>);

impl Rivals {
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
        let warning = |Rival { surveyed, signatures: own, .. }: &Rival| {
            let SurveyedDisk { disk, contents, .. } = surveyed;
            let contents = contents.as_ref()?;
            let is_copy = |it: &Signature| *it != [0; 16] && signatures.contains(it);
            if own.iter().flatten().any(is_copy) {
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
        // Firmware sees the members of an array, and the BMC's media are ejected before the boot.
        let visible = self
            .0
            .iter()
            .filter(|it| it.surveyed.members.is_empty() && it.surveyed.location == Location::Local);
        visible.filter_map(warning).collect()
    }
}
