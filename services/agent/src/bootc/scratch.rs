//! Scratch space for podman at the end of the root device, so that a container need not fit in memory.
//!
//! bootc wipes the device that it is given, so it gets a loop device that ends before the scratch space.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::disk::OpenDisk;
use crate::erase::erase_metadata_of;
use crate::program::{output_of, run_checked};
use crate::task::TaskError;

/// podman's default storage, the only one that bootc reads.
pub(super) const STORAGE: &str = "/var/lib/containers";

/// The directory in which podman and bootc keep temporary copies of layers.
const TEMPORARY: &str = "/var/tmp";

const MIB: u64 = 1 << 20;

/// The scratch space is half of the disk, up to this size.
const SCRATCH_BYTES_MAX: u64 = 64 << 30;

/// The scratch space holds the blobs twice while they are unpacked, and the unpacked layers are at least as large.
const BLOB_COPIES: u64 = 3;

/// bootc's EFI system partition and a small root file system.
const HEAD_BYTES_MIN: u64 = 768 * MIB;

/// The offsets of bootc's `/boot` and root partitions, by architecture and the size of the EFI
/// system partition, are up to 3 MiB after these.
const PARTITION_STARTS_MIB: [u64; 3] = [513, 1023, 1535];

/// Covers those 3 MiB and the farthest signature, which is LUKS2's second header.
const SIGNATURE_BYTES: u64 = 8 * MIB;

/// The disk, divided and with the scratch space mounted.
#[derive(Debug)]
pub(super) struct Scratch {
    /// The loop device for the part before the scratch space.
    pub(super) head: PathBuf,
}

impl Scratch {
    /// Wipes the disk and divides it, for a container whose blobs have `blob_bytes`.
    pub(super) fn create(path: &Path, blob_bytes: u64) -> Result<Self, TaskError> {
        release(path)?;
        let boundary = check(&OpenDisk::open_read_only(path)?, blob_bytes)?;
        wipe(path, boundary)?;
        let disk = OpenDisk::open(path)?;
        let divide = || -> io::Result<PathBuf> {
            let tail = attach(&disk, boundary..disk.size_bytes(), false)?;
            // No journal: the space is useless after a crash anyway.
            run_checked(
                Command::new("mke2fs")
                    .args(["-q", "-F", "-t", "ext4", "-m", "0", "-O", "^has_journal"])
                    .arg(&tail),
            )?;
            run_checked(
                Command::new("mount")
                    .args(["-t", "ext4", "-o", "noatime,noinit_itable"])
                    .arg(&tail)
                    .arg(STORAGE),
            )?;
            let temporary = Path::new(STORAGE).join("tmp");
            std::fs::create_dir(&temporary)?;
            run_checked(Command::new("mount").args(["-o", "bind"]).arg(temporary).arg(TEMPORARY))?;
            attach(&disk, 0..boundary, true)
        };
        let head = divide().map_err(|error| failed("prepare scratch space on", path, &error));
        head.map(|head| Self { head }).inspect_err(|_| drop(release(path)))
    }
}

/// Refuses a disk that is too small for the container. Returns the offset of the scratch space.
pub(super) fn check(disk: &OpenDisk, blob_bytes: u64) -> Result<u64, TaskError> {
    boundary(disk.size_bytes(), blob_bytes).map_err(|needed_bytes| TaskError::DiskTooSmall {
        disk: disk.name(),
        disk_mib: disk.size_bytes() / MIB,
        needed_mib: needed_bytes / MIB,
    })
}

/// The offset of the scratch space, or the least size of a disk for the container.
fn boundary(disk_bytes: u64, blob_bytes: u64) -> Result<u64, u64> {
    let least_bytes = blob_bytes.saturating_mul(BLOB_COPIES);
    let scratch_bytes = (disk_bytes / 2).min(SCRATCH_BYTES_MAX.max(least_bytes.saturating_mul(2)));
    let needed_bytes = least_bytes.max(HEAD_BYTES_MIN).saturating_mul(2);
    if disk_bytes < needed_bytes {
        Err(needed_bytes)
    } else {
        Ok((disk_bytes - scratch_bytes) / MIB * MIB)
    }
}

/// Unmounts the scratch space and detaches the disk's loop devices, including those of an earlier attempt.
pub(super) fn release(disk: &Path) -> Result<(), TaskError> {
    let release = || -> io::Result<()> {
        let mounts = std::fs::read_to_string("/proc/self/mounts")?;
        let points = mounts.lines().rev().filter_map(|line| line.split(' ').nth(1));
        for point in points.filter(|point| {
            [STORAGE, TEMPORARY].iter().any(|ours| Path::new(point).starts_with(ours))
        }) {
            run_checked(Command::new("umount").arg(point))?;
        }
        let listed = output_of(
            Command::new("losetup")
                .args(["--noheadings", "--output", "NAME", "--associated"])
                .arg(disk),
            MIB,
        )?;
        String::from_utf8_lossy(&listed).split_whitespace().try_for_each(|device| {
            std::fs::File::open(device)?.sync_all()?;
            run_checked(Command::new("losetup").args(["--detach", device]))
        })
    };
    release().map_err(|error| failed("release the scratch space on", disk, &error))
}

/// Attaches a loop device to a range of the disk, with the disk's sector size.
pub(super) fn attach(
    disk: &OpenDisk,
    range: Range<u64>,
    has_partitions: bool,
) -> io::Result<PathBuf> {
    let mut command = Command::new("losetup");
    command
        .args(["--find", "--show", "--direct-io=on"])
        .args(has_partitions.then_some("--partscan"))
        .arg(format!("--sector-size={}", disk.sector_bytes()))
        .arg(format!("--offset={}", range.start))
        .arg(format!("--sizelimit={}", range.end - range.start))
        .arg(disk.path());
    Ok(String::from_utf8_lossy(&output_of(&mut command, 4096)?).trim().into())
}

/// Erases the old system's signatures, and then its partition table. bootc erases only those that a
/// table lists, and does not force `mkfs.btrfs`, which refuses any signature. An earlier attempt
/// may have removed the table, so the places of bootc's own partitions are erased in any case.
fn wipe(path: &Path, boundary: u64) -> Result<(), TaskError> {
    erase_metadata_of(path)?;
    let disk = OpenDisk::open(path)?;
    let starts = PARTITION_STARTS_MIB.map(|it| it * MIB).into_iter();
    for start in starts.chain([boundary - SIGNATURE_BYTES]).filter(|it| *it < boundary) {
        disk.zero(start, SIGNATURE_BYTES)?;
    }
    Ok(disk.flush()?)
}

fn failed(action: &str, disk: &Path, error: &io::Error) -> TaskError {
    TaskError::ContainerFailed { message: format!("cannot {action} {}: {error}", disk.display()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn boundary_leaves_half_of_a_small_disk_and_most_of_a_large_one() {
        assert_eq!(boundary(20 * GIB, 2 * GIB), Ok(10 * GIB));
        assert_eq!(boundary(480 * GIB, 2 * GIB), Ok(416 * GIB));
        assert_eq!(boundary(480 * GIB, 30 * GIB), Ok(300 * GIB));
    }

    #[test]
    fn wipe_erases_a_signature_that_no_table_lists() {
        use std::os::unix::fs::FileExt;
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(4 * GIB).unwrap();
        let superblocks = [513, 514, 1024, 1026, 1536].map(|start| start * MIB + 0x1_0040);
        superblocks.iter().for_each(|at| file.as_file().write_all_at(b"_BHRfS_M", *at).unwrap());
        wipe(file.path(), 2 * GIB).unwrap();
        for at in superblocks {
            let mut magic = [1; 8];
            file.as_file().read_exact_at(&mut magic, at).unwrap();
            assert_eq!(magic, [0; 8], "at {at}");
        }
    }

    #[test]
    fn boundary_reports_the_size_that_a_container_needs() {
        assert_eq!(boundary(10 * GIB, 2 * GIB), Err(12 * GIB));
        assert_eq!(boundary(GIB, 0), Err(1536 * MIB));
    }
}
