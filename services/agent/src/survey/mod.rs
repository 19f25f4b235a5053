//! Lists every storage medium of the machine with its contents, and plans a task on that list.

pub(crate) mod contents;
pub(crate) mod superblock;

use std::path::{Path, PathBuf};

use bessemer_domain::disk::survey::{DiskPlan, Fate, Source, Survey, SurveyedDisk};
use bessemer_wire::inventory::disk_to_proto;

use crate::inventory;
use crate::machine::FoundDisk;
use crate::task::TaskError;

/// The `given` disks or, without any, all media that the kernel has.
pub(crate) fn list(given: &[PathBuf]) -> Vec<SurveyedDisk> {
    if given.is_empty() {
        inventory::media::all()
    } else {
        given.iter().map(|path| inventory::media::at(path)).collect()
    }
}

/// Reads the contents of the disks of [`list`]. Nothing is written.
pub(crate) fn take(given: &[PathBuf]) -> Survey {
    let mut survey = Survey { source: Source::Agent, disks: list(given), ..Survey::default() };
    // One slow disk must not delay the reads of the others.
    std::thread::scope(|scope| {
        let mut disks = survey.disks.iter_mut().filter(|it| it.disk.size_bytes > 0);
        let Some(first) = disks.next() else { return };
        for other in disks {
            scope.spawn(|| examine(other));
        }
        examine(first);
    });
    survey
}

fn examine(surveyed: &mut SurveyedDisk) {
    surveyed.contents = Some(contents::read(Path::new(&surveyed.disk.name)));
}

/// A survey, and the fate of each of its disks.
#[derive(Debug)]
pub(crate) struct Planned {
    pub(crate) survey: Survey,
    pub(crate) plan: DiskPlan,
}

impl Planned {
    /// Fails if the plan refuses the work.
    pub(crate) fn approved(self) -> Result<Self, TaskError> {
        Ok(Self { survey: self.survey, plan: self.plan.approved()? })
    }

    /// The disks with this fate, with an array in place of its members.
    pub(crate) fn disks(&self, fate: Fate) -> Vec<FoundDisk> {
        let disks = self.all(fate).filter(|it| !self.survey.is_member(&it.disk));
        disks.map(found).collect()
    }

    /// The disks with this fate on which an array runs.
    pub(crate) fn members(&self, fate: Fate) -> Vec<FoundDisk> {
        self.all(fate).filter(|it| self.survey.is_member(&it.disk)).map(found).collect()
    }

    fn all(&self, fate: Fate) -> impl Iterator<Item = &SurveyedDisk> {
        let disks = self.survey.disks.iter().zip(&self.plan.fates);
        disks.filter(move |(_, own)| own.fate == fate).map(|(surveyed, _)| surveyed)
    }
}

pub(crate) fn found(surveyed: &SurveyedDisk) -> FoundDisk {
    FoundDisk { path: surveyed.disk.name.clone().into(), disk: disk_to_proto(&surveyed.disk) }
}
