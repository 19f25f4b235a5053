//! Makes a written disk bootable by copying EFI programs and creating boot entries. No code from
//! the image is run.

mod copy;
pub(crate) mod entry;
mod esp;
mod left;
pub(crate) mod loader;
mod rivals;
mod variables;

pub(crate) use copy::{check_present, check_readable, install};
pub(crate) use rivals::Rivals;
pub(crate) use variables::Variables;

use bessemer_domain::disk::survey::Fate;
use bessemer_image::partition::{Extent, Table};
use bessemer_runtime::chain;
use esp::{Esp, Signature};
use loader::Loader;

use crate::disk::OpenDisk;
use crate::filesystem::FileSystemError;
use crate::filesystem::fat::Fat;
use crate::machine::Machine;
use crate::task::TaskError;
use crate::{partition, raid};

const COPY_BYTES: u64 = 1 << 20;

const FREE_NVRAM: &str =
    "free the firmware's variable store with the clean steps erase_pstore and clean_uefi_nvram";

/// Makes the system on `disk` the one that the machine boots. Returns the reasons why it may still
/// boot another.
pub(crate) fn make_first(machine: &Machine, disk: &OpenDisk) -> Result<Vec<String>, TaskError> {
    let variables = machine.efi_variables();
    let copies = if variables.is_some() { copy_to_members(disk)? } else { Vec::new() };
    let survey = machine.survey();
    let left = machine.left_disk(&disk.name());
    let index = survey.disks.iter().position(|it| left.iter().any(|left| left.0 == it.disk));
    let replaced = Vec::from_iter(machine.replaced_disk(&survey).into_iter().chain(index));
    let mut rivals = Rivals::of(&survey, &disk.name(), &replaced);
    let own = esp::signatures(disk)?;
    let mut warnings = Vec::new();
    if let Some(variables) = variables {
        warnings.extend(enter(&variables, disk, &copies, &own, &rivals)?);
    }
    if let Some((left, Fate::AtRisk)) = &left {
        left::disable(left)?;
        rivals.forget(left);
    }
    warnings.extend(rivals.warnings(machine.boot_mode().parse().ok(), &own));
    for warning in &warnings {
        tracing::warn!(warning, "another system may boot");
    }
    Ok(warnings)
}

/// Puts the disk's loader first in the boot order, and removes the entries of the replaced system.
/// Returns a warning if the firmware is left to find the loader by itself.
fn enter(
    variables: &Variables,
    disk: &OpenDisk,
    copies: &[Esp],
    own: &[Signature],
    rivals: &Rivals,
) -> Result<Option<String>, TaskError> {
    let found = installed_loader(disk);
    let entries = found.iter().flatten().flat_map(|(esp, loader)| {
        let partitions = if copies.is_empty() { std::slice::from_ref(esp) } else { copies };
        entries_for(loader, partitions, disk.sector_bytes())
    });
    let entries: Vec<_> = entries.collect();
    let own: Vec<_> = own.iter().copied().chain(copies.iter().map(|it| it.signature)).collect();
    let is_stale = |held: &[u8]| {
        entry::partition_of(held).is_some_and(|signature| {
            // A full path may lead to a SAN volume that the ramdisk does not see.
            let is_gone = entry::label_of_partition(held).is_some() && rivals.lack(&signature);
            own.contains(&signature) || rivals.is_replaced(&signature) || is_gone
        })
    };
    // First, because that may free the space for the new entry.
    if let Err(error) =
        variables.remove(|held| !entries.iter().any(|it| it == held) && is_stale(held))
    {
        tracing::warn!(%error, "cannot remove an old boot entry");
    }
    let loader = match found {
        Ok(Some((_, loader))) => loader,
        Ok(None) => {
            return Ok(Some(no_loader(disk, "it has no known loader on an EFI system partition")));
        }
        Err(error) => return Ok(Some(no_loader(disk, &chain(&error)))),
    };
    let Err(source) = entries.iter().rev().try_for_each(|it| variables.put_first(it).map(drop))
    else {
        tracing::info!(
            label = loader.label,
            loader = loader.path,
            "boot entry placed first in the boot order"
        );
        return Ok(None);
    };
    let ordered = variables.in_order().unwrap_or_default();
    let mut partitions = ordered.iter().filter_map(|it| entry::partition_of(it));
    let first = partitions.find(|it| own.contains(it) || rivals.holder(it).is_some());
    let consequence = match first.filter(|it| !own.contains(it)).and_then(|it| rivals.holder(&it)) {
        Some(rival) => format!("would boot the system on disk {rival}; {FREE_NVRAM}"),
        None if first.is_none() && !loader.has_substitute => {
            format!("would not find it by itself; {FREE_NVRAM}")
        }
        None => {
            return Ok(Some(format!(
                "the firmware accepts no boot entry ({source}), and has to find the loader by \
                 itself; {FREE_NVRAM}"
            )));
        }
    };
    Err(TaskError::BootEntry { loader: loader.path, consequence, source })
}

/// [`enter`] on a machine that has no other disk.
#[cfg(test)]
pub(crate) fn enter_alone(variables: &Variables, disk: &OpenDisk) -> Option<String> {
    let rivals = Rivals::of(&Default::default(), "", &[]);
    enter(variables, disk, &[], &esp::signatures(disk).unwrap(), &rivals).unwrap()
}

fn no_loader(disk: &OpenDisk, cause: &str) -> String {
    format!(
        "{} has no boot entry, because {cause}; check the image, or add the entry in the firmware's menus",
        disk.name()
    )
}

/// One entry for each disk of an array, so that the machine still boots when one has failed.
fn entries_for(loader: &Loader, partitions: &[Esp], sector_bytes: u64) -> Vec<Vec<u8>> {
    let entry = |(index, esp)| {
        let label = match index {
            0 => loader.label.clone(),
            _ => format!("{} (disk {})", loader.label, index + 1),
        };
        entry::encode(&label, &loader.path, esp, sector_bytes)
    };
    partitions.iter().enumerate().map(entry).collect()
}

/// Refuses an image with this table if `array` shares its disks, and could not boot it. Returns
/// the partition to copy to those disks.
fn esp_to_copy(array: &OpenDisk, table: Option<&Table>) -> Result<Option<Esp>, TaskError> {
    let boot_partitions = raid::shared::boot_partitions(array.path())?;
    let Some(room) = boot_partitions.iter().map(|(_, it)| it.extent.size_bytes).min() else {
        return Ok(None);
    };
    let unbootable = |reason: &str| TaskError::NoBootLoader {
        reason: format!("{} shares its disks with other arrays, and {reason}", array.name()),
    };
    let table = table.filter(|it| matches!(it, Table::Gpt(_)));
    let esp = esp::find(table.ok_or_else(|| unbootable("the image has no GPT"))?)
        .ok_or_else(|| unbootable("the image has no EFI system partition"))?;
    if esp.extent.size_bytes > room {
        return Err(unbootable(
            "the image's EFI system partition is larger than the 1 GiB reserved for it",
        ));
    }
    Ok(Some(esp))
}

/// Whether the disk is an array whose members each get a copy of the EFI system partition.
pub(crate) fn needs_copies(disk: &OpenDisk) -> Result<bool, TaskError> {
    Ok(!raid::shared::boot_partitions(disk.path())?.is_empty())
}

/// [`esp_to_copy`], before the image is written.
pub(crate) fn check_for_array(array: &OpenDisk, table: Option<&Table>) -> Result<(), TaskError> {
    esp_to_copy(array, table).map(drop)
}

/// Copies the EFI system partition of an array on shared disks to their boot partitions, and
/// returns those.
fn copy_to_members(array: &OpenDisk) -> Result<Vec<Esp>, TaskError> {
    let Some(esp) = esp_to_copy(array, partition::read(array)?.as_ref())? else {
        return Ok(Vec::new());
    };
    let boot_partitions = raid::shared::boot_partitions(array.path())?;
    let mut piece = vec![0; COPY_BYTES as usize];
    for (device, _) in &boot_partitions {
        let copy = OpenDisk::open(device)?;
        for offset in (0..esp.extent.size_bytes).step_by(piece.len()) {
            let piece = &mut piece[..(esp.extent.size_bytes - offset).min(COPY_BYTES) as usize];
            array.read_at(piece, esp.extent.offset_bytes + offset)?;
            copy.write_at(piece, offset)?;
        }
        copy.flush()?;
    }
    Ok(boot_partitions.into_iter().map(|(_, partition)| partition.into()).collect())
}

/// The partition and path of the loader that [`make_first`] puts first in the boot order.
pub(crate) fn first_loader(disk: &OpenDisk) -> Result<Option<(Extent, String)>, TaskError> {
    Ok(installed_loader(disk)?.map(|(esp, loader)| (esp.extent, loader.path)))
}

/// The loader on the EFI system partition of `disk`, if it has both.
fn installed_loader(disk: &OpenDisk) -> Result<Option<(Esp, Loader)>, TaskError> {
    let Some(esp) = partition::read(disk)?.as_ref().and_then(esp::find) else { return Ok(None) };
    let part = disk.part(esp.extent.range())?;
    let volume = Fat::on(&part);
    let device = disk.name();
    let found = volume.files().and_then(|paths| {
        Ok(loader::installed(&paths, |it| volume.read(it))?.or_else(|| loader::fallback(&paths)))
    });
    let found = found.map_err(|source| FileSystemError {
        action: "read the EFI system partition",
        device,
        source,
    })?;
    Ok(found.map(|loader| (esp, loader)))
}
