//! Erases the content of one disk: by the drive's own command, or else by overwriting.
//!
//! Overwriting a large disk takes a day, so a restarted agent continues where it stopped.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use bessemer_domain::disk::erasure::{Level, Medium, Outcome};
use bessemer_image::partition::Extent;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::drive::Drive;
use super::{check, media};
use crate::disk::{AlignedBuffer, DIRECT_ALIGNMENT_BYTES, DiskError, OpenDisk};
use crate::machine::FoundDisk;
use crate::task::{Meter, TaskError};

/// The amount overwritten between two checks for cancellation.
const PIECE_BYTES: u64 = 64 << 20;

/// The size of each of the [`SAMPLES`].
const SAMPLE_BYTES: u64 = 1 << 20;

/// The number of samples. They are evenly spaced, from the first byte to the last.
const SAMPLES: u64 = 256;

/// The technique for a drive without an erase command. A discard could leave the data in flash.
const OVERWRITE: &str = "overwrite";

const MARKER: &[u8] = b"bessemer: not erased yet";

pub(super) fn erase(
    found: &FoundDisk,
    minimum: Option<Level>,
    left: &Checkpoint,
    meter: &Meter,
    stop: &CancellationToken,
) -> Result<Medium, TaskError> {
    if stop.is_cancelled() {
        return Err(TaskError::Cancelled);
    }
    let disk = OpenDisk::open(&found.path)?;
    let is_resumed = left.of_disk(&disk) < disk.size_bytes();
    let by_drive = match Drive::of(found) {
        Some(_) if is_resumed => Err("its own erase command failed in an earlier attempt".into()),
        Some(drive) => erase_by_command(&disk, || drive.erase(found))
            .map_err(|it| bessemer_runtime::chain(&*it)),
        None => Err("it has no supported erase command".into()),
    };
    let mut medium = media::describe(found).with(Outcome::Erased, "");
    let (technique, level) = match by_drive {
        Ok(result) => {
            meter.add_done(disk.size_bytes());
            result
        }
        Err(cause) if minimum > Some(Level::Clear) => {
            return Ok(medium.with(
                Outcome::Failed,
                format!("overwriting does not reach the level purge, and {cause}"),
            ));
        }
        Err(cause) => {
            medium.note = format!("overwritten because {cause}");
            overwrite(&disk, left, meter, stop)?;
            (OVERWRITE, Level::Clear)
        }
    };
    disk.reread_partition_table();
    medium.technique = technique.into();
    medium.level = Some(level);
    medium.verified_bytes = samples(disk.size_bytes()).map(|it| it.size_bytes).sum();
    medium.verification =
        if medium.verified_bytes == disk.size_bytes() { "full" } else { "sampled" }.into();
    if medium.level < minimum {
        return Ok(
            medium.with(Outcome::Failed, format!("`{technique}` does not reach the level purge"))
        );
    }
    Ok(medium)
}

fn overwrite(
    disk: &OpenDisk,
    left: &Checkpoint,
    meter: &Meter,
    stop: &CancellationToken,
) -> Result<(), TaskError> {
    // Backwards, so that the partition table marks the disk as used until the end.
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
    disk.drop_cache()?;
    samples(disk.size_bytes()).try_for_each(|sample| check(disk, sample))
}

/// Runs a drive's erase command, and checks that markers written before it are gone. Erased
/// sectors may read as zeros, as ones or as noise.
fn erase_by_command<T>(
    disk: &OpenDisk,
    command: impl FnOnce() -> io::Result<T>,
) -> Result<T, Box<dyn std::error::Error>> {
    let mut before = Vec::new();
    for sample in samples(disk.size_bytes()) {
        // Behind the partition table, which stays if the command is refused.
        disk.write_at(MARKER, sample.end_bytes() - MARKER.len() as u64)?;
        disk.flush()?;
        before.push(digest(disk, sample)?);
    }
    let result = command()?;
    disk.drop_cache()?;
    for (sample, before) in samples(disk.size_bytes()).zip(before) {
        if digest(disk, sample)? == before {
            return Err(
                format!("its erase command left byte {} unchanged", sample.offset_bytes).into()
            );
        }
    }
    // Noise in the place of a partition table would make the disk look used.
    let edge = SAMPLE_BYTES.min(disk.size_bytes());
    disk.overwrite(0, edge)?;
    disk.overwrite(disk.size_bytes() - edge, edge)?;
    disk.flush()?;
    Ok(result)
}

fn digest(disk: &OpenDisk, part: Extent) -> Result<blake3::Hash, DiskError> {
    let mut bytes = AlignedBuffer::new(usize::try_from(part.size_bytes).unwrap_or(usize::MAX));
    disk.read_at(&mut bytes, part.offset_bytes)?;
    Ok(blake3::hash(&bytes))
}

/// The ranges still to overwrite. They survive an agent restart but not a reboot, after which the
/// disks may be different ones.
#[derive(Debug)]
pub(super) struct Checkpoint {
    path: PathBuf,
    known: Mutex<Known>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Known {
    #[serde(default)]
    version: bessemer_wire::format_version::FormatVersion<1>,
    task_id: String,
    /// The length of each disk's prefix that remains to be erased.
    left_bytes: BTreeMap<String, u64>,
}

impl Checkpoint {
    /// Loads the progress of the same task from before an agent restart.
    pub(super) fn of_task(state_dir: &Path, task_id: &str) -> Self {
        let path = state_dir.join("overwrite.json");
        let read = || -> io::Result<Known> { Ok(serde_json::from_slice(&std::fs::read(&path)?)?) };
        // Without readable progress, the task starts again.
        let known = read().ok().filter(|known| known.task_id == task_id);
        let known =
            known.unwrap_or_else(|| Known { task_id: task_id.to_owned(), ..Known::default() });
        Self { known: Mutex::new(known), path }
    }

    pub(super) fn discard(self) {
        std::fs::remove_file(self.path).ok();
    }

    fn of_disk(&self, disk: &OpenDisk) -> u64 {
        let known = self.known.lock();
        let left = known.left_bytes.get(&disk.name()).copied();
        left.map_or_else(|| disk.size_bytes(), |left| left.min(disk.size_bytes()))
    }

    fn note(&self, disk: &OpenDisk, left_bytes: u64) {
        let mut known = self.known.lock();
        known.left_bytes.insert(disk.name(), left_bytes);
        let written = serde_json::to_vec(&*known)
            .map_err(io::Error::from)
            .and_then(|bytes| bessemer_runtime::private_file::replace(&self.path, &bytes));
        if let Err(error) = written {
            let path = self.path.display();
            tracing::warn!(%path, %error, "a restarted agent will start from the beginning");
        }
    }
}

/// The ranges to verify; all of a small disk. They are aligned for direct reads.
fn samples(disk_bytes: u64) -> impl Iterator<Item = Extent> {
    let last = disk_bytes.saturating_sub(SAMPLE_BYTES);
    let count = (disk_bytes.div_ceil(SAMPLE_BYTES)).min(SAMPLES);
    (0..count).map(move |number| {
        let offset_bytes = match count {
            _ if disk_bytes <= SAMPLES * SAMPLE_BYTES => number * SAMPLE_BYTES,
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
    use super::*;

    #[test]
    fn resumes_only_same_task() {
        let memory = tempfile::tempdir().unwrap();
        let disk = tempfile::NamedTempFile::new().unwrap();
        disk.as_file().set_len(1 << 20).unwrap();
        let open = OpenDisk::open(disk.path()).unwrap();
        let left = |task_id| Checkpoint::of_task(memory.path(), task_id).of_disk(&open);
        Checkpoint::of_task(memory.path(), "plan/1").note(&open, 4096);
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

    #[test]
    fn detects_ineffective_erase_on_uniform_data() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), vec![0xa5; 3 << 20]).unwrap();
        let disk = OpenDisk::open(file.path()).unwrap();
        let error = erase_by_command(&disk, || Ok(())).unwrap_err();
        assert_eq!(error.to_string(), "its erase command left byte 0 unchanged");
        erase_by_command(&disk, || std::fs::write(file.path(), vec![0xff; 3 << 20])).unwrap();
    }
}
