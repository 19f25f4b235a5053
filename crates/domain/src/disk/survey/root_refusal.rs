//! The messages for a deployment that finds no root disk.

use super::{Survey, SurveyedDisk, list};
use crate::disk::selection::Hints;
use crate::inspection::Disk;
use crate::model::{Problem, Reason};

const NAME_IT: &str = "name the disk with a root_device hint such as serial";

pub(super) fn changed(disk: &Disk, detail: &str) -> Problem {
    let message =
        format!("the root disk {disk} is not available, and nothing was written: {detail}");
    Problem::new(Reason::RootDiskChanged, message)
}

/// The contents of the disks, and the remedy.
pub(super) fn contents(survey: &Survey, indexes: &[usize]) -> String {
    let describe = |index: &usize| match &survey.disks[*index] {
        SurveyedDisk { disk, contents: Some(contents), .. } => format!("{disk} holds {contents}"),
        SurveyedDisk { disk, .. } => format!("{disk} was not examined"),
    };
    indexes.iter().map(describe).chain([NAME_IT.to_owned()]).collect::<Vec<_>>().join("; ")
}

pub(super) fn other_data(survey: &Survey, indexes: &[usize]) -> Problem {
    let message = format!(
        "no rule chooses a disk that may hold other data than the machine's system, and nothing \
         was written: {} in the request",
        contents(survey, indexes)
    );
    Problem::new(Reason::AmbiguousRootDevice, message)
}

pub(super) fn adopted_or_replaced(bootable: &Disk, blank: &Disk) -> Problem {
    let message = format!(
        "the adopted system may be on disk {bootable}, or on a disk that the blank {blank} has \
         replaced, and nothing was written; {NAME_IT}"
    );
    Problem::new(Reason::AmbiguousRootDevice, message)
}

pub(super) fn incomplete(survey: &Survey) -> Problem {
    let message = format!(
        "the system may be on a disk that is missing, and nothing was written; found: {}; \
         reconnect or replace that disk, or {NAME_IT}",
        list(&survey.disks)
    );
    Problem::new(Reason::AmbiguousRootDevice, message)
}

pub(super) fn data_beside_missing_disk(survey: &Survey, index: usize) -> Problem {
    let message = format!(
        "a disk is missing that may be the one for the system, and nothing was written; reconnect \
         it, or inspect the node if it was removed. {}",
        contents(survey, &[index])
    );
    Problem::new(Reason::AmbiguousRootDevice, message)
}

pub(super) fn tie(survey: &Survey, indexes: &[usize]) -> Problem {
    let disks = listed(survey, indexes);
    let message = format!("several disks match, and none is known to be blank: {disks}; {NAME_IT}");
    Problem::new(Reason::AmbiguousRootDevice, message)
}

pub(super) fn unknown_volume(name: &str, survey: &Survey) -> Problem {
    let message = format!(
        "the root volume `{name}` is not recognized among {}, and nothing was written; check it, \
         create it again, forget it with the step delete_configuration, or {NAME_IT}",
        list(&survey.disks)
    );
    Problem::new(Reason::NoRootDevice, message)
}

pub(super) fn only_data_arrays(survey: &Survey, indexes: &[usize]) -> Problem {
    let message = format!(
        "no disk is left for the system beside the arrays with `is_root_volume: false`, and nothing \
         was written: {}; name one with the root_device hint `name`, or create it without that key",
        listed(survey, indexes)
    );
    Problem::new(Reason::NoRootDevice, message)
}

fn listed(survey: &Survey, indexes: &[usize]) -> String {
    list(indexes.iter().map(|index| &survey.disks[*index]))
}

pub(super) fn too_small(survey: &Survey, indexes: &[usize]) -> Problem {
    let message = format!(
        "no disk matches root device hints (none given): among several disks, the default is the \
         smallest of at least 4 GiB, and these are all smaller: {}; name one with a root_device \
         hint such as serial",
        listed(survey, indexes)
    );
    Problem::new(Reason::NoRootDevice, message)
}

pub(super) fn none_matches(
    survey: &Survey,
    hints: &Hints,
    allowed: &[usize],
    left_out: &[usize],
) -> Problem {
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
