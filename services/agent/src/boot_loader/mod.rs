//! How firmware comes to start what was written to a disk. No code of the image is run: EFI programs are copied, and
//! the firmware is told of them.

mod copy;
mod entry;
mod loader;
mod variables;

pub(crate) use copy::{check_readable, install};
pub(crate) use variables::Variables;

use bessemer_image::partition::{GptPartition, PartitionType, Table};

use crate::disk::OpenDisk;
use crate::filesystem::FileSystemError;
use crate::filesystem::fat::Fat;
use crate::task::TaskError;
use crate::{partition, raid};
use loader::Loader;

const COPY_BYTES: u64 = 1 << 20;

/// Makes the loader that the system on `disk` has installed the first that firmware starts. A system whose loader is only
/// where firmware looks by itself needs no entry, and gets none.
pub(crate) fn enter(variables: &Variables, disk: &OpenDisk) -> Result<(), TaskError> {
    let copies = copy_to_members(disk)?;
    let (esp, loader) = match installed_loader(disk) {
        Ok(Some(found)) => found,
        Ok(None) => return Ok(()),
        // The disk is as it was asked for; what firmware makes of it is seen when it boots.
        Err(error) => {
            let error = bessemer_runtime::chain(&error);
            tracing::warn!(error, "no boot entry; firmware has to find the loader by itself");
            return Ok(());
        }
    };
    if copies.is_empty() {
        return put_first(variables, loader, &esp, disk);
    }
    // One entry for each disk, so that the machine still boots when one has failed.
    for (index, copy) in copies.iter().enumerate().rev() {
        let label = if index == 0 {
            loader.label.clone()
        } else {
            format!("{} (disk {})", loader.label, index + 1)
        };
        put_first(
            variables,
            Loader { label, path: loader.path.clone(), has_substitute: loader.has_substitute },
            copy,
            disk,
        )?;
    }
    Ok(())
}

/// Copies the EFI system partition of an array on shared disks to their boot partitions, and returns those.
fn copy_to_members(array: &OpenDisk) -> Result<Vec<GptPartition>, TaskError> {
    let boot_partitions = raid::shared::boot_partitions(array.path())?;
    if boot_partitions.is_empty() {
        return Ok(Vec::new());
    }
    let unbootable = |reason: &str| TaskError::NoBootLoader {
        reason: format!("{} shares its disks with other arrays, and {reason}", array.name()),
    };
    let Some(Table::Gpt(table)) = partition::read(array)? else {
        return Err(unbootable("the image has no GPT"));
    };
    let esp = table
        .partitions_of_type(PartitionType::EfiSystem)
        .next()
        .ok_or_else(|| unbootable("the image has no EFI system partition"))?;
    let mut piece = vec![0; COPY_BYTES as usize];
    for (device, _) in &boot_partitions {
        let copy = OpenDisk::open(device)?;
        if copy.size_bytes() < esp.extent.size_bytes {
            return Err(unbootable(
                "the image's EFI system partition is larger than the 1 GiB that they have for it",
            ));
        }
        for offset in (0..esp.extent.size_bytes).step_by(piece.len()) {
            let piece = &mut piece[..(esp.extent.size_bytes - offset).min(COPY_BYTES) as usize];
            array.read_at(piece, esp.extent.offset_bytes + offset)?;
            copy.write_at(piece, offset)?;
        }
        copy.flush()?;
    }
    Ok(boot_partitions.into_iter().map(|(_, partition)| partition).collect())
}

fn put_first(
    variables: &Variables,
    loader: Loader,
    esp: &GptPartition,
    disk: &OpenDisk,
) -> Result<(), TaskError> {
    let entry = entry::encode(&loader.label, &loader.path, esp, disk.sector_bytes());
    match variables.put_first(&entry) {
        Ok(number) => {
            tracing::info!(
                entry = format!("Boot{number:04X}"),
                label = loader.label,
                loader = loader.path,
                "firmware starts it first"
            );
            Ok(())
        }
        Err(error) if loader.has_substitute => {
            tracing::warn!(%error, label = loader.label, "no boot entry; firmware has to find the loader by itself");
            Ok(())
        }
        Err(source) => Err(TaskError::BootEntry { loader: loader.path, source }),
    }
}

/// The loader on the EFI system partition of `disk`, if it has both.
fn installed_loader(disk: &OpenDisk) -> Result<Option<(GptPartition, Loader)>, TaskError> {
    let Some(Table::Gpt(table)) = partition::read(disk)? else { return Ok(None) };
    let Some(esp) = table.partitions_of_type(PartitionType::EfiSystem).next() else {
        return Ok(None);
    };
    let part = disk.part(esp.extent.range())?;
    let volume = Fat::on(&part);
    let device = disk.name();
    let found = volume.files().and_then(|paths| loader::installed(&paths, |it| volume.read(it)));
    let found = found.map_err(|source| FileSystemError {
        action: "read the EFI system partition",
        device,
        source,
    })?;
    Ok(found.map(|loader| (esp, loader)))
}
