//! The machine as its agent and its BMC report it.

use bessemer_domain::disk::survey::{
    Contents, ListedMedium, MediumKind, Source, Survey, SurveyedDisk,
};
use bessemer_domain::inspection::Disk;

use super::machine::{BAYS, Content, DATA_VOLUME, Machine, ROOT_VOLUME};
use super::world::{Bmc, SMALL, World};

pub(super) const SPARE: &str = "SPARE";

pub(super) fn serial(slot: usize, generation: u8) -> String {
    format!("S{slot}G{generation}")
}

pub(super) fn volume_name(slot: usize) -> String {
    format!("volume{slot}")
}

pub(super) fn disk(machine: &Machine, slot: usize) -> Disk {
    let medium = machine.at(slot);
    let wwn = format!("0x6{slot}{:030}", medium.generation);
    Disk {
        size_bytes: u64::from(medium.gib) << 30,
        serial: serial(slot, medium.generation),
        wwn: if BAYS.contains(&slot) { String::new() } else { wwn },
        ..Disk::default()
    }
}

/// `order` has the slots in the order in which the kernel has found them.
pub(super) fn survey(world: &World, machine: &Machine, order: &[usize]) -> Survey {
    let mut survey =
        Survey { source: Source::Agent, listed: listing(world, machine), ..Survey::default() };
    for (slot, letter) in order.iter().zip('a'..) {
        let mut disk = disk(machine, *slot);
        disk.name = format!("/dev/sd{letter}");
        disk.by_path = format!("pci-{slot}");
        if !world.has_ids {
            disk.serial.clear();
        }
        let content = machine.at(*slot).content;
        let mut surveyed = SurveyedDisk::unexamined(disk);
        let contents = surveyed.contents.insert(Contents::default());
        contents.is_blank = content == Content::Blank;
        contents.boots_by_uefi = matches!(content, Content::System | Content::OldSystem);
        contents.signatures.extend((content == Content::Data).then(|| "LVM".to_owned()));
        survey.disks.push(surveyed);
    }
    survey
}

pub(super) fn is_listed(world: &World, machine: &Machine, slot: usize) -> bool {
    !machine.is_unplugged(slot)
        && world.bmc != Bmc::NoList
        && (world.bmc != Bmc::WithoutBays || !BAYS.contains(&slot))
}

/// Each volume is a mirror.
fn drives_of(machine: &Machine, slot: usize) -> [String; 2] {
    let uses_spare = slot == DATA_VOLUME && machine.uses_spare;
    [format!("LEFT{slot}"), if uses_spare { SPARE.to_owned() } else { format!("RIGHT{slot}") }]
}

pub(super) fn listed(world: &World, machine: &Machine, slot: usize) -> ListedMedium {
    let disk = Disk { name: slot.to_string(), ..disk(machine, slot) };
    if BAYS.contains(&slot) {
        return ListedMedium::new("HBA", disk, MediumKind::DirectDrive);
    }
    let mut volume = ListedMedium::new("RAID", disk, MediumKind::Volume);
    volume.volume_name = volume_name(slot);
    volume.drives.extend(drives_of(machine, slot));
    volume.disk.serial.clear();
    if world.bmc != Bmc::WithWwns {
        volume.disk.wwn.clear();
    }
    volume
}

fn listing(world: &World, machine: &Machine) -> Vec<ListedMedium> {
    let slots = machine.media().map(|it| it.0).filter(|it| is_listed(world, machine, *it));
    let mut media: Vec<_> = slots.map(|it| listed(world, machine, it)).collect();
    if world.has_controller() && world.bmc != Bmc::NoList {
        let drive = |name: String, kind| {
            let size_bytes = u64::from(SMALL) << 30;
            let disk = Disk { serial: name.clone(), name, size_bytes, ..Disk::default() };
            ListedMedium::new("RAID", disk, kind)
        };
        let volumes =
            [ROOT_VOLUME, DATA_VOLUME].into_iter().filter(|it| !machine.is_unplugged(*it));
        let members = volumes.flat_map(|it| drives_of(machine, it));
        media.extend(members.map(|it| drive(it, MediumKind::Drive)));
        media.extend((!machine.uses_spare).then(|| drive(SPARE.to_owned(), MediumKind::Spare)));
    }
    media
}

/// Every order in which the kernel can find these slots, the given one first.
pub(super) fn kernel_orders(slots: &[usize]) -> Vec<Vec<usize>> {
    let mut orders = Vec::from_iter(slots.is_empty().then(Vec::new));
    for first in slots {
        let rest: Vec<_> = slots.iter().copied().filter(|it| it != first).collect();
        orders.extend(kernel_orders(&rest).into_iter().map(|it| [vec![*first], it].concat()));
    }
    orders
}
