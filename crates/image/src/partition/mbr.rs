//! The MBR partition table: four primary entries in the first sector.

use std::ops::Range;

use super::{Extent, Geometry};

/// The size of an MBR, regardless of the disk's sector size.
const SECTOR_BYTES: usize = 512;
const ENTRIES_OFFSET: usize = 446;
const ENTRY_BYTES: usize = 16;
const ENTRY_COUNT: usize = 4;
const BOOT_SIGNATURE: [u8; 2] = [0x55, 0xaa];
/// Type of the entry that keeps MBR tools away from a GPT.
const TYPE_PROTECTIVE: u8 = 0xee;
/// Type of a Linux file system.
const TYPE_LINUX: u8 = 0x83;
/// The CHS value for an out-of-range address. Readers use the LBA instead.
const CHS_BEYOND: [u8; 3] = [0xfe, 0xff, 0xff];
const CHS_OF_SECTOR_1: [u8; 3] = [0x00, 0x02, 0x00];
/// Sectors that an entry's 32-bit fields can address: 2 TiB of 512-byte sectors.
const ADDRESSABLE_SECTORS: u64 = 1 << 32;
/// Types of a partition that holds a chain of logical partitions.
const TYPES_EXTENDED: [u8; 3] = [0x05, 0x0f, 0x85];
/// As many as Linux reads.
const LOGICAL_PARTITIONS_MAX: usize = 256;

/// A partition inside an extended one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LogicalPartition {
    /// The partition, which may lie outside the disk.
    pub extent: Extent,
    /// The extended boot record that describes it.
    pub record: Extent,
}

/// Why the table cannot take another partition.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum CannotAdd {
    /// Ironic's limit too: the config drive takes the fourth slot or none.
    #[error("all 4 primary entries of the MBR are taken")]
    NoFreeEntry,
    /// The partition is beyond the range of an entry's 32-bit fields.
    #[error("partition would end at sector {end_sector}, the MBR limit is {ADDRESSABLE_SECTORS}")]
    Unaddressable {
        /// The exclusive end.
        end_sector: u64,
    },
}

/// A valid MBR with at least one partition, none of them protective.
#[derive(Clone, Debug)]
pub struct Mbr {
    /// Logical sector size of the disk, in bytes: the unit of the entries.
    unit_bytes: u64,
    sector: [u8; SECTOR_BYTES],
}

impl Mbr {
    /// The table of a disk. `None` when there is none, or only the boot sector of a file system. `read_at` is as for
    /// [`super::Table::read`].
    ///
    /// # Errors
    /// Propagates errors from `read_at`.
    pub fn read<E>(
        disk: Geometry,
        read_at: impl Fn(&mut [u8], u64) -> Result<(), E>,
    ) -> Result<Option<Self>, E> {
        let mut sector = [0; SECTOR_BYTES];
        if disk.size_bytes < SECTOR_BYTES as u64 {
            return Ok(None);
        }
        read_at(&mut sector, 0)?;
        Ok(Self::parse(&sector, disk))
    }

    /// The table of a disk that begins with `start`.
    pub fn parse(start: &[u8], disk: Geometry) -> Option<Self> {
        let sector = *start.first_chunk()?;
        let mbr = Self { unit_bytes: disk.sector_bytes, sector };
        mbr.is_valid(disk.size_bytes).then_some(mbr)
    }

    fn is_valid(&self, disk_bytes: u64) -> bool {
        let mut used = self.entries().filter(|entry| entry[4] != 0).peekable();
        self.sector.ends_with(&BOOT_SIGNATURE)
            && used.peek().is_some()
            && used.all(|entry| {
                // A boot sector's code in place of a table fails at least one of these.
                (entry[0] == 0 || entry[0] == 0x80)
                    && entry[4] != TYPE_PROTECTIVE
                    && extent(entry, self.unit_bytes).offset_bytes < disk_bytes
            })
    }

    /// The primary partitions (an extended one counts as one), in table order.
    pub fn partitions(&self) -> impl Iterator<Item = Extent> {
        self.entries().filter(|entry| is_used(entry)).map(|entry| extent(entry, self.unit_bytes))
    }

    /// The types of [`Self::partitions`], in the same order.
    pub fn types(&self) -> impl Iterator<Item = u8> {
        self.entries().filter(|entry| is_used(entry)).map(|entry| entry[4])
    }

    /// The partitions inside the extended ones, in the order of their chain. `read_at` is as for [`super::Table::read`].
    ///
    /// # Errors
    /// Propagates errors from `read_at`.
    pub fn logical_partitions<E>(
        &self,
        disk: Geometry,
        read_at: impl Fn(&mut [u8], u64) -> Result<(), E>,
    ) -> Result<Vec<LogicalPartition>, E> {
        let is_extended = |entry: &&[u8]| TYPES_EXTENDED.contains(&entry[4]);
        let mut found = Vec::new();
        for extended in self.entries().filter(is_extended) {
            let first = extent(extended, self.unit_bytes).offset_bytes;
            let (mut next, mut seen) = (Some(first), Vec::new());
            while let Some(at) = next.filter(|at| {
                at + SECTOR_BYTES as u64 <= disk.size_bytes
                    && seen.len() < LOGICAL_PARTITIONS_MAX
                    && !seen.contains(at)
            }) {
                seen.push(at);
                let mut record = Self { unit_bytes: self.unit_bytes, sector: [0; SECTOR_BYTES] };
                read_at(&mut record.sector, at)?;
                if !record.sector.ends_with(&BOOT_SIGNATURE) {
                    break;
                }
                // A partition counts from its own record, the next record from the first one.
                for entry in record.entries().filter(|entry| entry[4] != 0 && !is_extended(entry)) {
                    let Extent { offset_bytes, size_bytes } = extent(entry, self.unit_bytes);
                    found.push(LogicalPartition {
                        extent: Extent { offset_bytes: at + offset_bytes, size_bytes },
                        record: Extent { offset_bytes: at, size_bytes: self.unit_bytes },
                    });
                }
                let link = record.entries().find(is_extended);
                next = link.map(|link| first + extent(link, self.unit_bytes).offset_bytes);
            }
        }
        Ok(found)
    }

    /// The byte range available to partitions: after the table, and addressable by an entry.
    pub const fn usable(&self) -> Range<u64> {
        self.unit_bytes..(ADDRESSABLE_SECTORS - 1) * self.unit_bytes
    }

    /// Adds a partition in the first free entry.
    ///
    /// # Errors
    /// When there is no free entry, or the partition is not addressable.
    pub fn add(&mut self, extent: Extent) -> Result<(), CannotAdd> {
        let free =
            self.entries().position(|entry| !is_used(entry)).ok_or(CannotAdd::NoFreeEntry)?;
        self.set(free, TYPE_LINUX, extent, 0)
    }

    /// Whether all four entries are taken.
    pub fn is_full(&self) -> bool {
        self.partitions().count() == ENTRY_COUNT
    }

    /// Adds a logical partition after all others, with its record at `record_offset_bytes`. The
    /// extended partition grows to hold it. `last` is the offset and content of the last record in
    /// its chain. Returns the sectors to write, in an order in which the table is valid after each.
    ///
    /// # Errors
    /// When the last partition on the disk is not an extended one, or the partition is not
    /// addressable.
    pub fn add_logical(
        &mut self,
        record_offset_bytes: u64,
        new: Extent,
        last: Option<(u64, [u8; SECTOR_BYTES])>,
    ) -> Result<Vec<(u64, [u8; SECTOR_BYTES])>, CannotAdd> {
        let used = self.entries().enumerate().filter(|(_, entry)| is_used(entry));
        let (index, entry) = used
            .max_by_key(|(_, entry)| extent(entry, self.unit_bytes).end_bytes())
            .filter(|(_, entry)| TYPES_EXTENDED.contains(&entry[4]))
            .ok_or(CannotAdd::NoFreeEntry)?;
        let (kind, first) = (entry[4], extent(entry, self.unit_bytes).offset_bytes);
        let until_end =
            |offset_bytes| Extent { offset_bytes, size_bytes: new.end_bytes() - offset_bytes };
        self.set(index, kind, until_end(first), 0)?;
        // The first record of a chain is at the start of the extended partition.
        let at = if last.is_some() { record_offset_bytes } else { first };
        let mut record = Self { unit_bytes: self.unit_bytes, sector: [0; SECTOR_BYTES] };
        record.sector[SECTOR_BYTES - 2..].copy_from_slice(&BOOT_SIGNATURE);
        record.set(0, TYPE_LINUX, new, at)?;
        let mut writes = vec![(0, self.sector), (at, record.sector)];
        if let Some((offset, sector)) = last {
            record.sector = sector;
            record.set(1, TYPES_EXTENDED[0], until_end(at), first)?;
            writes.push((offset, record.sector));
        }
        Ok(writes)
    }

    /// Fills an entry, whose start counts from `base_bytes`.
    fn set(
        &mut self,
        index: usize,
        kind: u8,
        extent: Extent,
        base_bytes: u64,
    ) -> Result<(), CannotAdd> {
        let end_sector = extent.end_bytes() / self.unit_bytes;
        let first = u32::try_from((extent.offset_bytes - base_bytes) / self.unit_bytes);
        let count = u32::try_from(extent.size_bytes / self.unit_bytes);
        let (Ok(first), Ok(count)) = (first, count) else {
            return Err(CannotAdd::Unaddressable { end_sector });
        };
        let entry = entry_mut(&mut self.sector, index);
        entry.fill(0);
        entry[1..4].copy_from_slice(&CHS_BEYOND);
        entry[4] = kind;
        entry[5..8].copy_from_slice(&CHS_BEYOND);
        entry[8..12].copy_from_slice(&first.to_le_bytes());
        entry[12..16].copy_from_slice(&count.to_le_bytes());
        Ok(())
    }

    /// The encoded table. Write it in one transfer to replace the old table atomically.
    pub const fn sector(&self) -> &[u8; SECTOR_BYTES] {
        &self.sector
    }

    fn entries(&self) -> impl Iterator<Item = &[u8]> {
        self.sector[ENTRIES_OFFSET..].chunks(ENTRY_BYTES).take(ENTRY_COUNT)
    }
}

/// The protective MBR that covers `disk`, if it differs from `sector`. An empty sector gets a new
/// one. A hybrid MBR is left unchanged, because its layout is deliberate.
pub fn protective(sector: &[u8; SECTOR_BYTES], disk: Geometry) -> Option<[u8; SECTOR_BYTES]> {
    let mut new = *sector;
    if *sector == [0; SECTOR_BYTES] {
        // UEFI 2.10, 5.2.3, table 5.4.
        new[SECTOR_BYTES - BOOT_SIGNATURE.len()..].copy_from_slice(&BOOT_SIGNATURE);
        let entry = entry_mut(&mut new, 0);
        entry[1..4].copy_from_slice(&CHS_OF_SECTOR_1);
        entry[4] = TYPE_PROTECTIVE;
        entry[5..8].copy_from_slice(&CHS_BEYOND);
        entry[8..12].copy_from_slice(&1_u32.to_le_bytes());
    }
    let types: Vec<u8> = (0..ENTRY_COUNT).map(|index| entry_mut(&mut new, index)[4]).collect();
    if !new.ends_with(&BOOT_SIGNATURE) || types != [TYPE_PROTECTIVE, 0, 0, 0] {
        return None;
    }
    // UEFI 2.10, 5.2.3: all ones when the disk is larger than the field can express.
    let last_lba = (disk.size_bytes / disk.sector_bytes).saturating_sub(1);
    let sectors = u32::try_from(last_lba).unwrap_or(u32::MAX);
    entry_mut(&mut new, 0)[12..16].copy_from_slice(&sectors.to_le_bytes());
    (new != *sector).then_some(new)
}

/// Whether a first sector makes Linux look for a GPT.
#[must_use]
pub fn is_protective(sector: &[u8; SECTOR_BYTES]) -> bool {
    let mut entries = sector[ENTRIES_OFFSET..].as_chunks::<ENTRY_BYTES>().0.iter();
    sector.ends_with(&BOOT_SIGNATURE) && entries.any(|entry| entry[4] == TYPE_PROTECTIVE)
}

/// Linux goes by the size. The partition that holds a hybrid ISO's file system can have type 0.
fn is_used(entry: &[u8]) -> bool {
    entry[4] != 0 || extent(entry, 1).size_bytes != 0
}

fn entry_mut(sector: &mut [u8; SECTOR_BYTES], index: usize) -> &mut [u8] {
    let start = ENTRIES_OFFSET + index * ENTRY_BYTES;
    &mut sector[start..start + ENTRY_BYTES]
}

fn extent(entry: &[u8], unit_bytes: u64) -> Extent {
    let number = |at: usize| {
        let bytes = entry[at..at + 4].try_into().expect("four bytes of the entry");
        u64::from(u32::from_le_bytes(bytes))
    };
    Extent { offset_bytes: number(8) * unit_bytes, size_bytes: number(12) * unit_bytes }
}
