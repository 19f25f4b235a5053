//! Chooses the disk for a system, for every verb and deploy interface. The first that applies:
//!
//! 1. A root volume that is newer than the system, if the hints allow it.
//! 2. The system's disk, unless changed hints exclude it.
//! 3. The disk that the request names, whatever it holds.
//! 4. A blank disk that matches: the root volume, or else the first in Ironic's order. With
//!    unchanged hints, the machine must be complete, because the system's disk may only be loose.
//!
//! On a complete machine without a system's disk, the disk of the last rule need not be blank. A
//! software array with `is_root_volume: true` comes first there. One with `false` needs hints that
//! select it, and no other disk.

use super::identity::{has_other_ids, has_similar_size, stable_hints};
use super::plan::DiskFlags;
use super::{
    DiskRules, Home, Place, RootVolume, Selector, Shortfall, Source, Survey, Writer, list,
    root_refusal as refusal,
};
use crate::disk::selection::{Hints, ROOT_BYTES_MIN, has_operator, root_candidates};
use crate::inspection::Disk;
use crate::model::Problem;

/// The hints that depend on the order in which the kernel finds the disks.
const KERNEL_HINTS: [&str; 2] = ["name", "hctl"];

/// The hints that select the same disks in every boot.
pub(crate) fn lasting(hints: &Hints) -> Hints {
    let mut hints = hints.clone();
    hints.retain(|name, it| !KERNEL_HINTS.contains(&name.as_str()) || it.contains("/dev/disk/"));
    hints
}

/// The inputs for the choice of the root disk.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RootRequest {
    /// The root device hints.
    pub hints: Hints,
    /// The system's disk.
    pub home: Option<Home>,
    /// The rule for leaving that disk.
    pub relocation: Relocation,
    /// The volume with `is_root_volume`.
    pub volume: Option<RootVolume>,
    /// The disks of earlier boots that the survey lacks.
    pub missing: Vec<Disk>,
    /// Whether the disk was accepted before, even if it has a cluster file system.
    pub is_own: bool,
}

/// The rule by which a deployment may leave the system's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Relocation {
    /// For the disk that changed hints name.
    #[default]
    ByHints,
    /// While that disk is present, only for a blank one. This is for a rebuild with the hints of
    /// the node, whose caller may not know that they have changed.
    ToBlank,
    /// The request has dropped it, so that it is no better than a blank disk.
    Reset,
    /// Not at all.
    Never,
}

impl RootRequest {
    /// Holds the deployment to this disk, which its hints have chosen before.
    pub fn stay_on(&mut self, disk: Disk) {
        self.home = Some(Home::new(Place::on(disk), self.hints.clone()));
        self.relocation = Relocation::Never;
    }

    /// The hints for this boot. The WWN of the root volume also names one that was made again, and
    /// lapses once the BMC shows that the volume was deleted.
    fn hints_in(&self, survey: &Survey) -> Hints {
        let volume =
            self.volume.as_ref().filter(|it| !self.hints.is_empty() && it.hints() == self.hints);
        if volume.is_some_and(|it| !it.exists(survey)) {
            return Hints::new();
        }
        let device = volume.and_then(|it| it.find(survey)).map(|it| &survey.disks[it]);
        let device = device.filter(|it| it.is_blank() || self.prefers_volume());
        device
            .map_or_else(|| self.hints.clone(), |it| stable_hints(&it.disk, &survey.plain_disks()))
    }

    fn prefers_volume(&self) -> bool {
        self.home.is_none() || self.volume.as_ref().is_some_and(|it| it.is_unused)
    }

    /// The system's disk, if the request asks for no other.
    #[must_use]
    pub fn home_to_keep(&self) -> Option<&Home> {
        let home = self.home.as_ref().filter(|_| self.relocation != Relocation::Reset);
        home.filter(|it| it.is_meant_by(&self.hints))
    }
}

/// The root disk.
#[derive(Debug, Clone, Copy)]
pub(super) struct Root {
    pub(super) index: usize,
    /// Whether it is the system's disk, or a blank one in its place.
    pub(super) is_harmless: bool,
}

struct Choice<'a> {
    survey: &'a Survey,
    flags: &'a DiskFlags,
    request: &'a RootRequest,
    hints: Hints,
    selector: Selector,
    /// The disks that may be written, and that the hints select.
    matching: Vec<usize>,
    /// Whether the order erases the disks before it writes one.
    erases: bool,
}

pub(super) fn choose(
    survey: &Survey,
    flags: &DiskFlags,
    rules: &DiskRules,
    request: &RootRequest,
    erases: bool,
) -> Result<Root, Problem> {
    // Without a look at the disks, only the rule that chose before can find such a system.
    let home = request.home.as_ref().filter(|it| {
        survey.source == Source::Agent || it.place != Place::Unknown(Writer::External)
    });
    let shortfall = Shortfall::of(survey, &request.missing, rules);
    let found = home
        .and_then(|it| it.find_with_policy(survey, &request.missing, &shortfall, &rules.policy));
    let found = found.filter(|it| !survey.is_member(&survey.disks[*it].disk));
    if let Some((home, found)) = request.home_to_keep().filter(|_| !erases).zip(found)
        && request.hints.is_empty()
        && let Some(blank) =
            home.rival_of(found, survey, &rules.policy).filter(|it| !flags.is_protected[*it])
    {
        return Err(refusal::adopted_or_replaced(
            &survey.disks[found].disk,
            &survey.disks[blank].disk,
        ));
    }
    let stays = found.filter(|it| request.home_to_keep().is_some() && !flags.is_protected[*it]);
    let choice = Choice::new(survey, flags, request, erases);
    let is_volume_first = home.is_none() || request.prefers_volume();
    let volume = choice.as_ref().ok().filter(|_| is_volume_first).map(Choice::volume);

    let index = match (volume.transpose()?.flatten(), stays, home) {
        (Some(volume), ..) => volume,
        (None, Some(own), _) => match &survey.disks[own] {
            it if it.is_usable() => own,
            it => return Err(refusal::changed(&it.disk, it.access.obstacle().unwrap_or_default())),
        },
        (None, None, Some(home)) => choice?.instead_of(home, found, &shortfall)?,
        (None, None, None) => choice?.without_home(&shortfall)?,
    };
    let is_harmless = found == Some(index) || (home.is_some() && survey.disks[index].is_blank());
    Ok(Root { index, is_harmless })
}

impl<'a> Choice<'a> {
    fn new(
        survey: &'a Survey,
        flags: &'a DiskFlags,
        request: &'a RootRequest,
        erases: bool,
    ) -> Result<Self, Problem> {
        let hints = request.hints_in(survey);
        let selector = Selector::new("root_device", &hints, survey)?;
        let mut choice =
            Self { survey, flags, request, hints, selector, matching: Vec::new(), erases };
        let allowed = usable(survey).filter(|it| choice.is_allowed(*it));
        choice.matching =
            allowed.filter(|it| choice.selector.selects(&survey.disks[*it])).collect();
        Ok(choice)
    }

    fn is_root_array(&self, index: usize) -> Option<bool> {
        self.survey.is_root_array(&self.survey.disks[index].disk)
    }

    /// An operator who identifies a remote volume, or selects a data array, has asked for it.
    fn is_allowed(&self, index: usize) -> bool {
        let is_selected =
            || !self.hints.is_empty() && self.selector.selects(&self.survey.disks[index]);
        !self.flags.is_protected[index]
            && (self.is_root_array(index) != Some(false) || is_selected())
            && (self.selector.0.identify_one_disk() || !self.flags.is_remote[index])
    }

    fn has_link(&self) -> bool {
        self.hints.get("name").is_some_and(|it| it.contains("/dev/disk/"))
    }

    fn is_blank(&self, index: usize) -> bool {
        self.erases || self.survey.disks[index].is_blank()
    }

    /// The root volume, if it exists and the hints allow it.
    fn volume(&self) -> Result<Option<usize>, Problem> {
        let Some(volume) = self.request.volume.as_ref().filter(|it| it.exists(self.survey)) else {
            return Ok(None);
        };
        match volume.find(self.survey) {
            None if self.hints.is_empty() => {
                Err(refusal::unknown_volume(&volume.volume.volume_name, self.survey))
            }
            found => Ok(found.filter(|it| self.matching.contains(it))),
        }
    }

    /// `found` is the system's disk in this boot.
    fn instead_of(
        &self,
        home: &Home,
        found: Option<usize>,
        shortfall: &Shortfall,
    ) -> Result<usize, Problem> {
        let Self { survey, request, .. } = self;
        let own = found.filter(|it| self.matching.contains(it));
        let chosen = own.filter(|_| request.relocation != Relocation::Reset);
        if let Some(index) = chosen.or_else(|| self.named(home, found)) {
            return Ok(index);
        }
        let lost = request.home_to_keep().and_then(Home::disk);
        let refuse = |disk, rest: &str| {
            let cause = match found {
                Some(_) => "properties.skip_block_devices protects it".to_owned(),
                None => format!("it is not recognized among {}", list(&survey.disks)),
            };
            refusal::changed(disk, &format!("{cause}; {rest}"))
        };
        let may_be_loose =
            request.home_to_keep().is_some() && found.is_none() && shortfall.total() > 0;
        if may_be_loose || (lost.is_some() && request.relocation == Relocation::Never) {
            let rest = "a disk is missing, so no other is taken for its replacement";
            return Err(lost.map_or_else(|| refusal::incomplete(survey), |it| refuse(it, rest)));
        }
        // The system may run from a card or a stick, beside disks with its data.
        let alike = self.alike(lost);
        let candidates = match (self.candidates(), lost) {
            (Err(problem), Some(disk)) if alike.is_empty() => {
                return Err(refuse(disk, &problem.message));
            }
            (Err(problem), None) if own.is_none() => return Err(problem),
            (candidates, _) => candidates.unwrap_or_default(),
        };
        if let Some(volume) = self.volume()?.filter(|it| self.is_blank(*it) || Some(*it) == own) {
            return Ok(volume);
        }
        let mut free = self.replacements(home, found, &candidates, &alike);
        free.retain(|it| Some(*it) != own);
        free.extend(own);
        let best = self.best(preferred(survey, free));
        let first = own.filter(|it| best.contains(it)).or_else(|| best.first().copied());
        first.ok_or_else(|| match lost {
            Some(disk) => refuse(disk, &refusal::contents(survey, &candidates)),
            None => refusal::other_data(survey, &candidates),
        })
    }

    /// The matching disks with the size of the lost one. A kernel name that has gone to a disk with
    /// data excludes none.
    fn alike(&self, lost: Option<&Disk>) -> Vec<usize> {
        let is_open =
            lasting(&self.hints).is_empty() && self.matching.iter().all(|it| !self.is_blank(*it));
        let matches = |it: &usize| self.matching.contains(it) || (is_open && self.is_allowed(*it));
        let has_size = |it: &usize| {
            lost.is_some_and(|own| has_similar_size(&self.survey.disks[*it].disk, own))
        };
        usable(self.survey).filter(|it| matches(it) && has_size(it)).collect()
    }

    /// The blank disks that may take the place of the system's: those of its size, or else any.
    fn replacements(
        &self,
        home: &Home,
        found: Option<usize>,
        candidates: &[usize],
        alike: &[usize],
    ) -> Vec<usize> {
        let disks = &self.survey.disks;
        // Where the contents are unknown, only the position shows a replacement.
        let is_in_place = |index: usize, own: &Disk| match &disks[index].disk {
            it if it.by_path.is_empty() || own.by_path.is_empty() => {
                it.name == own.name && has_similar_size(it, own) && alike.len() < 2
            }
            it => it.by_path == own.by_path,
        };
        let is_free = |it: &usize| {
            let own = home.disk().filter(|_| disks[*it].contents.is_none() && found.is_none());
            self.is_blank(*it) || own.is_some_and(|own| is_in_place(*it, own))
        };
        if alike.iter().any(is_free) {
            return alike.iter().copied().filter(is_free).collect();
        }
        // A disk that can boot and fits better may be the system's, or a copy of it.
        let is_lost = found.is_none() && self.request.home_to_keep().is_some() && !self.erases;
        let is_better = |it: &usize, other: &usize| match self.hints.is_empty() {
            true => disks[*it].disk.size_bytes < disks[*other].disk.size_bytes,
            false => alike.contains(it),
        };
        // Ironic's default would take a used replacement in the lost disk's bay, and no data disk.
        let is_spare = |it: &usize| {
            let is_in_bay = home.disk().is_some_and(|own| is_in_place(*it, own));
            self.hints.is_empty() && alike.contains(it) && is_in_bay
        };
        let wins = |it: &usize, other: &usize| {
            (disks[*it].is_bootable() || is_spare(it)) && is_better(it, other)
        };
        let is_outranked = |other: &usize| is_lost && candidates.iter().any(|it| wins(it, other));
        candidates.iter().copied().filter(|it| is_free(it) && !is_outranked(it)).collect()
    }

    /// The disk that the request names: by an id, or as the only match of changed hints.
    fn named(&self, home: &Home, found: Option<usize>) -> Option<usize> {
        let [only] = self.matching[..] else { return None };
        let Self { request, hints, selector: Selector(parsed), .. } = self;
        let is_link = self.has_link();
        // Once a disk has failed, a data disk may get its kernel name, or be the only one left with
        // its model, or with the short WWN that all volumes of a controller share.
        let dead = self.survey.dead_disks();
        let mut gone = request.missing.iter().chain(dead).filter(|it| parsed.selects(it));
        let is_id = (parsed.identify_one_disk() || is_link)
            && !has_operator(hints)
            && (is_link
                || hints.contains_key("by_path")
                || !gone.clone().any(|it| has_other_ids(it, &self.survey.disks[only].disk)));
        let is_changed =
            !hints.is_empty() && request.home_to_keep().is_none() && gone.next().is_none();
        // Nothing shows which kernel name an unrecorded disk has had.
        let is_clear =
            home.disk().is_some() || KERNEL_HINTS.iter().all(|it| !hints.contains_key(*it));
        let is_named = match request.relocation {
            Relocation::ByHints => is_id || (is_changed && is_clear),
            Relocation::Reset => is_id || is_changed,
            Relocation::ToBlank => is_id && found.is_none(),
            Relocation::Never => false,
        };
        is_named.then_some(only)
    }

    /// An incomplete machine may lack the disk that was meant, so only an id selects one with data.
    fn without_home(&self, shortfall: &Shortfall) -> Result<usize, Problem> {
        let index = self.by_default()?;
        let disk = &self.survey.disks[index];
        let has_data = disk.contents.is_some() && !self.is_blank(index) && !disk.is_bootable();
        let is_named = self.selector.0.identify_one_disk() || self.has_link();
        if has_data && shortfall.total() > 0 && !is_named {
            return Err(refusal::data_beside_missing_disk(self.survey, index));
        }
        Ok(index)
    }

    fn by_default(&self) -> Result<usize, Problem> {
        let disks = &self.survey.disks;
        let candidates = self.candidates()?;
        let best = self.best(candidates.clone());
        // ironic-python-agent takes the first of equal disks.
        let takes_first = best.len() == 1 || self.survey.source == Source::PythonAgent;
        let first = best.iter().copied().find(|it| takes_first || self.is_blank(*it));
        let first = first.ok_or_else(|| refusal::tie(self.survey, &best))?;
        if self.erases || !disks[first].has_file_systems() || disks[first].is_bootable() {
            return Ok(first);
        }
        // This is a data disk, and Ironic may well have chosen another.
        let is_card = |it: &usize| {
            !candidates.contains(it)
                && !disks[*it].is_installer()
                && (ROOT_BYTES_MIN..disks[first].disk.size_bytes)
                    .contains(&disks[*it].disk.size_bytes)
        };
        if self.hints.is_empty() {
            let has_card = self.matching.iter().any(is_card);
            return if has_card {
                Err(refusal::other_data(self.survey, &[first]))
            } else {
                Ok(first)
            };
        }
        Ok(only(candidates.into_iter().filter(|it| disks[*it].is_bootable())).unwrap_or(first))
    }

    /// The matching disks that a default may choose.
    fn candidates(&self) -> Result<Vec<usize>, Problem> {
        let survey = self.survey;
        let with_role = |role| {
            Vec::from_iter(
                self.matching.iter().copied().filter(|it| self.is_root_array(*it) == role),
            )
        };
        let by_role = [Some(true), None, Some(false)].map(with_role);
        let mut candidates =
            preferred(survey, by_role.into_iter().find(|it| !it.is_empty()).unwrap_or_default());
        let data =
            Vec::from_iter(usable(survey).filter(|it| self.is_root_array(*it) == Some(false)));
        if candidates.is_empty() && self.hints.is_empty() && !data.is_empty() {
            return Err(refusal::only_data_arrays(survey, &data));
        }
        if candidates.is_empty() {
            let (allowed, left_out): (Vec<_>, Vec<_>) =
                usable(survey).partition(|it| self.is_allowed(*it));
            return Err(refusal::none_matches(survey, &self.hints, &allowed, &left_out));
        }
        if self.hints.is_empty() && candidates.len() > 1 {
            let is_large = |index: &usize| {
                let disk = &survey.disks[*index].disk;
                disk.size_bytes >= ROOT_BYTES_MIN || disk.name == "/dev/md0"
            };
            if !candidates.iter().any(is_large) {
                return Err(refusal::too_small(survey, &candidates));
            }
            candidates.retain(is_large);
        }
        Ok(candidates)
    }

    /// The disks that qualify equally, by their position, which outlasts the kernel's order.
    fn best(&self, mut candidates: Vec<usize>) -> Vec<usize> {
        let disk = |index: &usize| &self.survey.disks[*index].disk;
        let has_hints = !self.hints.is_empty();
        let is_python = self.survey.source == Source::PythonAgent;
        let disks: Vec<_> = candidates.iter().map(disk).cloned().collect();
        let best = root_candidates(&disks, has_hints);
        candidates.retain(|it| (is_python && has_hints) || best.contains(&disk(it)));
        if !is_python {
            candidates.sort_by_key(|it| (disk(it).by_path.len(), &disk(it).by_path));
        }
        candidates
    }
}

/// The disks that can be written, with an array in place of its members.
pub(super) fn usable(survey: &Survey) -> impl Iterator<Item = usize> {
    (0..survey.disks.len()).filter(|index| {
        let surveyed = &survey.disks[*index];
        surveyed.is_usable() && !survey.is_member(&surveyed.disk)
    })
}

/// The disks whose bus has the best rank.
pub(super) fn preferred(survey: &Survey, mut indexes: Vec<usize>) -> Vec<usize> {
    let rank = |index: &usize| survey.disks[*index].bus.rank();
    let best = indexes.iter().map(rank).min();
    indexes.retain(|index| Some(rank(index)) == best);
    indexes
}

pub(super) fn only(indexes: impl IntoIterator<Item = usize>) -> Option<usize> {
    let mut indexes = indexes.into_iter();
    indexes.next().filter(|_| indexes.next().is_none())
}
