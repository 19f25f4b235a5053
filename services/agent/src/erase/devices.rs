//! Erasing the content of disks, all at once. Drives that can erase themselves do; of others every byte is replaced. Samples
//! all over the disk are read back.
//!
//! To overwrite a large disk takes a day. An agent that was restarted goes on where it was.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use bessemer_image::partition::Extent;
use bessemer_proto::v1::{EraseReport, ErasedDevice};
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::check;
use super::drive::{self, Drive};
use crate::disk::{AlignedBuffer, DIRECT_ALIGNMENT_BYTES, DiskError, OpenDisk};
use crate::machine::{FoundDisk, Machine};
use crate::task::{Meter, TaskError};

/// How much is overwritten between two looks at whether to stop, in bytes.
const PIECE_BYTES: u64 = 64 << 20;

/// How much is read back at each of [`SAMPLES`] places, in bytes.
const SAMPLE_BYTES: u64 = 1 << 20;

/// Places that are read back, from the first to the last byte of the disk, as far apart as they can be.
const SAMPLES: u64 = 256;

/// How the content goes of a drive that does not erase itself. It is written to: a discard may leave it in the flash.
const OVERWRITE: &str = "overwrite";

/// Erases the disks that the task may touch. The first that fails stops the others.
pub(crate) fn erase_devices(
    machine: &Machine,
    task_id: &str,
    meter: &Meter,
    stop: &CancellationToken,
) -> Result<EraseReport, TaskError> {
    let found = machine.devices_to_erase()?;
    found.iter().for_each(drive::recover);
    let disks = OpenDisk::open_all(found.iter().map(|found| &*found.path))?;
    meter.set_total(disks.iter().map(OpenDisk::size_bytes).sum());
    let left = Left::of_task(machine.state_dir(), task_id);
    let stop = stop.child_token();
    let outcomes: Vec<_> = std::thread::scope(|scope| {
        let one = |(found, disk)| {
            let erased = erase(found, disk, &left, meter, &stop);
            erased.inspect_err(|_| stop.cancel())
        };
        let running: Vec<_> =
            found.iter().zip(&disks).map(|disk| scope.spawn(move || one(disk))).collect();
        let panicked =
            |_| Err(TaskError::Internal { message: "the thread of a disk panicked".to_owned() });
        running.into_iter().map(|disk| disk.join().unwrap_or_else(panicked)).collect()
    });
    let (erased, failed): (Vec<_>, Vec<_>) = outcomes.into_iter().partition(Result::is_ok);
    // Those that were stopped say nothing of why.
    let mut failed: Vec<_> = failed.into_iter().filter_map(Result::err).collect();
    failed.sort_by_key(|error| matches!(error, TaskError::Cancelled));
    if let Some(error) = failed.into_iter().next() {
        return Err(error);
    }
    let devices = disks.iter().map(OpenDisk::name).collect();
    Ok(EraseReport { devices, erased: erased.into_iter().flatten().collect() })
}

fn erase(
    found: &FoundDisk,
    disk: &OpenDisk,
    left: &Left,
    meter: &Meter,
    stop: &CancellationToken,
) -> Result<ErasedDevice, TaskError> {
    if stop.is_cancelled() {
        return Err(TaskError::Cancelled);
    }
    if let Some((method, verified_bytes)) =
        Drive::of(found).and_then(|drive| erased_by_itself(drive, disk))
    {
        meter.add_done(disk.size_bytes());
        disk.reread_partition_table();
        return Ok(report(found, disk, method, verified_bytes));
    }
    // Backwards: the table by which the disk is known as used goes last.
    let mut end = left.of_disk(disk);
    meter.add_done(disk.size_bytes() - end);
    while end > 0 {
        if stop.is_cancelled() {
            return Err(TaskError::Cancelled);
        }
        let start = (end - 1) / PIECE_BYTES * PIECE_BYTES;
        disk.overwrite(start, end - start)?;
        meter.add_done(end - start);
        end = start;
        left.note(disk, end);
    }
    disk.flush()?;
    let mut verified_bytes = 0;
    for sample in samples(disk.size_bytes()) {
        check(disk, sample)?;
        verified_bytes += sample.size_bytes;
    }
    disk.reread_partition_table();
    Ok(report(found, disk, OVERWRITE, verified_bytes))
}

fn report(found: &FoundDisk, disk: &OpenDisk, method: &str, verified_bytes: u64) -> ErasedDevice {
    ErasedDevice {
        device: disk.name(),
        serial: found.disk.serial.clone(),
        method: method.to_owned(),
        erased_bytes: disk.size_bytes(),
        verified_bytes,
    }
}

/// Has a drive erase itself; how it did, and how many bytes are known to be gone. None when it does not, and has to be
/// overwritten.
fn erased_by_itself(drive: Drive, disk: &OpenDisk) -> Option<(&'static str, u64)> {
    let erased = || -> Result<(&'static str, u64), Box<dyn std::error::Error>> {
        let before = samples(disk.size_bytes()).map(|sample| Content::of(disk, sample));
        let before = before.collect::<Result<Vec<_>, _>>()?;
        let method = drive.erase(disk.path())?;
        let mut verified_bytes = 0;
        for (sample, before) in samples(disk.size_bytes()).zip(before) {
            let now = Content::of(disk, sample)?;
            // What is gone may read as zeros, as ones, or as anything else.
            if !now.is_uniform && now == before {
                return Err(format!("byte {} is unchanged", sample.offset_bytes).into());
            }
            verified_bytes += sample.size_bytes;
        }
        Ok((method, verified_bytes))
    };
    erased()
        .inspect_err(|error| {
            let disk = disk.name();
            tracing::warn!(disk, error = &**error, "did not erase itself; it is overwritten");
        })
        .ok()
}

/// What a part of a disk holds.
#[derive(PartialEq)]
struct Content {
    digest: blake3::Hash,
    /// Nothing but one value.
    is_uniform: bool,
}

impl Content {
    fn of(disk: &OpenDisk, part: Extent) -> Result<Self, DiskError> {
        let mut bytes = AlignedBuffer::new(usize::try_from(part.size_bytes).unwrap_or(usize::MAX));
        disk.read_at(&mut bytes, part.offset_bytes)?;
        let is_uniform = bytes.windows(2).all(|pair| pair[0] == pair[1]);
        Ok(Self { digest: blake3::hash(&bytes), is_uniform })
    }
}

/// What of the disks is still to be overwritten. Outlives the agent, and not the machine's power, with which disks may be
/// changed.
#[derive(Debug)]
struct Left {
    path: PathBuf,
    known: Mutex<Known>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Known {
    #[serde(default)]
    version: bessemer_wire::format_version::FormatVersion<1>,
    task_id: String,
    /// From the start of each disk on, in bytes.
    left_bytes: BTreeMap<String, u64>,
}

impl Left {
    /// What an agent before this one has left of the same task.
    fn of_task(state_dir: &Path, task_id: &str) -> Self {
        let path = state_dir.join("overwrite.json");
        let read = || -> io::Result<Known> { Ok(serde_json::from_slice(&std::fs::read(&path)?)?) };
        // What cannot be read is overwritten once more.
        let known = read().ok().filter(|known| known.task_id == task_id);
        let known =
            known.unwrap_or_else(|| Known { task_id: task_id.to_owned(), ..Known::default() });
        Self { known: Mutex::new(known), path }
    }

    fn of_disk(&self, disk: &OpenDisk) -> u64 {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let left = known.left_bytes.get(&disk.name()).copied();
        left.map_or_else(|| disk.size_bytes(), |left| left.min(disk.size_bytes()))
    }

    fn note(&self, disk: &OpenDisk, left_bytes: u64) {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        known.left_bytes.insert(disk.name(), left_bytes);
        let next = self.path.with_extension("next");
        let written = serde_json::to_vec(&*known)
            .map_err(io::Error::from)
            .and_then(|bytes| std::fs::write(&next, bytes))
            .and_then(|()| std::fs::rename(&next, &self.path));
        if let Err(error) = written {
            let path = self.path.display();
            tracing::warn!(%path, %error, "a restarted agent will start from the beginning");
        }
    }
}

/// What is read back of a disk; all of it where it is small. Each begins where it can be read past the page cache, which does not
/// know what a drive does to itself.
fn samples(disk_bytes: u64) -> impl Iterator<Item = Extent> {
    let last = disk_bytes.saturating_sub(SAMPLE_BYTES);
    let count = (disk_bytes.div_ceil(SAMPLE_BYTES)).min(SAMPLES);
    (0..count).map(move |number| {
        let offset_bytes = match count {
            1 => 0,
            _ => u64::try_from(u128::from(last) * u128::from(number) / u128::from(count - 1))
                .unwrap_or(last),
        };
        let offset_bytes = offset_bytes - offset_bytes % DIRECT_ALIGNMENT_BYTES as u64;
        let left = disk_bytes - offset_bytes;
        let size_bytes = if number + 1 == count { left } else { left.min(SAMPLE_BYTES) };
        Extent { offset_bytes, size_bytes }
    })
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use clap::Parser;

    use super::*;
    use crate::config::Config;

    fn machine(disks: &[&Path], memory: &Path) -> Machine {
        let mut arguments = vec![Path::new("agent"), Path::new("--api-url=unused")];
        arguments.extend([Path::new("--state-dir"), memory]);
        arguments.extend(disks.iter().flat_map(|disk| [Path::new("--disk"), disk]));
        Machine::new(&Config::parse_from(arguments))
    }

    fn used_disk(length: usize) -> tempfile::NamedTempFile {
        let disk = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(disk.path(), vec![0xa5; length]).unwrap();
        disk
    }

    #[test]
    fn nothing_is_left_and_the_report_says_how_that_is_known() {
        let memory = tempfile::tempdir().unwrap();
        let length = (130 << 20) + 512;
        let (disk, other) = (used_disk(length), used_disk(1 << 20));
        let machine = machine(&[disk.path(), other.path()], memory.path());
        let (meter, stop) = (Meter::default(), CancellationToken::new());
        let report = erase_devices(&machine, "plan/1", &meter, &stop).unwrap();

        for disk in [&disk, &other] {
            assert!(std::fs::read(disk.path()).unwrap().iter().all(|byte| *byte == 0));
        }
        assert_eq!(meter.done_bytes(), length as u64 + (1 << 20));
        let [erased, _] = report.erased.as_slice() else { panic!("{report:?}") };
        assert_eq!((erased.method.as_str(), erased.erased_bytes), ("overwrite", length as u64));
        assert!(erased.verified_bytes >= length as u64, "{erased:?}");
    }

    #[test]
    fn stopped_it_leaves_the_beginning_by_which_the_disk_is_known_as_used() {
        let (memory, disk) = (tempfile::tempdir().unwrap(), used_disk(1 << 20));
        let machine = machine(&[disk.path()], memory.path());
        let stop = CancellationToken::new();
        stop.cancel();
        let error = erase_devices(&machine, "plan/1", &Meter::default(), &stop).unwrap_err();
        assert_eq!(error.reason(), "CANCELLED");
        assert_eq!(std::fs::read(disk.path()).unwrap()[0], 0xa5);
    }

    #[test]
    fn a_disk_that_fails_is_what_is_told() {
        let (memory, disk) = (tempfile::tempdir().unwrap(), used_disk(1 << 20));
        // It has no bytes, and cannot be flushed.
        let machine = machine(&[disk.path(), Path::new("/dev/full")], memory.path());
        let stop = CancellationToken::new();
        let error = erase_devices(&machine, "plan/1", &Meter::default(), &stop).unwrap_err();
        assert_ne!(error.reason(), "CANCELLED");
    }

    #[test]
    fn only_the_same_task_goes_on_where_it_was() {
        let (memory, disk) = (tempfile::tempdir().unwrap(), used_disk(1 << 20));
        let open = OpenDisk::open(disk.path()).unwrap();
        let left = |task_id| Left::of_task(memory.path(), task_id).of_disk(&open);
        Left::of_task(memory.path(), "plan/1").note(&open, 4096);
        assert_eq!((left("plan/1"), left("plan/2")), (4096, 1 << 20));
    }

    #[test]
    fn samples_reach_from_the_first_to_the_last_byte() {
        for disk_bytes in [0, 512, SAMPLE_BYTES, 3 * SAMPLE_BYTES + 1, 1 << 44] {
            let places: Vec<Extent> = samples(disk_bytes).collect();
            assert_eq!(places.first().map_or(0, |first| first.offset_bytes), 0);
            assert_eq!(places.last().map_or(0, |last| last.end_bytes()), disk_bytes);
            assert!(places.len() as u64 <= SAMPLES);
        }
    }
}
