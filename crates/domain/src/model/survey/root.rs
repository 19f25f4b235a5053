//! Chooses the disk for a system.

use serde::{Deserialize, Serialize};

use super::identity::{Recognized, missing, recognize};
use super::plan::DiskFlags;
use super::{Access, Location, Selector, Source, Survey, SurveyedDisk, list};
use crate::model::disks::{Hints, ROOT_BYTES_MIN, has_operator, root_candidates};
use crate::model::node::Disk;
use crate::model::{Problem, Reason};

/// The hints that no other disk of the machine comes to match by itself.
const EXACT_HINTS: [&str; 4] = ["serial", "wwn_with_extension", "wwn_vendor_extension", "by_path"];

/// The inputs for the choice of the root disk.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct RootRequest {
    /// The root device hints.
    pub hints: Hints,
    /// The disk that the deployment must stay on. The hints do not apply then.
    pub kept: Option<Disk>,
    /// The disks of earlier boots, which show the ids that several disks share.
    pub earlier: Vec<Disk>,
    /// The system that a rebuild replaces.
    pub replaced: Option<Replaced>,
    /// Whether the disk that the hints select was accepted before, whatever its contents are.
    pub is_own: bool,
}

/// The system that a rebuild replaces. The names are stored.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Replaced {
    /// The system's disk, and those of failed attempts since. Empty if they are not known.
    pub disks: Vec<Disk>,
    /// Whether an agent wrote it. An adopted system may be on any disk.
    pub was_written: bool,
}

impl Replaced {
    /// The indexes of its disks in the survey. If they are not on record, a system is recognized by
    /// being the only one on the machine.
    #[must_use]
    pub fn find(&self, earlier: &[Disk], survey: &Survey) -> Vec<usize> {
        if !self.disks.is_empty() {
            return self.disks.iter().filter_map(|it| find_kept(it, earlier, survey)).collect();
        }
        // The system may have been on a disk that is gone.
        if !missing_disks(earlier, survey).is_empty() {
            return Vec::new();
        }
        let local = usable(survey).filter(|it| survey.disks[*it].location == Location::Local);
        let local: Vec<_> = local.collect();
        let bootable = local.iter().copied().filter(|it| survey.disks[*it].is_bootable());
        let fixed = preferred(survey, bootable.clone().collect());
        // An adopted system may run from a card, while a data disk has an old boot loader.
        let may_be_adopted =
            |index: usize| !self.was_written && !is_installer(&survey.disks[index]);
        let bootable: Vec<_> =
            bootable.filter(|it| fixed.contains(it) || may_be_adopted(*it)).collect();
        let has_file_systems = |index: usize| {
            let contents = survey.disks[index].contents.as_ref();
            contents.is_some_and(|it| !it.signatures.is_empty() || !it.arrays.is_empty())
        };
        match (&bootable[..], &preferred(survey, local)[..]) {
            ([_], _) => bootable,
            ([], [only]) if !has_file_systems(*only) => vec![*only],
            _ => Vec::new(),
        }
    }
}

fn is_installer(surveyed: &SurveyedDisk) -> bool {
    surveyed.contents.iter().flat_map(|it| &it.signatures).any(|it| it == "ISO 9660")
}

/// The `earlier` disks that the survey lacks, and its dead ones. Sticks and cards come and go.
fn missing_disks(earlier: &[Disk], survey: &Survey) -> Vec<Disk> {
    let mut gone = missing(earlier, &survey.plain_disks());
    gone.retain(|it| it.size_bytes > 0 && SurveyedDisk::unexamined(it.clone()).bus.rank() == 0);
    let is_dead = |it: &&SurveyedDisk| {
        it.disk.size_bytes == 0
            && it.access != Access::NoBlockDevice
            && it.location == Location::Local
            && it.bus.rank() == 0
    };
    gone.extend(survey.physical().filter(is_dead).map(|it| it.disk.clone()));
    gone
}

/// The disks that can be written, with an array in place of its members.
fn usable(survey: &Survey) -> impl Iterator<Item = usize> {
    (0..survey.disks.len()).filter(|index| {
        let surveyed = &survey.disks[*index];
        surveyed.is_usable() && !survey.is_member(&surveyed.disk)
    })
}

/// Twins without an id or a position differ only by their contents.
fn find_kept(disk: &Disk, earlier: &[Disk], survey: &Survey) -> Option<usize> {
    let twins = match recognize(disk, earlier, &survey.plain_disks()) {
        Recognized::At(index) => return Some(index),
        Recognized::AnyOf(twins) => twins,
        Recognized::Missing => return None,
    };
    let only = |test: fn(&SurveyedDisk) -> bool| {
        let mut passed = twins.iter().filter(|index| test(&survey.disks[**index]));
        passed.next().filter(|_| passed.next().is_none()).copied()
    };
    if twins.iter().all(|index| survey.disks[*index].is_blank()) {
        return twins.iter().copied().min_by_key(|it| survey.disks[*it].disk.name != disk.name);
    }
    // A blank twin may have replaced the system's disk, so data alone proves nothing.
    let is_in_place = |index: &usize| survey.disks[*index].disk.name == disk.name;
    only(SurveyedDisk::is_bootable).or_else(|| only(|it| !it.is_blank()).filter(is_in_place))
}

/// The disks whose bus has the best rank.
fn preferred(survey: &Survey, mut indexes: Vec<usize>) -> Vec<usize> {
    let rank = |index: &usize| survey.disks[*index].bus.rank();
    let best = indexes.iter().map(rank).min();
    indexes.retain(|index| Some(rank(index)) == best);
    indexes
}

pub(super) fn choose(
    survey: &Survey,
    flags: &DiskFlags,
    request: &RootRequest,
) -> Result<usize, Problem> {
    if let Some(kept) = &request.kept {
        return keep(survey, flags, kept, &request.earlier);
    }
    let selector = Selector::new("root_device", &request.hints, survey)?;
    // An operator who identifies a remote volume has asked for it.
    let allows_remote = selector.0.identify_one_disk();
    let (allowed, left_out): (Vec<_>, Vec<_>) = usable(survey).partition(|index| {
        !flags.is_protected[*index] && (allows_remote || !flags.is_remote[*index])
    });
    let matching = allowed.iter().copied().filter(|index| selector.selects(&survey.disks[*index]));
    let matching: Vec<_> = matching.collect();
    let has_hints = !request.hints.is_empty();
    // Once the system's disk has failed, a data disk may get its kernel name, or be the only one
    // left with its model, or with the short WWN that all volumes of a controller share.
    let is_exact = selector.0.name_one_disk()
        && !has_operator(&request.hints)
        && EXACT_HINTS.iter().any(|it| request.hints.contains_key(*it));
    let is_remainder = request.replaced.is_some()
        && !is_exact
        && missing_disks(&request.earlier, survey).iter().any(|it| selector.0.selects(it));
    if let (true, [only]) = (has_hints && !is_remainder, &matching[..]) {
        return Ok(*only);
    }
    let mut candidates = preferred(survey, matching.clone());
    if !has_hints && candidates.len() > 1 {
        let is_large = |index: &usize| {
            let surveyed = &survey.disks[*index];
            surveyed.disk.size_bytes >= ROOT_BYTES_MIN || surveyed.disk.name == "/dev/md0"
        };
        if !candidates.iter().any(is_large) {
            return Err(too_small(survey, &candidates));
        }
        candidates.retain(is_large);
    }
    if let Some(replaced) = request.replaced.as_ref().filter(|_| !candidates.is_empty()) {
        check_system_is_known(survey, replaced, &request.earlier)?;
        let own = replaced.find(&request.earlier, survey);
        // The system may run from a card or a stick, beside disks with its data.
        let on_card = matching.iter().filter(|it| own.contains(it) && !candidates.contains(it));
        candidates.extend(on_card.copied().collect::<Vec<_>>());
        candidates = preferred(survey, without_other_data(survey, candidates, replaced, &own)?);
    }
    let disks: Vec<_> = candidates.iter().map(|it| survey.disks[*it].disk.clone()).collect();
    // ironic-python-agent takes the first of equal disks.
    let takes_first = survey.source == Source::PythonAgent;
    let best = root_candidates(&disks, has_hints);
    candidates.retain(|it| (takes_first && has_hints) || best.contains(&&survey.disks[*it].disk));
    match candidates[..] {
        [] => Err(none_matches(survey, &request.hints, &allowed, &left_out)),
        [first, ..] if takes_first || candidates.len() == 1 => Ok(first),
        _ => Err(Problem::new(
            Reason::AmbiguousRootDevice,
            format!(
                "several disks match: {}; name one with a root_device hint such as serial",
                listed(survey, &candidates)
            ),
        )),
    }
}

fn keep(
    survey: &Survey,
    flags: &DiskFlags,
    kept: &Disk,
    earlier: &[Disk],
) -> Result<usize, Problem> {
    let detail = match find_kept(kept, earlier, survey) {
        None => format!("it is not recognized among {}", list(&survey.disks)),
        Some(index) if flags.is_protected[index] => {
            "properties.skip_block_devices protects it".to_owned()
        }
        Some(index) if usable(survey).any(|it| it == index) => return Ok(index),
        Some(index) => {
            survey.disks[index].access.obstacle().unwrap_or("it is a member of an array").to_owned()
        }
    };
    let message =
        format!("the root disk {kept} is not available, and nothing was written: {detail}");
    Err(Problem::new(Reason::RootDiskChanged, message))
}

/// If a disk is missing, a system on another one may or may not be the one to replace.
fn check_system_is_known(
    survey: &Survey,
    replaced: &Replaced,
    earlier: &[Disk],
) -> Result<(), Problem> {
    let gone = missing_disks(earlier, survey);
    let bootable = survey.physical().find(|it| it.is_bootable() && it.bus.rank() == 0);
    let Some((gone, bootable)) = gone.first().zip(bootable).filter(|_| replaced.disks.is_empty())
    else {
        return Ok(());
    };
    let message = format!(
        "the disk of the system that this rebuild replaces is not on record, and nothing was \
         written: {gone} is missing or has failed, so {} may hold other data; name the disk with a \
         root_device hint such as serial",
        bootable.disk
    );
    Err(Problem::new(Reason::AmbiguousRootDevice, message))
}

fn without_other_data(
    survey: &Survey,
    candidates: Vec<usize>,
    replaced: &Replaced,
    own: &[usize],
) -> Result<Vec<usize>, Problem> {
    // Without a record or a survey of the disks, only the rule that chose before can find the
    // system.
    if survey.source != Source::Agent && replaced.disks.is_empty() && replaced.was_written {
        return Ok(candidates);
    }

    let (free, used): (Vec<_>, Vec<_>) =
        candidates.into_iter().partition(|it| own.contains(it) || survey.disks[*it].is_blank());
    if !free.is_empty() {
        return Ok(free);
    }
    let describe = |index: &usize| match &survey.disks[*index] {
        SurveyedDisk { disk, contents: Some(contents), .. } => format!("{disk} holds {contents}"),
        SurveyedDisk { disk, .. } => format!("{disk} was not examined"),
    };
    let message = format!(
        "a rebuild does not choose a disk that may hold other data than the system that it \
         replaces, and nothing was written: {}; name the disk with a root_device hint such as serial",
        used.iter().map(describe).collect::<Vec<_>>().join("; ")
    );
    Err(Problem::new(Reason::AmbiguousRootDevice, message))
}

fn listed(survey: &Survey, indexes: &[usize]) -> String {
    list(indexes.iter().map(|index| &survey.disks[*index]))
}

fn too_small(survey: &Survey, indexes: &[usize]) -> Problem {
    let message = format!(
        "no disk matches root device hints (none given): among several disks, the default is the \
         smallest of at least 4 GiB, and these are all smaller: {}; name one with a root_device \
         hint such as serial",
        listed(survey, indexes)
    );
    Problem::new(Reason::NoRootDevice, message)
}

fn none_matches(survey: &Survey, hints: &Hints, allowed: &[usize], left_out: &[usize]) -> Problem {
    let given: Vec<_> = hints.iter().map(|(name, value)| format!("{name}: {value}")).collect();
    let given = if given.is_empty() { "(none given)".to_owned() } else { given.join(", ") };
    let mut parts = vec![
        format!("no disk matches root device hints {given}"),
        format!("found: {}", listed(survey, allowed)),
    ];
    if !left_out.is_empty() {
        let names: Vec<_> =
            left_out.iter().map(|it| survey.disks[*it].disk.name.as_str()).collect();
        parts.push(format!(
            "left out: {} (by properties.skip_block_devices, or remote and not named by wwn or serial)",
            names.join(", ")
        ));
    }
    for surveyed in survey.physical() {
        let array = survey.arrays_on(&surveyed.disk).next();
        let obstacle = array.map(|it| format!("it is a member of {}", it.disk.name));
        let obstacle = obstacle.or_else(|| surveyed.access.obstacle().map(str::to_owned));
        parts.extend(obstacle.map(|obstacle| format!("not {}: {obstacle}", surveyed.disk)));
    }
    Problem::new(Reason::NoRootDevice, parts.join("; "))
}
