//! Parses and edits untrusted GPT and MBR partition tables. The caller performs all disk I/O.

mod gpt;
mod mbr;

pub use gpt::{Gpt, GptPartition, NoFreeEntry, PartitionType};
pub use mbr::{CannotAdd, LogicalPartition, Mbr, is_protective, protective};

use std::ops::Range;

/// The alignment of partition boundaries, as in common partitioning tools.
pub const PARTITION_ALIGNMENT_BYTES: u64 = 1 << 20;

/// A range of a disk, in bytes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Extent {
    pub offset_bytes: u64,
    pub size_bytes: u64,
}

impl Extent {
    /// The exclusive end.
    pub const fn end_bytes(self) -> u64 {
        self.offset_bytes.saturating_add(self.size_bytes)
    }

    pub const fn range(self) -> Range<u64> {
        self.offset_bytes..self.end_bytes()
    }

    /// The part that lies within `other`; `None` when there is none.
    pub fn clipped_to(self, other: Self) -> Option<Self> {
        let offset_bytes = self.offset_bytes.max(other.offset_bytes);
        let end_bytes = self.end_bytes().min(other.end_bytes());
        let size_bytes = end_bytes.checked_sub(offset_bytes).filter(|size| *size > 0)?;
        Some(Self { offset_bytes, size_bytes })
    }
}

/// The disk parameters that a partition table depends on.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Geometry {
    pub size_bytes: u64,
    /// Its logical sectors, the unit of partition tables: 512 or 4096 bytes.
    pub sector_bytes: u64,
}

/// Bytes to write at a disk offset.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Patch {
    pub offset_bytes: u64,
    pub bytes: Vec<u8>,
}

/// The partition table of a disk.
#[derive(Clone, Debug)]
pub enum Table {
    /// GUID partition table.
    Gpt(Gpt),
    /// Master boot record.
    Mbr(Box<Mbr>),
}

impl Table {
    /// The table of a disk; `None` when it has none that is valid. `read_at` fills a buffer from a
    /// byte offset, and is never called beyond the disk's end.
    ///
    /// # Errors
    /// Propagates errors from `read_at`.
    pub fn read<E>(
        disk: Geometry,
        read_at: impl Fn(&mut [u8], u64) -> Result<(), E>,
    ) -> Result<Option<Self>, E> {
        // Linux, blkid and UEFI ignore a GPT whose MBR is not protective, as that of a hybrid ISO.
        if let Some(mbr) = Mbr::read(disk, &read_at)? {
            return Ok(Some(Self::Mbr(Box::new(mbr))));
        }
        Ok(Gpt::read(disk, &read_at)?.map(Self::Gpt))
    }

    /// Where the partitions are, in table order.
    pub fn partitions(&self) -> Vec<Extent> {
        match self {
            Self::Gpt(gpt) => gpt.partitions().map(|partition| partition.extent).collect(),
            Self::Mbr(mbr) => mbr.partitions().collect(),
        }
    }

    /// Where a new partition goes: at the end of `disk`, `preferred_bytes` long or, where that does
    /// not fit after the last partition, at least `least_bytes`.
    pub fn place_at_end(
        &self,
        disk: Geometry,
        preferred_bytes: u64,
        least_bytes: u64,
    ) -> Option<Extent> {
        let usable = match self {
            Self::Gpt(gpt) => gpt.usable(),
            Self::Mbr(mbr) => mbr.usable(),
        };
        let taken_ends = self.partitions().into_iter().map(Extent::end_bytes);
        let taken_end = taken_ends.fold(usable.start, u64::max);
        place(taken_end..usable.end.min(disk.size_bytes), preferred_bytes, least_bytes)
    }
}

/// Places a partition at the end of `free`.
fn place(free: Range<u64>, preferred_bytes: u64, least_bytes: u64) -> Option<Extent> {
    let align = PARTITION_ALIGNMENT_BYTES;
    let end = free.end / align * align;
    // The first unit belongs to the table itself.
    let lowest = free.start.checked_next_multiple_of(align)?.max(align);
    let size_bytes = end.checked_sub(lowest)?.min(preferred_bytes.next_multiple_of(align));
    if size_bytes == 0 || size_bytes < least_bytes {
        return None;
    }
    Some(Extent { offset_bytes: end - size_bytes, size_bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn placement_at_the_end() {
        let cases = [
            // (usable end, last partition's end, preferred, least, offset and size in MiB)
            (100 * MIB, 10 * MIB, 64 * MIB, MIB, Some((36, 64))),
            (100 * MIB - 1, 10 * MIB, 64 * MIB, MIB, Some((35, 64))),
            (100 * MIB, 90 * MIB + 1, 64 * MIB, MIB, Some((91, 9))),
            (100 * MIB, 90 * MIB, 64 * MIB, 11 * MIB, None),
            (100 * MIB, 100 * MIB, 64 * MIB, 1, None),
            (100 * MIB, 120 * MIB, 64 * MIB, 1, None),
            (100 * MIB, u64::MAX, 64 * MIB, 1, None),
            (5 * MIB, 0, 64 * MIB, MIB, Some((1, 4))),
        ];
        for (usable, last, preferred, least, expected) in cases {
            let placed = place(last..usable, preferred, least);
            let expected = expected.map(|(offset, size): (u64, u64)| Extent {
                offset_bytes: offset * MIB,
                size_bytes: size * MIB,
            });
            assert_eq!(placed, expected, "end {usable}, last {last}, least {least}");
        }
    }
}
