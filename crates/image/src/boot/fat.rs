//! Finds the EFI loaders in a FAT file system, and reads their architectures from their PE headers.

use std::io;

use super::read;
use crate::ReadAt;
use crate::partition::Extent;

const ENTRY_BYTES: usize = 32;
const ATTRIBUTE_VOLUME_LABEL: u8 = 0x08;
const ATTRIBUTE_DIRECTORY: u8 = 0x10;
const DELETED: u8 = 0xe5;

/// Clusters and files that are read in one file system. An EFI system partition needs a few dozen.
const READS_MAX: usize = 512;

/// The `Machine` field of a PE header, and Linux's name for it.
const MACHINES: [(u16, &str); 6] = [
    (0x8664, "x86_64"),
    (0xaa64, "aarch64"),
    (0x014c, "i386"),
    (0x01c2, "arm"),
    (0x5064, "riscv64"),
    (0x6264, "loongarch64"),
];

/// The loaders of one file system.
pub(super) struct Loaders {
    pub(super) architectures: Vec<&'static str>,
    /// Whether all directories were read and all loaders were understood.
    pub(super) is_complete: bool,
}

/// The geometry of a FAT, with offsets from the start of the image.
struct Volume {
    table_offset: u64,
    /// Bits in an entry of the table: 12, 16 or 32.
    entry_bits: u64,
    root_offset: u64,
    /// 0 for FAT32, whose root directory is a chain of clusters.
    root_bytes: usize,
    root_cluster: u64,
    data_offset: u64,
    cluster_bytes: usize,
    cluster_count: u64,
}

/// The `.efi` files of the partition; `None` when it holds no FAT.
pub(super) fn loaders(
    image: &(impl ReadAt + ?Sized),
    partition: Extent,
) -> io::Result<Option<Loaders>> {
    let boot_sector = read(image, partition.offset_bytes, 512)?;
    let Some(volume) = Volume::parse(&boot_sector, partition.offset_bytes) else { return Ok(None) };
    let mut found = Loaders { architectures: Vec::new(), is_complete: true };
    let mut reads = 0;
    let mut clusters = Vec::new();
    let mut entries = read(image, volume.root_offset, volume.root_bytes)?;
    if volume.root_bytes == 0 {
        clusters.push(volume.root_cluster);
    }
    loop {
        let used = entries.as_chunks::<ENTRY_BYTES>().0.iter().take_while(|entry| entry[0] != 0);
        // The entries of long names have the attribute of a volume label.
        let used = used.filter(|entry| entry[11] & ATTRIBUTE_VOLUME_LABEL == 0);
        for entry in used.filter(|entry| ![DELETED, b'.'].contains(&entry[0])) {
            let high = if volume.entry_bits == 32 { number(&entry[20..22]) } else { 0 };
            let cluster = high << 16 | number(&entry[26..28]);
            let is_directory = entry[11] & ATTRIBUTE_DIRECTORY != 0;
            if !is_directory && !entry[8..11].eq_ignore_ascii_case(b"EFI") {
                continue;
            }
            reads += 1;
            if reads > READS_MAX {
                return Ok(Some(Loaders { is_complete: false, ..found }));
            } else if is_directory {
                clusters.push(cluster);
            } else if let Some(architecture) = architecture(&volume.cluster(image, cluster)?) {
                found.architectures.push(architecture);
            } else {
                found.is_complete = false;
            }
        }
        let Some(cluster) = clusters.pop() else { return Ok(Some(found)) };
        entries = volume.cluster(image, cluster)?;
        let next = volume.next(image, cluster)?;
        reads += usize::from(next.is_some());
        found.is_complete &= reads <= READS_MAX;
        clusters.extend(next.filter(|_| reads <= READS_MAX));
    }
}

impl Volume {
    fn parse(sector: &[u8], offset_bytes: u64) -> Option<Self> {
        let sector: &[u8; 512] = sector.try_into().ok()?;
        let field = |at: usize, length: usize| number(&sector[at..at + length]);
        let either = |short: u64, long: u64| if short == 0 { long } else { short };
        let (sector_bytes, cluster_sectors) = (field(11, 2), field(13, 1));
        let (reserved, tables) = (field(14, 2), field(16, 1));
        let is_fat = sector.ends_with(&[0x55, 0xaa])
            && [512, 1024, 2048, 4096].contains(&sector_bytes)
            && cluster_sectors.is_power_of_two()
            && reserved > 0
            && (1..=2).contains(&tables);
        if !is_fat {
            return None;
        }
        let root_bytes = field(17, 2) * ENTRY_BYTES as u64;
        let root_sector = reserved + tables * either(field(22, 2), field(36, 4));
        let data_sector = root_sector + root_bytes.div_ceil(sector_bytes);
        let cluster_count =
            either(field(19, 2), field(32, 4)).checked_sub(data_sector)? / cluster_sectors;
        let at = |sector: u64| offset_bytes.checked_add(sector * sector_bytes);
        Some(Self {
            table_offset: at(reserved)?,
            entry_bits: match cluster_count {
                _ if root_bytes == 0 => 32,
                ..4085 => 12,
                _ => 16,
            },
            root_offset: at(root_sector)?,
            root_bytes: usize::try_from(root_bytes).ok()?,
            root_cluster: field(44, 4),
            data_offset: at(data_sector)?,
            cluster_bytes: usize::try_from(cluster_sectors * sector_bytes).ok()?,
            cluster_count,
        })
    }

    /// The content of a cluster; empty for one that does not exist.
    fn cluster(&self, image: &(impl ReadAt + ?Sized), cluster: u64) -> io::Result<Vec<u8>> {
        if !self.has(cluster) {
            return Ok(Vec::new());
        }
        let offset = self.data_offset.saturating_add((cluster - 2) * self.cluster_bytes as u64);
        read(image, offset, self.cluster_bytes)
    }

    /// The cluster that follows in its chain.
    fn next(&self, image: &(impl ReadAt + ?Sized), cluster: u64) -> io::Result<Option<u64>> {
        let bit = cluster * self.entry_bits;
        let bytes = read(image, self.table_offset.saturating_add(bit / 8), 4)?;
        let next = (number(&bytes) >> (bit % 8)) & ((1 << self.entry_bits.min(28)) - 1);
        Ok(self.has(next).then_some(next))
    }

    /// Clusters are numbered from 2.
    fn has(&self, cluster: u64) -> bool {
        (2..self.cluster_count + 2).contains(&cluster)
    }
}

/// The architecture of the PE file that begins with `start`.
fn architecture(start: &[u8]) -> Option<&'static str> {
    start.starts_with(b"MZ").then_some(())?;
    let header = start.get(usize::try_from(number(start.get(60..64)?)).ok()?..)?;
    let machine = number(header.strip_prefix(b"PE\0\0")?.get(..2)?);
    MACHINES.iter().find(|(code, _)| u64::from(*code) == machine).map(|(_, name)| *name)
}

/// A little-endian number of up to eight bytes.
fn number(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}
