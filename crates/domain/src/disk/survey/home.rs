//! The system's disk, which a node remembers from a write until an erasure.

use serde::{Deserialize, Serialize};

use super::identity::{Recognized, has_similar_size, id_hint, is_volume, recognize};
use super::root::{lasting, only, preferred, usable};
use super::{DiskRules, Location, Selector, Shortfall, Source, Survey, SurveyedDisk};
use crate::disk::DiskPolicy;
use crate::disk::selection::{Hints, root_candidates, selected};
use crate::inspection::Disk;

/// The disk of the system that was last put on a machine. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Home {
    /// The disk.
    pub place: Place,
    /// The root device hints of the system's deployment.
    #[serde(default, skip_serializing_if = "Hints::is_empty")]
    pub hints: Hints,
}

/// The system's disk, as far as it is known. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Place {
    /// The disk, as the boot that wrote it described it.
    Disk(Box<Disk>),
    /// The writer has not reported the disk.
    Unknown(Writer),
}

/// The program that has put a system on a machine. The names are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Writer {
    /// Bessemer's agent.
    Agent,
    /// Another program of a deployment: ironic-python-agent, an installer, a playbook or a plug-in.
    External,
    /// Something else, before the node adopted the system.
    Adoption,
}

impl Place {
    /// The place of a system whose disk is known.
    #[must_use]
    pub fn on(disk: Disk) -> Self {
        Self::Disk(Box::new(disk))
    }
}

impl Home {
    /// The record of a system that was deployed or adopted with these hints.
    #[must_use]
    pub const fn new(place: Place, hints: Hints) -> Self {
        Self { place, hints }
    }

    /// The disk, if it is known.
    #[must_use]
    pub const fn disk(&self) -> Option<&Disk> {
        match &self.place {
            Place::Disk(disk) => Some(disk),
            Place::Unknown(_) => None,
        }
    }

    /// Whether the hints ask for no other disk, whatever they select in this boot. `decide` calls
    /// this, so a change needs a feature level.
    #[must_use]
    pub fn is_meant_by(&self, hints: &Hints) -> bool {
        let selects = |disk| !selected(hints, std::slice::from_ref(disk)).is_empty();
        hints.is_empty() || *hints == self.hints || self.disk().is_some_and(selects)
    }

    /// The index of the disk in a survey that lacks the `missing` disks.
    #[must_use]
    pub fn find(&self, survey: &Survey, missing: &[Disk], shortfall: &Shortfall) -> Option<usize> {
        self.find_with_policy(survey, missing, shortfall, &DiskPolicy::default())
    }

    /// [`Self::find`], given that no deployment has chosen a disk that `policy` protects.
    pub(super) fn find_with_policy(
        &self,
        survey: &Survey,
        missing: &[Disk],
        shortfall: &Shortfall,
        policy: &DiskPolicy,
    ) -> Option<usize> {
        match &self.place {
            Place::Disk(disk) => find_recorded(disk, survey, missing),
            Place::Unknown(writer) => {
                self.find_by_contents(*writer, survey, missing, shortfall, policy)
            }
        }
    }

    /// The disk of an adopted system, if it can boot and no disk can have taken the system away.
    #[must_use]
    pub fn certain_adopted_disk<'a>(
        &self,
        survey: &'a Survey,
        missing: &[Disk],
    ) -> Option<&'a Disk> {
        let shortfall = Shortfall::of(survey, missing, &DiskRules::default());
        let may_be_replaced = !missing.is_empty()
            || !survey.removed_drives.is_empty()
            || shortfall.total() > 0
            || (survey.lacks_history
                && survey.disks.iter().any(|it| !it.has_structure() && it.is_usable()));
        if self.place != Place::Unknown(Writer::Adoption) || may_be_replaced {
            return None;
        }
        let found = &survey.disks[self.find(survey, missing, &shortfall)?];
        // The system may have lost its boot code, while a data disk has an old one.
        let is_used = |it: &&SurveyedDisk| it.location == Location::Local && !it.is_blank();
        let used: Vec<_> = survey.disks.iter().filter(is_used).map(|it| it.disk.clone()).collect();
        let likely = match self.hints.is_empty() {
            true => root_candidates(&used, false),
            false => selected(&self.hints, &used),
        };
        (likely == [&found.disk] && found.is_bootable() && !survey.is_member(&found.disk))
            .then_some(&found.disk)
    }

    /// The disk on which a system was left behind. The survey may be from before it was written.
    #[must_use]
    pub fn find_left(disk: &Disk, survey: &Survey, missing: &[Disk]) -> Option<usize> {
        find_recorded(disk, survey, missing)
    }

    /// The blank disk that Ironic's rule would choose in place of the `found` one, if it may have
    /// replaced the adopted system's disk: one that left no trace, or a protected one that no agent saw.
    pub(super) fn rival_of(
        &self,
        found: usize,
        survey: &Survey,
        policy: &DiskPolicy,
    ) -> Option<usize> {
        let is_guess = self.place == Place::Unknown(Writer::Adoption)
            && self.hints.is_empty()
            && (survey.lacks_history || survey.removed_drives.iter().any(|it| policy.skips(it)));
        let local = usable(survey).filter(|it| survey.disks[*it].location == Location::Local);
        let local = preferred(survey, local.filter(|_| is_guess).collect());
        let disks: Vec<_> = local.iter().map(|it| survey.disks[*it].disk.clone()).collect();
        let default = root_candidates(&disks, false);
        let is_default = |it: usize| default.contains(&&survey.disks[it].disk);
        local
            .into_iter()
            .find(|it| !is_default(found) && is_default(*it) && survey.disks[*it].is_blank())
    }

    /// Whether the survey shows that the machine cannot start the system.
    #[must_use]
    pub fn is_gone(&self, survey: &Survey, missing: &[Disk]) -> bool {
        let found = self.find(survey, missing, &Shortfall::default());
        let found = found.filter(|it| !survey.disks[*it].is_blank());
        let has_no_loader = || !survey.disks.iter().any(SurveyedDisk::is_bootable);
        let is_gone = match self.disk() {
            Some(disk) if id_hint(disk, &[]).is_some() => found.is_none(),
            Some(_) | None => found.is_none() && has_no_loader(),
        };
        is_gone && survey.source == Source::Agent
    }

    /// The only disk that can boot, among those that the system's hints allow.
    fn find_by_contents(
        &self,
        writer: Writer,
        survey: &Survey,
        missing: &[Disk],
        shortfall: &Shortfall,
        policy: &DiskPolicy,
    ) -> Option<usize> {
        let disks = &survey.disks;
        let matching = |hints: &Hints| {
            let selector = Selector::new("", hints, survey).ok();
            let local = usable(survey).filter(|it| disks[*it].location == Location::Local);
            local.filter(|it| selector.iter().any(|by| by.selects(&disks[*it]))).collect::<Vec<_>>()
        };
        let lasting = lasting(&self.hints);
        let mut bootable = matching(&lasting);
        bootable.retain(|it| disks[*it].is_bootable());
        // An adopted system may run from a card, while a data disk has an old boot loader.
        let fixed = preferred(survey, bootable.clone());
        bootable.retain(|it| {
            !disks[*it].is_installer() && (fixed.contains(it) || writer == Writer::Adoption)
        });
        let named = matching(&self.hints);
        let view = survey.view();
        let failed: Vec<_> = view.failed().map(|it| it.disk.clone()).collect();
        let found = match bootable[..] {
            [] if shortfall.total() > 0 || !failed.is_empty() => return None,
            [] => only(preferred(survey, named)).filter(|it| !disks[*it].has_structure())?,
            [one] => one,
            _ => only(bootable.iter().copied().filter(|it| named.contains(it)))?,
        };

        // A forgotten stick can boot too, and the system's disk may have been replaced.
        let is_better =
            |it: &usize| disks[*it].is_blank() && disks[*it].bus.rank() < disks[found].bus.rank();
        let is_only_choice = !matching(&lasting).iter().any(is_better);
        let has_names = shortfall.unseen.is_empty() && failed.is_empty();
        let hints = if has_names { &self.hints } else { &lasting };
        // Only the BMC knows the size of a disk that reports no capacity.
        let has_sizes =
            survey.dead_disks().count() <= failed.iter().filter(|it| it.size_bytes > 0).count();
        let mut gone = [missing, &failed].concat();
        if writer == Writer::Adoption {
            gone.extend_from_slice(&survey.removed_drives);
        }
        // A protection by size can match any disk whose size is unknown.
        gone.retain(|it| it.size_bytes == 0 || !policy.skips(it));
        let is_certain = has_sizes && !may_be_elsewhere(&disks[found], hints, &gone, shortfall);
        (is_only_choice && is_certain).then_some(found)
    }
}

/// Whether the system may have been on a disk that is gone, and not on this one. Ironic's rule says
/// where it would be. In a tie, a boot loader decides if every disk that left was replaced.
fn may_be_elsewhere(
    found: &SurveyedDisk,
    hints: &Hints,
    missing: &[Disk],
    shortfall: &Shortfall,
) -> bool {
    let unseen = shortfall.unseen.iter().map(|it| &it.disk);
    let mut all: Vec<_> = missing.iter().chain(unseen).cloned().collect();
    // Sticks and cards come and go.
    all.retain(|it| SurveyedDisk::unexamined(it.clone()).bus.rank() == 0);
    all.push(found.disk.clone());
    let likely =
        if hints.is_empty() { root_candidates(&all, false) } else { selected(hints, &all) };
    let wins_tie = likely.contains(&&found.disk) && found.is_bootable() && shortfall.total() == 0;
    likely.iter().any(|it| **it != found.disk) && !wins_tie
}

fn find_recorded(disk: &Disk, survey: &Survey, missing: &[Disk]) -> Option<usize> {
    let present = survey.plain_disks();
    // A new controller imports a volume under its own model.
    let is_imported = |it: &Disk| {
        is_volume(disk)
            && it.wwn == disk.wwn
            && it.wwn.len() > 32
            && it.size_bytes >= disk.size_bytes
    };
    if let Some(index) = only((0..present.len()).filter(|it| is_imported(&present[*it]))) {
        return Some(index);
    }
    let mut earlier = [&present[..], missing].concat();
    let has_id = id_hint(disk, &[]).is_some();
    // An unseen volume may be a twin that no agent has reported.
    if !has_id {
        let view = survey.view();
        let twins = view.unseen().filter(|it| it.is_volume() && has_similar_size(&it.disk, disk));
        earlier.extend(twins.map(|_| disk.clone()));
    }
    let twins = match recognize(disk, &earlier, &present) {
        Recognized::At(index) => {
            // At another position, it may be a twin that was added after the write.
            let found = &survey.disks[index];
            let is_other = !found.is_bootable() && (found.is_blank() || found.has_file_systems());
            return (has_id || found.disk.by_path == disk.by_path || !is_other).then_some(index);
        }
        Recognized::AnyOf(twins) => twins,
        Recognized::Missing => return None,
    };
    // Twins without an id or a position differ only by their contents.
    let the_one = |test: fn(&SurveyedDisk) -> bool| {
        only(twins.iter().copied().filter(|it| test(&survey.disks[*it])))
    };
    // A blank twin may have replaced the system's disk, so data alone proves nothing.
    let is_in_place = |index: &usize| present[*index].name == disk.name;
    the_one(SurveyedDisk::is_bootable).or_else(|| {
        the_one(|it| !it.is_blank())
            .filter(|it| is_in_place(it) && !survey.disks[*it].has_file_systems())
    })
}
