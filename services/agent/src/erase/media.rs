//! Describes the machine's media for an erase report.

use bessemer_domain::model::erasure::{Medium, Outcome};
use bessemer_proto::v1::{EraseDevicesTask, EraseReport};
use bessemer_wire::erasure::medium_to_proto;
use bessemer_wire::inventory::disk_from_proto;

use crate::machine::{FoundDisk, Machine};
use crate::{disk_policy, inventory};

pub(super) fn describe(found: &FoundDisk) -> Medium {
    let mut medium = Medium::of(&disk_from_proto(found.disk.clone()));
    medium.firmware_version = inventory::firmware_version(found);
    if !inventory::members(found).is_empty() {
        medium.media_type = "software array".into();
    }
    medium
}

/// The media other than `targets`. They fail only the `full` erasure.
pub(super) fn others(
    machine: &Machine,
    targets: &[FoundDisk],
    full: Option<&EraseDevicesTask>,
) -> Vec<Medium> {
    let outcome = |is_required| if is_required { Outcome::Failed } else { Outcome::Skipped };
    let mut media = Vec::<Medium>::new();
    let excluded = machine
        .all_disks()
        .into_iter()
        .filter(|it| targets.iter().all(|target| target.path != it.path));
    // A disk that has appeared since the task started is excluded by no rule.
    let allowed = machine.disks().unwrap_or_default();
    for found in excluded {
        if allowed.iter().any(|it| it.path == found.path) {
            media.push(
                describe(&found).with(outcome(full.is_some()), "it appeared during the erasure"),
            );
            continue;
        }
        let reason = machine.exclusion(&found).unwrap_or(disk_policy::PROTECTED);
        let members = inventory::members(&found);
        for disk in if members.is_empty() { vec![found] } else { members } {
            if media.iter().all(|it| it.device != disk.disk.name) {
                media.push(describe(&disk).with(Outcome::Skipped, reason));
            }
        }
    }
    for found in if machine.is_simulated() { Vec::new() } else { inventory::unwritable() } {
        let (is_required, reason) = match machine.exclusion(&found) {
            Some(reason) => (false, reason),
            None if found.disk.size_bytes == 0 => (full.is_some(), "it reports no capacity"),
            None => (
                full.is_some_and(|it| !it.skip_read_only),
                "it is write-protected (see properties.erase_skip_read_only)",
            ),
        };
        media.push(describe(&found).with(outcome(is_required), reason));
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
        media.push(medium);
    }
    media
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
