//! Applies `skip_block_devices` to both sides of a RAID controller.
//!
//! An entry may name a device of the agent, a volume, or a drive. A protected drive protects its
//! volumes, and a protected volume every device that it may be. In turn, a protected device keeps
//! every volume that it may be.

use std::iter::repeat;

use serde_json::json;

use super::identity::{has_similar_size, stable_hints};
use super::{DiskRules, Fate, ListedMedium, MediumKind, Selector, Survey, View, Work, plan};
use crate::disk::selection::{Hints, selected};
use crate::disk::{DiskHints, DiskPolicy};
use crate::model::{Problem, Reason};

/// A node's rules in the terms of the agent, which knows no volumes.
#[derive(Debug, Clone, Default)]
pub struct DeviceRules {
    /// The rules.
    pub rules: DiskRules,
    /// Set if they may protect too much, or too little.
    pub doubt: Option<Problem>,
}

fn names_one_disk(entry: &Hints) -> bool {
    DiskHints::parse("", entry).is_ok_and(|hints| hints.name_one_disk())
}

fn selects(entry: &Hints, medium: &ListedMedium) -> bool {
    !selected(entry, std::slice::from_ref(&medium.disk)).is_empty()
}

/// Whether the entry names a disk that is no device of the survey.
#[must_use]
pub fn is_unmatched(entry: &Hints, survey: &Survey) -> bool {
    let matches = |selector: Selector| survey.disks.iter().any(|it| selector.selects(it));
    names_one_disk(entry) && !Selector::new("", entry, survey).is_ok_and(matches)
}

/// Whether the entry lists more ids than it matches devices. The others may be drives of a volume.
#[must_use]
pub fn has_unmatched_id(entry: &Hints, survey: &Survey) -> bool {
    listed_ids(entry) > selected(entry, &survey.plain_disks()).len()
}

/// The number of ids that the entry lists with `<or>`.
pub(crate) fn listed_ids(entry: &Hints) -> usize {
    let ids = entry.iter().filter(|(key, _)| *key == "serial" || key.starts_with("wwn"));
    ids.map(|(_, value)| value.matches("<or>").count()).max().unwrap_or_default()
}

/// Whether the entry names the volume, or one of its drives.
fn names_part(entry: &Hints, volume: &ListedMedium, survey: &Survey) -> bool {
    let mut parts = survey.listed.iter().filter(|it| volume.is_on(it)).chain([volume]);
    names_one_disk(entry) && parts.any(|it| selects(entry, it))
}

fn protects_volume(policy: &DiskPolicy, volume: &ListedMedium, survey: &Survey) -> bool {
    volume.is_volume()
        && (policy.skip_volumes.contains(&volume.volume_name)
            || policy.skip.iter().any(|it| names_part(it, volume, survey)))
}

/// The volumes that are protected only because one of their drives is, which may once have been a
/// hot spare.
pub(super) fn kept_for_a_drive<'a>(
    survey: &'a Survey,
    policy: &'a DiskPolicy,
) -> impl Iterator<Item = &'a ListedMedium> {
    survey.listed.iter().filter(|volume| {
        let mut drives = survey.listed.iter().filter(|it| volume.is_on(it));
        protects_volume(policy, volume, survey)
            && !policy.skip_volumes.contains(&volume.volume_name)
            && !policy.skips(&volume.disk)
            && drives.any(|it| !policy.skips(&it.disk))
    })
}

fn unresolved(entry: &serde_json::Value) -> Problem {
    let message = format!(
        "properties.skip_block_devices has {entry}, which matches nothing that the BMC or the last \
         inventory shows; inspect the node, or give a serial, wwn or volume_name that they show"
    );
    Problem::new(Reason::ProtectedDiskAtRisk, message)
}

/// A model that no device has may be meant for the drives of a volume, or for a disk that is gone.
fn model_in_doubt(survey: &Survey, policy: &DiskPolicy) -> Option<Problem> {
    let listing = survey.plain_disks();
    let is_open = |it: &&Hints| it.contains_key("model") && selected(it, &listing).is_empty();
    let volumes = survey.listed.iter().filter(|it| !protects_volume(policy, it, survey));
    let mut pairs =
        policy.skip.iter().filter(is_open).flat_map(|it| repeat(it).zip(volumes.clone()));
    let (entry, volume) = pairs.find(|(entry, volume)| {
        survey.listed.iter().any(|drive| volume.is_on(drive) && selects(entry, drive))
    })?;
    let message = format!(
        "properties.skip_block_devices has {}, which matches only drives of volume `{}`; replace \
         the entry with that volume_name to protect it, or else remove the entry",
        json!(entry),
        volume.volume_name
    );
    Some(Problem::new(Reason::ProtectedDiskAtRisk, message))
}

/// Replaces the entries that name a listed medium by entries for its devices.
#[must_use]
pub fn for_devices(survey: &Survey, given: &DiskRules) -> DeviceRules {
    let mut rules = given.clone();
    let mut doubt = None;
    let policy = &given.policy;
    if survey.listed.is_empty() || !policy.protects_disks() {
        return DeviceRules { rules, doubt };
    }
    let view = survey.view();
    let listing = survey.plain_disks();
    let is_protected = |it: &ListedMedium| protects_volume(policy, it, survey);
    for (volume, found) in view.media.iter().filter(|it| is_protected(it.0)) {
        let rivals = view.rivals(&found.devices);
        let is_certain = !found.is_hidden
            && rivals.len() == found.devices.len()
            && rivals.into_iter().all(is_protected);
        if !found.is_by_id && !is_certain {
            let message = format!(
                "cannot tell which disk the protected volume `{}` is; in \
                 properties.skip_block_devices, replace its entry with the wwn or serial that the \
                 node's inventory shows",
                volume.volume_name
            );
            doubt.get_or_insert_with(|| Problem::new(Reason::ProtectedDiskAtRisk, message));
        }
        rules.required_volumes.retain(|name| *name != volume.volume_name);
        rules.policy.skip_volumes.retain(|name| *name != volume.volume_name);
        rules.policy.skip.retain(|it| !names_part(it, volume, survey) || !is_unmatched(it, survey));
        for device in found.devices.iter().map(|it| &listing[*it]) {
            if !rules.policy.skips(device) {
                rules.policy.skip.push(stable_hints(device, &listing));
            }
        }
    }
    if !view.may_omit_volume() {
        make_optional(&view, survey, &mut rules.policy);
    } else if rules.policy == *policy {
        let entry = policy.skip.iter().find(|it| has_unmatched_id(it, survey));
        doubt = doubt.or_else(|| entry.map(|it| unresolved(&json!(it))));
    }
    DeviceRules { rules, doubt: doubt.or_else(|| model_in_doubt(survey, policy)) }
}

/// Rewrites the entries for hidden drives, so that they need not match a device. They still protect
/// the drive if it appears.
fn make_optional(view: &View<'_>, survey: &Survey, policy: &mut DiskPolicy) {
    let is_certain = |drive: &&ListedMedium| {
        !drive.is_volume()
            && !drive.disk.serial.is_empty()
            && view.possible_volume(drive).is_none()
            && !view
                .unlisted
                .iter()
                .any(|it| has_similar_size(&view.devices[*it].disk, &drive.disk))
    };
    for entry in policy.skip.iter_mut().filter(|it| is_unmatched(it, survey)) {
        let drives = view.hidden().filter(is_certain).filter(|it| selects(entry, it));
        if let [drive] = drives.collect::<Vec<_>>()[..] {
            *entry = [("serial".to_owned(), format!("<in> {}", drive.disk.serial))].into();
        }
    }
}

/// The volumes, and the drives that are in none, that a change of volumes must preserve. The
/// `planned` volumes need not exist yet.
///
/// # Errors
/// `PROTECTED_DISK_AT_RISK` if an entry cannot be tied to a disk.
pub fn on_controllers<'a>(
    survey: &'a Survey,
    policy: &DiskPolicy,
    planned: &[String],
) -> Result<Vec<&'a ListedMedium>, Problem> {
    let listed = &survey.listed;
    let exists = |name: &String| listed.iter().any(|it| it.is_volume() && it.volume_name == *name);
    if let Some(name) = policy.skip_volumes.iter().find(|it| !exists(it) && !planned.contains(it)) {
        return Err(unresolved(&json!({ "volume_name": name })));
    }
    let is_resolved = |entry: &&Hints| match names_one_disk(entry) {
        true => !is_unmatched(entry, survey) || listed.iter().any(|it| selects(entry, it)),
        false => !survey.disks.is_empty(),
    };
    if let Some(entry) = policy.skip.iter().find(|it| !is_resolved(it)) {
        return Err(unresolved(&json!(entry)));
    }
    let rules = DiskRules { policy: policy.clone(), ..DiskRules::default() };
    let fates = plan(survey, &rules, &Work::new(None, Fate::AtRisk)).fates;
    let is_protected = |device: &usize| fates[*device].fate == Fate::Protected;
    let view = survey.view();
    // A device that is protected as a listed volume is not one of the free drives.
    let is_volume = |device: &usize| {
        let mut media = view.media.iter().filter(|it| it.1.devices.contains(device));
        match policy.skips(&view.devices[*device].disk) {
            true => media.any(|(it, found)| it.kind == MediumKind::Volume && view.fills(found)),
            false => media.any(|(it, _)| protects_volume(policy, it, survey)),
        }
    };
    let mut kept = Vec::new();
    for (medium, found) in view.media.iter().filter(|it| !listed.iter().any(|on| on.is_on(it.0))) {
        let mut parts = listed.iter().filter(|it| medium.is_on(it)).chain([*medium]);
        let is_free = medium.kind == MediumKind::Drive && !found.is_by_id;
        let may_be = |device: &usize| is_protected(device) && !(is_free && is_volume(device));
        // The BMC may give a protected device other ids than the agent does.
        let mut unlisted = view.unlisted.iter().filter(|it| found.is_hidden && may_be(it));
        let is_kept = protects_volume(policy, medium, survey)
            || parts.any(|it| policy.skips(&it.disk))
            || found.devices.iter().any(may_be)
            || unlisted.any(|it| has_similar_size(&view.devices[*it].disk, &medium.disk));
        kept.extend(is_kept.then_some(*medium));
    }
    let is_in_doubt = |volume: &&ListedMedium| {
        volume.is_volume()
            && volume.drives.is_empty()
            && !kept.contains(volume)
            && kept.iter().any(|it| !it.is_volume() && it.controller == volume.controller)
    };
    let Some(volume) = listed.iter().find(is_in_doubt) else { return Ok(kept) };
    let message = format!(
        "the BMC does not say whether volume `{}` is on a protected drive; add its volume_name to \
         properties.skip_block_devices, or delete it by hand",
        volume.volume_name
    );
    Err(Problem::new(Reason::ProtectedDiskAtRisk, message))
}
