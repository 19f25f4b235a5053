//! Erasing metadata: partition tables, and the signatures by which file systems, volume managers
//! and RAID members are recognised.

use std::convert::Infallible;
use std::path::Path;

use bessemer_domain::disk::erasure::{Medium, Outcome, describe_failures};
use bessemer_image::partition::{Extent, Gpt, Table};
use bessemer_proto::v1::{EraseDevicesMetadataTask, EraseReport};
use bessemer_runtime::chain;
use tokio_util::sync::CancellationToken;

use super::{check, media, namespaces};
use crate::disk::OpenDisk;
use crate::machine::{FoundDisk, Machine};
use crate::raid;
use crate::task::{Meter, TaskError};

/// The length erased at the start of a disk and of each partition. The farthest signature is
/// LUKS2's second header, at up to 4 MiB.
const START_BYTES: u64 = 8 * 1024 * 1024;

/// The length erased at the end: the backup GPT, md superblocks 0.9 and 1.0, LVM's and ZFS's second
/// copies all lie within the last MiB.
const END_BYTES: u64 = 4 * 1024 * 1024;

/// Offsets of further copies, in bytes. Btrfs keeps copies of its superblock at 64 MiB and 256 GiB. Ceph keeps copies of its
/// BlueStore label at 1, 10, 100 and 1000 GiB of its device, which in a logical volume begins 1 MiB later.
const COPIES_AT_BYTES: [u64; 10] = [
    64 << 20,
    256 << 30,
    1 << 30,
    10 << 30,
    100 << 30,
    1000 << 30,
    (1 << 30) + (1 << 20),
    (10 << 30) + (1 << 20),
    (100 << 30) + (1 << 20),
    (1000 << 30) + (1 << 20),
];

/// Length of such a copy, in bytes.
const COPY_BYTES: u64 = 4096;

/// Erases the metadata of the disks that the task may touch, and reads back that it is gone. A disk
/// that fails does not stop the others, and one that appears meanwhile is erased too.
pub(crate) fn erase_devices_metadata(
    machine: &Machine,
    task: &EraseDevicesMetadataTask,
    meter: &Meter,
    stop: &CancellationToken,
) -> Result<EraseReport, TaskError> {
    raid::assemble::stop_foreign_arrays(machine)?;
    let mut results = Vec::<Medium>::new();
    let mut first_error = None;
    let mut total_bytes = 0;
    let afterwards = loop {
        let planned = machine.plan_erasure();
        machine.check_previewed(&planned)?;
        let planned = planned.approved()?;
        let mut targets = media::targets(&planned);
        targets.retain(|found| results.iter().all(|it| it.device != found.disk.name));
        if targets.is_empty() {
            break planned;
        }
        targets.iter().for_each(super::drive::recover);
        let open = |found: &FoundDisk| OpenDisk::open(&found.path).map(|disk| (plan(&disk), disk));
        let opened: Vec<_> = targets.iter().map(open).collect();
        total_bytes +=
            opened.iter().flatten().map(|(extents, _)| size_of_all(extents)).sum::<u64>();
        meter.set_total(total_bytes);
        for (found, opened) in targets.iter().zip(opened) {
            let erased = opened.map_err(TaskError::from).and_then(|(extents, disk)| {
                erase(&disk, &extents, meter, stop)
                    .map(|()| size_of_all(&extents).min(disk.size_bytes()))
            });
            let mut medium = media::describe(found).with(Outcome::Erased, "");
            match erased {
                Ok(verified_bytes) => {
                    medium.technique = "overwrite of metadata".into();
                    medium.verification = "erased sectors".into();
                    medium.verified_bytes = verified_bytes;
                }
                Err(TaskError::Cancelled) => return Err(TaskError::Cancelled),
                Err(error) => {
                    medium = medium.with(Outcome::Failed, with_obstacle(machine, found, &error));
                    first_error.get_or_insert(error);
                }
            }
            results.push(medium);
        }
    };
    let erased = results.iter().filter(|it| it.outcome == Outcome::Erased);
    let devices = erased.map(|it| it.device.clone()).collect();
    let mut all = media::account(machine, &afterwards, results, None);
    all.extend(namespaces::detached(machine));
    match describe_failures(&all).filter(|_| !task.reports_failures) {
        Some(message) => Err(first_error.unwrap_or(TaskError::EraseIncomplete { message })),
        None => Ok(EraseReport { devices, ..media::report(all) }),
    }
}

/// A locked drive fails like a faulty one, so the message names the lock.
fn with_obstacle(machine: &Machine, found: &FoundDisk, error: &TaskError) -> String {
    let medium = machine.media().into_iter().find(|it| it.disk.name == found.disk.name);
    match medium.and_then(|it| it.access.obstacle()) {
        Some(obstacle) => format!("{obstacle}: {}", chain(error)),
        None => chain(error),
    }
}

/// Erases the metadata of one disk or array.
pub(crate) fn erase_metadata_of(path: &Path) -> Result<(), TaskError> {
    let disk = OpenDisk::open(path)?;
    erase(&disk, &plan(&disk), &Meter::default(), &CancellationToken::new())
}

fn size_of_all(extents: &[Extent]) -> u64 {
    extents.iter().map(|extent| extent.size_bytes).sum()
}

fn erase(
    disk: &OpenDisk,
    extents: &[Extent],
    meter: &Meter,
    stop: &CancellationToken,
) -> Result<(), TaskError> {
    for extent in extents {
        if stop.is_cancelled() {
            return Err(TaskError::Cancelled);
        }
        disk.zero(extent.offset_bytes, extent.size_bytes)?;
        disk.flush()?;
        check(disk, *extent)?;
        meter.add_done(extent.size_bytes);
    }
    disk.reread_partition_table();
    Ok(())
}

/// The extents to erase. Partitions come first, so that an interruption leaves the table for the
/// next attempt.
fn plan(disk: &OpenDisk) -> Vec<Extent> {
    let whole = Extent { offset_bytes: 0, size_bytes: disk.size_bytes() };
    // Treat unreadable sectors as zeros: the table's other copy may be intact.
    let read = |bytes: &mut [u8], offset_bytes| -> Result<(), Infallible> {
        if !disk.could_read_at(bytes, offset_bytes) {
            bytes.fill(0);
        }
        Ok(())
    };
    let Ok(table) = Table::read(disk.geometry(), read);
    let Ok(logical) = match &table {
        Some(Table::Mbr(mbr)) => mbr.logical_partitions(disk.geometry(), read),
        Some(Table::Gpt(_)) | None => Ok(Vec::new()),
    };
    // The partitions of a GPT that the MBR hides can hold metadata too.
    let Ok(gpt) = Gpt::read(disk.geometry(), read);
    let hidden = gpt.filter(|_| matches!(table, Some(Table::Mbr(_)))).map(Table::Gpt);
    let primary: Vec<_> = hidden.iter().chain(&table).flat_map(Table::partitions).collect();
    let metadata = |area: Extent| area.clipped_to(whole).map(metadata_of).unwrap_or_default();
    // Erase the chain of boot records backwards, so that an interruption leaves the rest readable.
    let logical = logical
        .iter()
        .rev()
        .flat_map(|it| metadata(it.extent).into_iter().chain(it.record.clipped_to(whole)));
    logical.chain(primary.into_iter().chain([whole]).flat_map(metadata)).collect()
}

/// Where the metadata of a disk or partition may be.
fn metadata_of(area: Extent) -> Vec<Extent> {
    if area.size_bytes <= START_BYTES {
        return vec![area];
    }
    let start = Extent { offset_bytes: 0, size_bytes: START_BYTES };
    let end = Extent { offset_bytes: area.size_bytes - END_BYTES, size_bytes: END_BYTES };
    let copies =
        COPIES_AT_BYTES.map(|offset_bytes| Extent { offset_bytes, size_bytes: COPY_BYTES });
    [end]
        .into_iter()
        .chain(copies)
        .chain([start])
        .map(|part| Extent { offset_bytes: area.offset_bytes + part.offset_bytes, ..part })
        .filter_map(|part| part.clipped_to(area))
        .collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;
    use std::process::Command;

    use clap::Parser;

    use super::*;
    use crate::config::Config;

    const MIB: u64 = 1 << 20;

    fn erase(disk: &Path, stop: &CancellationToken) -> Result<EraseReport, TaskError> {
        let arguments =
            [Path::new("agent"), Path::new("--api-url=unused"), Path::new("--disk"), disk];
        let machine = Machine::new(&Config::parse_from(arguments));
        erase_devices_metadata(
            &machine,
            &EraseDevicesMetadataTask::default(),
            &Meter::default(),
            stop,
        )
    }

    /// The signatures that `wipefs` finds on the disk, starting at `offset_bytes`.
    fn signatures(disk: &Path, offset_bytes: u64) -> String {
        let copy = tempfile::NamedTempFile::new().unwrap();
        let content = std::fs::read(disk).unwrap();
        std::fs::write(copy.path(), &content[offset_bytes as usize..]).unwrap();
        let output = Command::new("wipefs").arg(copy.path()).output().unwrap();
        assert!(output.status.success());
        String::from_utf8(output.stdout).unwrap()
    }

    /// A disk with a GPT and a file system in its partition, which begins at 1 MiB.
    fn used_disk() -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), vec![0xa5; 100 << 20]).unwrap();
        let (path, first) = (file.path(), MIB / 512);
        let new = format!("--new=1:{first}:0");
        let made = Command::new("sgdisk").args(["--clear", &new]).arg(path).output().unwrap();
        assert!(made.status.success(), "{made:?}");
        let swap = tempfile::NamedTempFile::new().unwrap();
        swap.as_file().set_len(MIB).unwrap();
        let made = Command::new("mkswap").arg(swap.path()).output().unwrap();
        assert!(made.status.success(), "{made:?}");
        file.as_file().write_all_at(&std::fs::read(swap.path()).unwrap(), MIB).unwrap();
        file
    }

    #[test]
    fn erases_signatures_and_keeps_data() {
        let disk = used_disk();
        assert!(signatures(disk.path(), 0).contains("gpt"));
        assert!(signatures(disk.path(), MIB).contains("swap"));

        let report = erase(disk.path(), &CancellationToken::new()).unwrap();

        assert_eq!(report.devices, [disk.path().display().to_string()]);
        assert_eq!(signatures(disk.path(), 0), "");
        assert_eq!(signatures(disk.path(), MIB), "");
        let content = std::fs::read(disk.path()).unwrap();
        assert!(content[20 << 20..60 << 20].iter().all(|byte| *byte == 0xa5));
        assert_eq!(erase(disk.path(), &CancellationToken::new()).unwrap().devices, report.devices);
        assert!(std::fs::read(disk.path()).unwrap() == content);
    }

    #[test]
    fn cancel_keeps_table_for_retry() {
        let disk = used_disk();
        let stop = CancellationToken::new();
        stop.cancel();
        assert_eq!(erase(disk.path(), &stop).unwrap_err().reason(), "CANCELLED");
        assert!(signatures(disk.path(), 0).contains("gpt"));
    }

    /// Erasing repairs unreadable sectors.
    #[test]
    fn erases_disk_with_unreadable_table() {
        let disk = used_disk();
        let open = OpenDisk::open(disk.path()).unwrap();
        let whole = Extent { offset_bytes: 0, size_bytes: open.size_bytes() };
        assert!(plan(&open).len() > metadata_of(whole).len());
        // Past the end of a file, reads fail and writes succeed.
        disk.as_file().set_len(0).unwrap();
        assert_eq!(plan(&open), metadata_of(whole));
    }

    #[test]
    fn metadata_lies_within_its_area() {
        let places = |offset_bytes, size_bytes| -> Vec<(u64, u64)> {
            let area = Extent { offset_bytes, size_bytes };
            metadata_of(area).iter().map(|e| (e.offset_bytes, e.end_bytes())).collect()
        };
        assert_eq!(places(MIB, 100), [(MIB, MIB + 100)]);
        assert_eq!(
            places(0, 1 << 30),
            [
                ((1 << 30) - END_BYTES, 1 << 30),
                (64 << 20, (64 << 20) + COPY_BYTES),
                (0, START_BYTES)
            ]
        );
    }

    #[test]
    fn logical_partitions_and_ceph_labels_are_erased() {
        const LABEL: &[u8; 22] = b"bluestore block device";
        let disk = tempfile::NamedTempFile::new().unwrap();
        disk.as_file().set_len(12 << 30).unwrap();
        let table =
            "printf 'label: dos\\n1M,,E\\n2M,40M,L\\n50M,40M,L\\n100M,,L\\n' | sfdisk -q \"$0\"";
        let made = Command::new("sh").args(["-c", table]).arg(disk.path()).output().unwrap();
        assert!(made.status.success(), "{made:?}");
        let in_last = [0, 1 << 30, 10 << 30, (10 << 30) + MIB].map(|at| 100 * MIB + at);
        let labels = [2 * MIB, 50 * MIB, 1 << 30].into_iter().chain(in_last);
        labels.clone().for_each(|at| disk.as_file().write_all_at(LABEL, at).unwrap());

        erase(disk.path(), &CancellationToken::new()).unwrap();

        for at in labels {
            let mut left = [1; LABEL.len()];
            disk.as_file().read_exact_at(&mut left, at).unwrap();
            assert_eq!(left, [0; LABEL.len()], "at {at}");
        }
    }
}
