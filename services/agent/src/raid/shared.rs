//! Disks that several arrays share. Each has a partition for every array, and one for a copy of the deployed system's EFI system
//! partition, because firmware cannot look into an array.

use std::path::{Path, PathBuf};

use bessemer_image::partition::{Extent, Gpt, GptPartition, PartitionType, Table};
use uuid::Uuid;

use crate::disk::OpenDisk;
use crate::machine::FoundDisk;
use crate::task::TaskError;
use crate::{inventory, partition};

const MIB: u64 = 1 << 20;

/// The number and size of the boot partition. The EFI system partitions of cloud images have 100 to 600 MiB.
const BOOT_NUMBER: u32 = 1;
const BOOT_BYTES: u64 = 1024 * MIB;

/// The most that mdadm keeps for itself at the start of a member.
pub(super) const METADATA_BYTES: u64 = 260 * MIB;

/// The boot partition, then one for each array. `sizes` are those of the arrays' data on each disk; `None` takes the rest.
fn layout(disk_bytes: u64, sizes: &[Option<u64>]) -> Result<Vec<Extent>, u64> {
    let fixed: Vec<_> = sizes
        .iter()
        .map(|size| size.map(|bytes| (bytes + METADATA_BYTES).next_multiple_of(MIB)))
        .collect();
    let needed = 2 * MIB
        + BOOT_BYTES
        + fixed.iter().map(|size| size.unwrap_or(METADATA_BYTES + MIB)).sum::<u64>();
    let rest = disk_bytes.checked_sub(needed).ok_or(needed)? / MIB * MIB + METADATA_BYTES + MIB;
    let mut next = MIB;
    let place = |size_bytes| {
        next += size_bytes;
        Extent { offset_bytes: next - size_bytes, size_bytes }
    };
    Ok(std::iter::once(BOOT_BYTES)
        .chain(fixed.into_iter().map(|size| size.unwrap_or(rest)))
        .map(place)
        .collect())
}

/// Partitions the disks alike. Returns the members of each array.
pub(super) fn divide(
    disks: &[FoundDisk],
    sizes: &[Option<u64>],
) -> Result<Vec<Vec<PathBuf>>, TaskError> {
    let smallest = disks.iter().min_by_key(|found| found.disk.size_bytes);
    let smallest = &smallest
        .ok_or_else(|| TaskError::invalid("physical_disks", "", "leave no disk for the arrays"))?
        .disk;
    let too_small = |needed_bytes| TaskError::PartitionsLargerThanDisk {
        needed_bytes,
        disk: smallest.name.clone(),
        disk_bytes: smallest.size_bytes,
    };
    let extents = layout(smallest.size_bytes, sizes).map_err(too_small)?;
    let mut members = vec![Vec::new(); sizes.len()];
    for found in disks {
        let disk = OpenDisk::open(&found.path)?;
        let mut table = Gpt::new(disk.geometry(), Uuid::new_v4());
        for (index, extent) in extents.iter().enumerate() {
            let (kind, name) = if index == 0 {
                (PartitionType::EfiSystem, "ESP")
            } else {
                (PartitionType::LinuxRaid, "raid")
            };
            table
                .add_of_type(kind, name, *extent)
                .map_err(|error| TaskError::Internal { message: error.to_string() })?;
            disk.zero(extent.offset_bytes, MIB)?;
        }
        partition::write_gpt(&table, &disk)?;
        disk.reread_partition_table();
        let mut devices = inventory::partitions(&found.path);
        for (number, members) in (BOOT_NUMBER + 1..).zip(&mut members) {
            let missing = || TaskError::Internal {
                message: format!("the kernel shows no partition {number} of {}", disk.name()),
            };
            members.push(devices.remove(&number).ok_or_else(missing)?);
        }
    }
    Ok(members)
}

/// The disks whose partitions form the array; none if it has whole disks, or is no array.
pub(crate) fn disks_of(array: &Path) -> Vec<PathBuf> {
    let mut disks: Vec<_> =
        inventory::partitioned_members(array).into_iter().map(|found| found.path).collect();
    disks.sort();
    disks
}

/// The boot partitions on the disks of an array, with their devices.
pub(crate) fn boot_partitions(array: &Path) -> Result<Vec<(PathBuf, GptPartition)>, TaskError> {
    let mut found = Vec::new();
    for path in disks_of(array) {
        if let Some(Table::Gpt(table)) = partition::read(&OpenDisk::open(&path)?)? {
            let boot = table
                .partitions_of_type(PartitionType::EfiSystem)
                .find(|partition| partition.number == BOOT_NUMBER);
            found.extend(inventory::partitions(&path).remove(&BOOT_NUMBER).zip(boot));
        }
    }
    Ok(found)
}

/// Removes the boot partition's file system and the table from a disk that no array uses any more.
pub(super) fn release(path: &Path) -> Result<(), TaskError> {
    let disk = OpenDisk::open(path)?;
    disk.zero(disk.size_bytes() - MIB, MIB)?;
    disk.zero(0, 2 * MIB)?;
    disk.flush()?;
    disk.reread_partition_table();
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assigns_remaining_space_to_unsized_array() {
        let disk_bytes = 20_000 * MIB + 512;
        let extents = layout(disk_bytes, &[None, Some(4096 * MIB)]).unwrap();
        assert_eq!(extents[2].size_bytes, 4096 * MIB + METADATA_BYTES);
        assert!(extents.windows(2).all(|pair| pair[0].end_bytes() == pair[1].offset_bytes));
        assert_eq!(extents[2].end_bytes(), 19_999 * MIB);
        assert!(layout(5000 * MIB, &[None, Some(4096 * MIB)]).is_err());
    }
}
