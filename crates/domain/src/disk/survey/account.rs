//! Compares an erase report with the disks that the machine is known to have.

use super::identity::{has_same_own_id, missing, pair, serial};
use super::protection::kept_for_a_drive;
use super::view::listed_among;
use super::{
    DiskPlan, Fate, KnownDisks, ListedMedium, MediumKind, Shortfall, Source, Survey, SurveyedDisk,
};
use crate::disk::DiskPolicy;
use crate::disk::erasure::{Erasure, Medium, Outcome};
use crate::inspection::Disk;
use crate::model::Problem;

const HAS_LEFT: &str = "it has left the machine unerased";

/// The additions to an agent's erase report.
#[derive(Debug, Clone, Default)]
pub struct Account {
    /// The entries for media that are in the machine. One that has failed fails the step.
    pub present: Vec<Medium>,
    /// The entries for media that were not found.
    pub absent: Vec<Medium>,
    /// Names the media that keep data unexpectedly.
    pub warning: Option<String>,
    /// Set if the machine is incomplete. The cleaning fails after its last erasure.
    pub failure: Option<Problem>,
}

impl Erasure {
    /// The disks that were erased.
    #[must_use]
    pub fn erased_disks(&self) -> Vec<Disk> {
        let erased = self.media.iter().filter(|it| it.outcome == Outcome::Erased);
        disks_of(&erased.cloned().collect::<Vec<_>>())
    }
}

pub(super) fn disks_of(media: &[Medium]) -> Vec<Disk> {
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

/// Completes the report of an erasure that follows the last survey.
#[must_use]
pub fn account(
    known: &KnownDisks,
    shortfall: &Shortfall,
    policy: &DiskPolicy,
    erasure: &Erasure,
) -> Account {
    let survey = &known.survey;
    let reported = disks_of(&erasure.media);
    let mut account =
        Account { failure: shortfall.problem(survey, &known.missing), ..Account::default() };
    // An older agent reports an array in place of its disks.
    if survey.source == Source::Agent {
        let note = "it has disappeared; check the disk and its cable";
        let lost = missing(&survey.present(), &reported);
        account.present.extend(lost.iter().map(|it| Medium::of(it).with(Outcome::Failed, note)));
    }

    let mut left = known.missing.clone();
    // A namespace or a volume may have been resized.
    left.retain(|disk| !reported.iter().any(|it| has_same_own_id(disk, &[], it, &reported)));
    let view = survey.view();
    let unseen =
        view.hidden().filter(|it| ![MediumKind::Drive, MediumKind::Spare].contains(&it.kind));
    let unseen: Vec<_> = unseen.filter(|it| !policy.skips(&it.disk)).cloned().collect();
    let hidden = listed_among(&view.hidden().cloned().collect::<Vec<_>>(), &left);
    let note = "it is missing; check the disk and its cable";
    for disk in left.iter().filter(|it| !hidden.contains(it)) {
        account.absent.push(match shortfall.count == 0 || policy.skips(disk) {
            true => Medium::of(disk).with(Outcome::Skipped, HAS_LEFT),
            false => Medium::of(disk).with(Outcome::Failed, note),
        });
    }
    // An agent may have seen such a drive before it failed, or see it now.
    let mut named = [&left[..], &reported].concat();
    named.retain(|it| serial(it).is_some());
    let mut drives = survey.removed_drives.clone();
    drives.retain(|it| {
        listed_among(&[ListedMedium::new("", it.clone(), MediumKind::Drive)], &named).is_empty()
    });
    account.absent.extend(drives.iter().map(|it| Medium::of(it).with(Outcome::Skipped, HAS_LEFT)));
    add_listed(&mut account, survey, shortfall, policy, erasure);
    if shortfall.count > 0 && account.absent.iter().all(|it| it.outcome != Outcome::Failed) {
        let expected = Medium { device: "an expected disk".to_owned(), ..Medium::default() };
        account.absent.push(expected.with(Outcome::Failed, note));
    }

    let mut findings: Vec<_> =
        left.iter().chain(&drives).map(|it| format!("{it}, which is gone")).collect();
    // The disks of ironic-python-agent are those of an earlier boot.
    let unseen = unseen.iter().filter(|it| {
        survey.source != Source::PythonAgent
            && listed_among(std::slice::from_ref(it), &left).is_empty()
    });
    findings.extend(unseen.map(|it| format!("{}, which only the BMC lists", it.disk)));
    findings.extend(kept_for_a_drive(survey, policy).map(|it| {
        let name = &it.volume_name;
        format!("volume `{name}`, because properties.skip_block_devices names one of its drives")
    }));
    account.warning = (!findings.is_empty()).then(|| {
        format!("the last cleaning has left these media unerased: {}", findings.join("; "))
    });
    account
}

/// Adds the media that only the BMC lists.
fn add_listed(
    account: &mut Account,
    survey: &Survey,
    shortfall: &Shortfall,
    policy: &DiskPolicy,
    erasure: &Erasure,
) {
    let view = survey.view();
    for (index, (medium, found)) in view.media.iter().enumerate() {
        let ListedMedium { controller, disk, kind, .. } = medium;
        let volumes = survey.listed.iter().filter(|it| it.is_on(medium));
        let volumes: Vec<_> = volumes.map(|it| it.disk.name.as_str()).collect();
        // Some BMCs list a drive under two controllers.
        let is_repeated = survey.listed[..index].iter().any(|it| {
            it.controller != *controller && !disk.serial.is_empty() && it.disk.serial == disk.serial
        });
        let is_required = erasure.minimum_level.is_some() && !policy.skips(disk);
        let outcome = if is_required { Outcome::Failed } else { Outcome::Skipped };
        let (outcome, note) = if !volumes.is_empty() && found.devices.is_empty() {
            let ids = volumes.join("`, `");
            (Outcome::Unknown, format!("a drive of volume `{ids}`; its other space is not erased"))
        } else if !found.is_hidden || is_repeated {
            continue;
        } else if medium.is_volume() {
            (outcome, format!("RAID controller `{controller}` hides this volume"))
        } else if *kind == MediumKind::Spare {
            (Outcome::Skipped, format!("a hot spare of controller `{controller}`"))
        } else if let Some(volume) = view.possible_volume(medium) {
            let id = &volume.disk.name;
            (
                Outcome::Unknown,
                format!("the BMC does not say whether it is a drive of volume `{id}`"),
            )
        } else if *kind == MediumKind::FailedDrive {
            (
                outcome,
                format!("a failed drive of controller `{controller}`; replace and destroy it"),
            )
        } else {
            let note = format!(
                "the BMC lists it on controller `{controller}`, and the agent does not see it; put \
                 it into a volume, or pass it through, or check its connection"
            );
            (outcome, note)
        };
        if shortfall.unseen.contains(medium) && !is_required {
            account.absent.push(Medium::of(disk).with(Outcome::Failed, note));
        } else {
            account.present.push(Medium::of(disk).with(outcome, note));
        }
    }
}

/// The disks that a cleaning with this plan would erase, and that its report does not list as
/// erased.
#[must_use]
pub fn uncleaned<'a>(
    survey: &'a Survey,
    plan: &DiskPlan,
    media: &[Medium],
) -> Vec<&'a SurveyedDisk> {
    let disks = survey.disks.iter().zip(&plan.fates);
    not_erased(survey, disks.filter(|it| it.1.fate == Fate::Erased).map(|it| it.0).collect(), media)
}

/// Those of the `due` disks that a report with these media does not list as erased.
pub(super) fn not_erased<'a>(
    survey: &Survey,
    due: Vec<&'a SurveyedDisk>,
    media: &[Medium],
) -> Vec<&'a SurveyedDisk> {
    let erased: Vec<_> = media.iter().filter(|it| it.outcome == Outcome::Erased).cloned().collect();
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
