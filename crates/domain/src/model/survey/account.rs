//! Compares an erase report with the disks that the machine is known to have.

use super::identity::{missing, pair};
use super::{DiskPlan, Fate, Survey, SurveyedDisk};
use crate::model::erasure::{Medium, Outcome};
use crate::model::node::Disk;

fn disks_of(media: &[Medium]) -> Vec<Disk> {
    let disk = |medium: &Medium| Disk {
        name: medium.device.clone(),
        size_bytes: medium.size_bytes,
        model: medium.model.clone(),
        serial: medium.serial.clone(),
        wwn: medium.wwn.clone(),
        ..Disk::default()
    };
    media.iter().map(disk).collect()
}

/// The entries that a report lacks for the `known` disks. Those of `accepted` were missing from the
/// start, and the operator has accepted that.
#[must_use]
pub fn account_for(known: &[Disk], accepted: &[Disk], media: &[Medium]) -> Vec<Medium> {
    // A drive that has no capacity gets one when it is unlocked.
    let known: Vec<_> = known.iter().filter(|it| it.size_bytes > 0).cloned().collect();
    let entry = |disk: &Disk| {
        let (outcome, note) = if accepted.contains(disk) {
            (Outcome::Skipped, "it is missing, and properties.expected_disks allows that")
        } else {
            (Outcome::Failed, "it has disappeared; check the disk and its cable")
        };
        Medium::of(disk).with(outcome, note)
    };
    missing(&known, &disks_of(media)).iter().map(entry).collect()
}

/// The disks that a cleaning with this plan would erase, and that its report does not list as
/// erased.
#[must_use]
pub fn uncleaned<'a>(
    survey: &'a Survey,
    plan: &DiskPlan,
    media: &[Medium],
) -> Vec<&'a SurveyedDisk> {
    let erased: Vec<_> = media.iter().filter(|it| it.outcome == Outcome::Erased).cloned().collect();
    let disks = survey.disks.iter().zip(&plan.fates);
    let due: Vec<_> = disks.filter(|(_, own)| own.fate == Fate::Erased).map(|it| it.0).collect();
    let plain: Vec<_> = due.iter().map(|it| it.disk.clone()).collect();
    let present = pair(&disks_of(&erased), &plain);
    let is_new = |(index, surveyed): &(usize, &SurveyedDisk)| {
        !present.contains(&Some(*index))
            // The report of an older agent has an array in place of its members.
            && surveyed.members.is_empty()
            && !survey.is_member(&surveyed.disk)
    };
    due.into_iter().enumerate().filter(is_new).map(|(_, surveyed)| surveyed).collect()
}
