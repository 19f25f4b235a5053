//! The GUID partition table: reading it from either end of the disk, moving the backup to the end
//! of a disk that is larger than the image, adding a partition.

use std::ops::Range;

use crc::{CRC_32_ISO_HDLC, Crc};
use uuid::Uuid;

use super::{Extent, Geometry, Patch};

/// The checksum of headers and entries.
const CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);

const SIGNATURE: &[u8; 8] = b"EFI PART";
/// The defined part of the header, which its CRC covers (UEFI 2.10, 5.3.2).
const HEADER_BYTES: usize = 92;
const PRIMARY_LBA: u64 = 1;
/// The default location of the primary entries.
const PRIMARY_ENTRIES_LBA: u64 = 2;
/// The largest table of entries read, in bytes: 64 times the usual 16 KiB.
const ENTRIES_LIMIT_BYTES: u64 = 1024 * 1024;
/// Smallest entry the specification allows, in bytes.
const ENTRY_LEAST_BYTES: u32 = 128;
/// The entry count of a new table (UEFI 2.10, 5.3.1: at least 16 KiB).
const NEW_ENTRY_COUNT: u32 = 128;
/// Revision 1.0 of the header.
const REVISION: u32 = 0x0001_0000;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum PartitionType {
    /// EFI system partition.
    EfiSystem,
    /// A Linux file system, as `sgdisk` gives by default.
    LinuxData,
    /// Linux swap space.
    LinuxSwap,
    /// A member of a Linux software RAID array.
    LinuxRaid,
}

impl PartitionType {
    const fn guid(self) -> Uuid {
        Uuid::from_u128(match self {
            Self::EfiSystem => 0xc12a7328_f81f_11d2_ba4b_00a0c93ec93b,
            Self::LinuxData => 0x0fc63daf_8483_4772_8e79_3d69d8477de4,
            Self::LinuxSwap => 0x0657fd6d_a4ab_43c4_84e5_0933c84b4f4f,
            Self::LinuxRaid => 0xa19d880f_05fc_4d3b_a006_743f0f84911e,
        })
    }
}

/// Byte ranges of the header fields.
mod field {
    use super::Range;

    pub(super) const REVISION: Range<usize> = 8..12;
    pub(super) const HEADER_SIZE: Range<usize> = 12..16;
    pub(super) const HEADER_CRC: Range<usize> = 16..20;
    pub(super) const MY_LBA: Range<usize> = 24..32;
    pub(super) const ALTERNATE_LBA: Range<usize> = 32..40;
    pub(super) const FIRST_USABLE_LBA: Range<usize> = 40..48;
    pub(super) const LAST_USABLE_LBA: Range<usize> = 48..56;
    pub(super) const DISK_GUID: Range<usize> = 56..72;
    pub(super) const ENTRIES_LBA: Range<usize> = 72..80;
    pub(super) const ENTRY_COUNT: Range<usize> = 80..84;
    pub(super) const ENTRY_SIZE: Range<usize> = 84..88;
    pub(super) const ENTRIES_CRC: Range<usize> = 88..92;
}

/// A partition of the table.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GptPartition {
    /// The 1-based position in the table, as used by the firmware and the kernel.
    pub number: u32,
    /// The unique partition GUID.
    pub guid: Uuid,
    /// Its name, of 36 UTF-16 units at the most.
    pub name: String,
    /// May lie outside the disk.
    pub extent: Extent,
}

/// Why the table cannot take another partition.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("all {entry_count} entries of the GPT are taken")]
pub struct NoFreeEntry {
    pub entry_count: u32,
}

/// A valid GPT, read from either copy.
#[derive(Clone, Debug)]
pub struct Gpt {
    sector_bytes: u64,
    header: [u8; HEADER_BYTES],
    entries: Vec<u8>,
    /// Where the primary copy has its entries. Usually 2; images for boards that load their
    /// firmware from there have moved them.
    primary_entries_lba: u64,
}

impl Gpt {
    /// A table without partitions that takes the whole of `disk`, which must have room for it.
    pub fn new(disk: Geometry, disk_guid: Uuid) -> Self {
        let mut table = Self {
            sector_bytes: disk.sector_bytes,
            header: [0; HEADER_BYTES],
            entries: vec![0; (NEW_ENTRY_COUNT * ENTRY_LEAST_BYTES) as usize],
            primary_entries_lba: PRIMARY_ENTRIES_LBA,
        };
        table.header[..SIGNATURE.len()].copy_from_slice(SIGNATURE);
        table.set(field::REVISION, &REVISION.to_le_bytes());
        table.set(field::HEADER_SIZE, &(HEADER_BYTES as u32).to_le_bytes());
        table.set(field::DISK_GUID, &disk_guid.to_bytes_le());
        table.set(field::ENTRY_COUNT, &NEW_ENTRY_COUNT.to_le_bytes());
        table.set(field::ENTRY_SIZE, &ENTRY_LEAST_BYTES.to_le_bytes());
        let first_usable = PRIMARY_ENTRIES_LBA + table.entries_sectors();
        table.set(field::FIRST_USABLE_LBA, &first_usable.to_le_bytes());
        table.stretch_to(disk);
        table
    }

    /// The table of a disk: the primary one, or the backup in the last sector where the primary is
    /// damaged. `None` when neither is valid. `read_at` is as for [`super::Table::read`].
    ///
    /// # Errors
    /// Propagates errors from `read_at`.
    pub fn read<E>(
        disk: Geometry,
        read_at: impl Fn(&mut [u8], u64) -> Result<(), E>,
    ) -> Result<Option<Self>, E> {
        if let Some(primary) = Self::read_copy(disk, PRIMARY_LBA, &read_at)? {
            return Ok(Some(primary));
        }
        Self::read_copy(disk, last_lba(disk), &read_at)
    }

    fn read_copy<E>(
        disk: Geometry,
        lba: u64,
        read_at: impl Fn(&mut [u8], u64) -> Result<(), E>,
    ) -> Result<Option<Self>, E> {
        let sector_bytes = disk.sector_bytes;
        if lba < PRIMARY_LBA || (lba + 1) * sector_bytes > disk.size_bytes {
            return Ok(None);
        }
        let mut header = [0; HEADER_BYTES];
        read_at(&mut header, lba * sector_bytes)?;
        let mut table = Self {
            sector_bytes,
            header,
            entries: Vec::new(),
            primary_entries_lba: PRIMARY_ENTRIES_LBA,
        };
        if !table.header_is_valid(lba) {
            return Ok(None);
        }

        let entries_lba = table.u64(field::ENTRIES_LBA);
        let length = u64::from(table.entry_count()) * u64::from(table.entry_size());
        if length > ENTRIES_LIMIT_BYTES || entries_lba < PRIMARY_ENTRIES_LBA {
            return Ok(None);
        }
        if lba == PRIMARY_LBA {
            table.primary_entries_lba = entries_lba;
        }
        table.entries = vec![0; length as usize];
        // Both copies have to fit, as either may be written.
        let sectors = table.entries_sectors();
        let has_room = table
            .primary_entries_lba
            .checked_add(2 * sectors)
            .is_some_and(|end| end < last_lba(disk));
        let Some(offset) = entries_lba.checked_mul(sector_bytes).filter(|offset| {
            has_room && offset.checked_add(length).is_some_and(|end| end <= disk.size_bytes)
        }) else {
            return Ok(None);
        };
        read_at(&mut table.entries, offset)?;
        let is_whole = CRC.checksum(&table.entries) == table.u32(field::ENTRIES_CRC);
        Ok(is_whole.then_some(table))
    }

    fn header_is_valid(&self, lba: u64) -> bool {
        let mut unsigned = self.header;
        unsigned[field::HEADER_CRC].fill(0);
        self.header.starts_with(SIGNATURE)
            && self.u32(field::HEADER_SIZE) as usize == HEADER_BYTES
            && CRC.checksum(&unsigned) == self.u32(field::HEADER_CRC)
            && self.u64(field::MY_LBA) == lba
            && self.entry_size() >= ENTRY_LEAST_BYTES
            && self.entry_count() > 0
    }

    /// The partitions, in table order.
    pub fn partitions(&self) -> impl Iterator<Item = GptPartition> {
        self.partitions_with(|kind| *kind != [0; 16])
    }

    /// The partitions of one type, in table order.
    pub fn partitions_of_type(&self, kind: PartitionType) -> impl Iterator<Item = GptPartition> {
        let wanted = kind.guid().to_bytes_le();
        self.partitions_with(move |kind| *kind == wanted)
    }

    /// Whether a partition has this type GUID.
    #[must_use]
    pub fn has_type(&self, guid: Uuid) -> bool {
        self.partitions_with(|kind| *kind == guid.to_bytes_le()).next().is_some()
    }

    fn partitions_with(
        &self,
        is_wanted: impl Fn(&[u8; 16]) -> bool,
    ) -> impl Iterator<Item = GptPartition> {
        let entries = self.entries.chunks_exact(self.entry_size() as usize);
        (1..).zip(entries).filter_map(move |(number, entry)| {
            let (first, last) = (u64_at(entry, 32..40), u64_at(entry, 40..48));
            let sectors = last.checked_sub(first)?.checked_add(1)?;
            is_wanted(&array(&entry[..16])).then(|| GptPartition {
                number,
                guid: Uuid::from_bytes_le(array(&entry[16..32])),
                name: utf16_name(&entry[56..128]),
                extent: Extent {
                    offset_bytes: first.saturating_mul(self.sector_bytes),
                    size_bytes: sectors.saturating_mul(self.sector_bytes),
                },
            })
        })
    }

    /// The byte range available to partitions.
    pub fn usable(&self) -> Range<u64> {
        let end_lba = self.u64(field::LAST_USABLE_LBA).saturating_add(1);
        let bytes = |lba: u64| lba.saturating_mul(self.sector_bytes);
        bytes(self.u64(field::FIRST_USABLE_LBA))..bytes(end_lba)
    }

    /// Whether the backup is where `disk` ends.
    pub fn fills(&self, disk: Geometry) -> bool {
        let other = self.u64(field::ALTERNATE_LBA).max(self.u64(field::MY_LBA));
        other == last_lba(disk)
    }

    /// Extends the usable range up to the backup table at the end of `disk`.
    pub fn stretch_to(&mut self, disk: Geometry) {
        let last_usable = last_lba(disk).saturating_sub(1 + self.entries_sectors());
        self.set(field::LAST_USABLE_LBA, &last_usable.to_le_bytes());
    }

    /// Moves the end of the last partition on the disk to `end_bytes`, unless it ends later, and returns that partition.
    pub fn extend_last(&mut self, end_bytes: u64) -> Option<GptPartition> {
        let mut last = self.partitions().max_by_key(|partition| partition.extent.end_bytes())?;
        let end_bytes = end_bytes.min(self.usable().end).max(last.extent.end_bytes());
        let start = (last.number as usize - 1) * self.entry_size() as usize;
        let end_lba = end_bytes / self.sector_bytes;
        self.entries[start + 40..start + 48].copy_from_slice(&(end_lba - 1).to_le_bytes());
        last.extent.size_bytes = end_lba * self.sector_bytes - last.extent.offset_bytes;
        Some(last)
    }

    /// Adds a Linux partition in the first free entry. Its GUID follows from the disk's and its name, so
    /// that a repeated step makes the same one.
    ///
    /// # Errors
    /// When there is no free entry.
    pub fn add(&mut self, name: &str, extent: Extent) -> Result<(), NoFreeEntry> {
        self.add_of_type(PartitionType::LinuxData, name, extent)
    }

    /// Adds a partition in the first free entry, as [`Self::add`] does.
    ///
    /// # Errors
    /// When there is no free entry.
    pub fn add_of_type(
        &mut self,
        kind: PartitionType,
        name: &str,
        extent: Extent,
    ) -> Result<(), NoFreeEntry> {
        let first = extent.offset_bytes / self.sector_bytes;
        let last = (extent.end_bytes() / self.sector_bytes).saturating_sub(1);
        let disk_guid = Uuid::from_bytes_le(array(&self.header[field::DISK_GUID]));
        let entry_count = self.entry_count();
        let entry_size = self.entry_size() as usize;

        let entry = self
            .entries
            .chunks_exact_mut(entry_size)
            .find(|entry| entry[..16] == [0; 16])
            .ok_or(NoFreeEntry { entry_count })?;
        entry.fill(0);
        entry[..16].copy_from_slice(&kind.guid().to_bytes_le());
        entry[16..32].copy_from_slice(&Uuid::new_v5(&disk_guid, name.as_bytes()).to_bytes_le());
        entry[32..40].copy_from_slice(&first.to_le_bytes());
        entry[40..48].copy_from_slice(&last.to_le_bytes());
        // 36 UTF-16 units is what an entry holds.
        for (unit, slot) in name.encode_utf16().take(36).zip(entry[56..128].as_chunks_mut().0) {
            *slot = unit.to_le_bytes();
        }
        Ok(())
    }

    /// The writes that store the table: the backup, then the primary copy. Sync the first before
    /// writing the second, so that a crash always leaves one valid table.
    pub fn copies(&self, disk: Geometry) -> [[Patch; 2]; 2] {
        let last = last_lba(disk);
        let backup_entries_lba = last.saturating_sub(self.entries_sectors());
        [
            self.copy(last, PRIMARY_LBA, backup_entries_lba),
            self.copy(PRIMARY_LBA, last, self.primary_entries_lba),
        ]
    }

    /// One copy: the entries, and the header by which they are found.
    fn copy(&self, lba: u64, other_lba: u64, entries_lba: u64) -> [Patch; 2] {
        let mut copy = self.clone();
        copy.set(field::MY_LBA, &lba.to_le_bytes());
        copy.set(field::ALTERNATE_LBA, &other_lba.to_le_bytes());
        copy.set(field::ENTRIES_LBA, &entries_lba.to_le_bytes());
        copy.set(field::ENTRIES_CRC, &CRC.checksum(&self.entries).to_le_bytes());
        copy.set(field::HEADER_CRC, &[0; 4]);
        copy.set(field::HEADER_CRC, &CRC.checksum(&copy.header).to_le_bytes());
        [
            Patch { offset_bytes: entries_lba * self.sector_bytes, bytes: copy.entries },
            Patch { offset_bytes: lba * self.sector_bytes, bytes: copy.header.to_vec() },
        ]
    }

    fn entries_sectors(&self) -> u64 {
        (self.entries.len() as u64).div_ceil(self.sector_bytes)
    }

    fn entry_count(&self) -> u32 {
        self.u32(field::ENTRY_COUNT)
    }

    fn entry_size(&self) -> u32 {
        self.u32(field::ENTRY_SIZE)
    }

    fn set(&mut self, at: Range<usize>, value: &[u8]) {
        self.header[at].copy_from_slice(value);
    }

    fn u32(&self, at: Range<usize>) -> u32 {
        u32::from_le_bytes(array(&self.header[at]))
    }

    fn u64(&self, at: Range<usize>) -> u64 {
        u64_at(&self.header, at)
    }
}

/// The last sector of `disk`.
const fn last_lba(disk: Geometry) -> u64 {
    (disk.size_bytes / disk.sector_bytes).saturating_sub(1)
}

fn array<const N: usize>(bytes: &[u8]) -> [u8; N] {
    bytes.try_into().expect("the field's range has the array's length")
}

fn u64_at(bytes: &[u8], at: Range<usize>) -> u64 {
    u64::from_le_bytes(array(&bytes[at]))
}

fn utf16_name(field: &[u8]) -> String {
    let units: Vec<u16> = field
        .as_chunks::<2>()
        .0
        .iter()
        .map(|unit| u16::from_le_bytes(*unit))
        .take_while(|unit| *unit != 0)
        .collect();
    String::from_utf16_lossy(&units)
}
