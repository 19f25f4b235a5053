//! Finds the devices to erase, and accounts for every medium in the report.

use bessemer_domain::disk::erasure::{Medium, Outcome};
use bessemer_domain::disk::survey::{Access, Bus, Fate};
use bessemer_proto::v1::{EraseDevicesTask, EraseReport};
use bessemer_wire::erasure::medium_to_proto;
use bessemer_wire::inventory::disk_from_proto;

use crate::inventory;
use crate::machine::{FoundDisk, Machine};
use crate::raid::assemble::is_held;
use crate::survey::{self, Planned};

const APPEARED: &str = "it appeared during the erasure";

const EXTENDED_BYTES_MAX: u64 = 4096;

pub(super) fn describe(found: &FoundDisk) -> Medium {
    let mut medium = Medium::of(&disk_from_proto(found.disk.clone()));
    medium.firmware_version = inventory::firmware_version(found);
    if !inventory::members(found).is_empty() {
        medium.media_type = "software array".into();
    }
    medium
}

/// The disks and arrays to erase, and the partitions beside the members of those arrays.
pub(super) fn targets(planned: &Planned) -> Vec<FoundDisk> {
    let mut targets = planned.disks(Fate::Erased);
    for member in planned.members(Fate::Erased).iter().filter(|it| !is_held(&it.path)) {
        let partitions = inventory::partitions(&member.path).into_values();
        // The device of an extended partition has only its first record.
        let free = partitions.filter(|it| !is_held(it)).map(|it| inventory::disk_at(&it));
        targets.extend(free.filter(|it| it.disk.size_bytes > EXTENDED_BYTES_MAX));
    }
    targets
}

/// The entry of a disk on which arrays still run, from the results of those and of its partitions.
fn of_member(medium: Medium, parts: &[Medium], is_full: bool) -> Medium {
    let names: Vec<_> = parts.iter().map(|it| it.device.as_str()).collect();
    let names = names.join(", ");
    if parts.iter().any(|it| it.outcome == Outcome::Failed) {
        let notes: Vec<_> = parts
            .iter()
            .filter(|it| it.outcome == Outcome::Failed)
            .map(|it| it.note.as_str())
            .collect();
        return medium.with(Outcome::Failed, notes.join("; "));
    }
    if is_full {
        return medium.with(
            Outcome::Unknown,
            format!("it is shared with a protected array; erased: {names}"),
        );
    }
    let mut medium = medium.with(Outcome::Erased, format!("its arrays are kept; erased: {names}"));
    for part in parts {
        medium.technique.clone_from(&part.technique);
        medium.verification.clone_from(&part.verification);
    }
    medium
}

/// The report's entries: each medium of the machine once. `results` are those of the [`targets`].
/// Media that cannot be written fail only the `full` erasure.
pub(super) fn account(
    machine: &Machine,
    afterwards: &Planned,
    mut results: Vec<Medium>,
    full: Option<&EraseDevicesTask>,
) -> Vec<Medium> {
    let outcome = |is_required| if is_required { Outcome::Failed } else { Outcome::Skipped };
    let Planned { survey, plan } = afterwards;
    for (index, surveyed) in survey.disks.iter().enumerate() {
        let found = survey::found(surveyed);
        let own = &plan.fates[index];
        if surveyed.bus == Bus::Md || results.iter().any(|it| it.device == own.device) {
            continue;
        }
        let medium = describe(&found);
        let entry = match (own.fate, surveyed.access) {
            (Fate::Erased, _) if survey.is_member(&surveyed.disk) => {
                let partitions: Vec<_> = inventory::partitions(&found.path).into_values().collect();
                let is_partition = |it: &mut Medium| partitions.contains(&it.device.clone().into());
                let mut parts: Vec<_> = results.extract_if(.., is_partition).collect();
                let is_array = |it: &&Medium| {
                    survey.arrays_on(&surveyed.disk).any(|array| array.disk.name == it.device)
                };
                parts.extend(results.iter().filter(is_array).cloned());
                if parts.is_empty() {
                    medium.with(Outcome::Failed, APPEARED)
                } else {
                    of_member(medium, &parts, full.is_some())
                }
            }
            (Fate::Erased, _) => medium.with(Outcome::Failed, APPEARED),
            _ if plan.excludes(index) => medium.with(Outcome::Skipped, &own.reason),
            (_, Access::ReadOnly) => medium.with(
                outcome(full.is_some_and(|it| !it.skip_read_only)),
                format!("{} (see properties.erase_skip_read_only)", own.reason),
            ),
            (_, access) => {
                medium.with(outcome(full.is_some() || access == Access::Locked), &own.reason)
            }
        };
        results.push(entry);
    }
    for controller in machine.without_driver("storage") {
        let names_it = |name: &String| {
            [&controller.id, &controller.address].iter().any(|it| it.eq_ignore_ascii_case(name))
        };
        let is_required = full.is_some_and(|it| !it.ignored_controllers.iter().any(names_it));
        let reason = "the ramdisk has no driver for it, so its disks are unknown (see \
                      properties.ignore_storage_controllers)";
        let mut medium = Medium::default().with(outcome(is_required), reason);
        medium.device = controller.to_string();
        results.push(medium);
    }
    results
}

pub(super) fn report(media: Vec<Medium>) -> EraseReport {
    EraseReport {
        devices: media
            .iter()
            .filter(|it| it.outcome == Outcome::Erased)
            .map(|it| it.device.clone())
            .collect(),
        media: media.into_iter().map(medium_to_proto).collect(),
        tool: concat!("bessemer-agent ", env!("CARGO_PKG_VERSION")).to_owned(),
        ..EraseReport::default()
    }
}
