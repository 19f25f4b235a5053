//! One file of the log: batches of records, each written and synced as a whole.
//!
//! ```text
//! header      magic "BSMRLOG1" | number u64 | seed u64 | CRC-32 of these u32
//! batch       mark u32 | length u32 | check u32 | records
//! ```
//!
//! `mark` and `check` depend on the file's random seed, and `check` also on the batch's offset, so
//! client data cannot be mistaken for a batch. The file is preallocated with zeros, because a sync
//! that need not store a new length takes a third less time.
//!
//! A crash can tear only the last batch. An invalid batch with none after it was therefore never
//! acknowledged, and ends the log. If a valid batch follows it, the file is damaged.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::disk::{Disk, DiskFile};
use super::wal::damaged;

const MAGIC: [u8; 8] = *b"BSMRLOG1";
const HEADER_BYTES: usize = 28;

/// Mark, length and check before each batch.
pub(super) const BATCH_HEADER_BYTES: usize = 12;

/// The buffer for preallocation.
static ZEROS: [u8; 64 << 10] = [0; 64 << 10];

/// Preallocate only if this many batches fit. For larger batches, writing everything twice costs
/// more than syncing the file's length.
const BATCHES_IN_RESERVE_MIN: u64 = 16;

/// Where the first batch begins.
pub(super) const FIRST_BATCH_BYTES: u64 = HEADER_BYTES as u64;

/// An open log file. Clones are for reading.
#[derive(Debug, Clone)]
pub(super) struct Segment {
    pub(super) number: u64,
    file: Arc<dyn DiskFile>,
    seed: u64,
    /// The file's length, including preallocated space.
    reserved_bytes: u64,
}

/// The result of scanning a segment.
pub(super) struct Found {
    pub(super) segment: Segment,
    pub(super) content: Vec<u8>,
    /// The range of each valid batch's records in `content`.
    pub(super) batches: Vec<Range<usize>>,
    /// Where the next batch goes.
    pub(super) end_bytes: u64,
}

pub(super) fn name(number: u64) -> String {
    format!("log-{number:016x}")
}

pub(super) fn number(name: &str) -> Option<u64> {
    let digits = name.strip_prefix("log-").filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}

impl Segment {
    /// Makes a new file, durably. `seed` is random.
    pub(super) fn create(disk: &dyn Disk, number: u64, seed: u64) -> io::Result<Self> {
        let file = disk.create(&name(number))?;
        let mut header = [0; HEADER_BYTES];
        header[..8].copy_from_slice(&MAGIC);
        header[8..16].copy_from_slice(&number.to_le_bytes());
        header[16..24].copy_from_slice(&seed.to_le_bytes());
        let check = crc32fast::hash(&header[..24]);
        header[24..].copy_from_slice(&check.to_le_bytes());
        file.write_all_at(&header, 0)?;
        file.sync_data()?;
        disk.sync_directory()?;
        Ok(Self { number, file: file.into(), seed, reserved_bytes: FIRST_BATCH_BYTES })
    }

    /// Opens and scans a segment; `None` if its creation was interrupted.
    pub(super) fn open(disk: &dyn Disk, number: u64) -> io::Result<Option<Found>> {
        let file = disk.open(&name(number))?;
        let reserved_bytes = file.length_bytes()?;
        let mut content = vec![0; usize::try_from(reserved_bytes).map_err(io::Error::other)?];
        file.read_exact_at(&mut content, 0)?;
        let Some(seed) = seed_of(&content, number) else {
            // The header is durable before anything else is written.
            return if content.iter().skip(HEADER_BYTES).all(|byte| *byte == 0) {
                Ok(None)
            } else {
                Err(damaged(format!("the header of {} is damaged", name(number))))
            };
        };
        let segment = Self { number, file: file.into(), seed, reserved_bytes };
        let mut batches = Vec::new();
        let mut position = HEADER_BYTES;
        while let Some(length) = segment.batch_at(&content, position) {
            let start = position + BATCH_HEADER_BYTES;
            batches.push(start..start + length);
            position = start + length;
        }
        if let Some(later) = segment.batch_after(&content, position) {
            let name = name(number);
            return Err(damaged(format!(
                "{name} is damaged at byte {position}: a whole batch follows at {later}"
            )));
        }
        // A crashed process may have left unsynced batches, which are treated as durable from now
        // on.
        segment.file.sync_data()?;
        Ok(Some(Found { segment, content, batches, end_bytes: position as u64 }))
    }

    /// Writes and syncs a batch at `offset`, the end of the previous one. `batch` starts with space
    /// for its header. For small batches, the file grows in steps of `reserve_bytes`.
    pub(super) fn write(
        &mut self,
        batch: &mut [u8],
        offset: u64,
        reserve_bytes: u64,
    ) -> io::Result<()> {
        let (header, records) = batch.split_at_mut(BATCH_HEADER_BYTES);
        let length = u32::try_from(records.len()).map_err(io::Error::other)?;
        header[..4].copy_from_slice(&self.mark().to_le_bytes());
        header[4..8].copy_from_slice(&length.to_le_bytes());
        header[8..].copy_from_slice(&self.check(records, offset).to_le_bytes());
        let end = offset + batch.len() as u64;
        if end > self.reserved_bytes {
            self.reserved_bytes = end;
            if batch.len() as u64 * BATCHES_IN_RESERVE_MIN <= reserve_bytes {
                self.reserve(end + reserve_bytes)?;
            }
        }
        self.file.write_all_at(batch, offset)?;
        self.file.sync_data()
    }

    fn reserve(&mut self, upto_bytes: u64) -> io::Result<()> {
        while self.reserved_bytes < upto_bytes {
            let length = (upto_bytes - self.reserved_bytes).min(ZEROS.len() as u64);
            self.file.write_all_at(&ZEROS[..length as usize], self.reserved_bytes)?;
            self.reserved_bytes += length;
        }
        Ok(())
    }

    /// Reads from a batch that was written.
    pub(super) fn read(&self, offset: u64, length_bytes: u32) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; length_bytes as usize];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }

    /// The length of the records at `position`, if a valid batch starts there.
    fn batch_at(&self, content: &[u8], position: usize) -> Option<usize> {
        let header = content.get(position..)?.first_chunk::<12>()?;
        let field = |at: usize| {
            u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]])
        };
        let (mark, length, check) = (field(0), field(4) as usize, field(8));
        let start = position + BATCH_HEADER_BYTES;
        let records = content.get(start..start.checked_add(length)?)?;
        (mark == self.mark() && check == self.check(records, position as u64)).then_some(length)
    }

    /// The offset of the first valid batch after `position`.
    fn batch_after(&self, content: &[u8], position: usize) -> Option<usize> {
        let mark = self.mark().to_le_bytes();
        let is_marked = |place: &usize| content[*place..].starts_with(&mark);
        (position + 1..content.len())
            .filter(is_marked)
            .find(|place| self.batch_at(content, *place).is_some())
    }

    /// The marker that starts each batch. Never zero, to differ from preallocated space.
    fn mark(&self) -> u32 {
        (self.seed >> 32) as u32 | 1
    }

    fn check(&self, records: &[u8], offset: u64) -> u32 {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&self.seed.to_le_bytes());
        hasher.update(&offset.to_le_bytes());
        hasher.update(records);
        hasher.finalize()
    }
}

/// The segment's seed, if its header is valid.
fn seed_of(content: &[u8], number: u64) -> Option<u64> {
    let header = content.first_chunk::<HEADER_BYTES>()?;
    let field = |at: usize| header[at..at + 8].try_into().map(u64::from_le_bytes).ok();
    let is_whole = header[..8] == MAGIC
        && field(8) == Some(number)
        && header[24..] == crc32fast::hash(&header[..24]).to_le_bytes();
    field(16).filter(|_| is_whole)
}
