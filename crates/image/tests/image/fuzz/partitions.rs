//! Partition tables, and the boot analysis.

use bessemer_fuzz::check;
use bessemer_image::ReadAt as _;
use bessemer_image::boot::examine;
use bessemer_image::partition::{Geometry, Patch, Table};
use crc::{CRC_32_ISO_HDLC, Crc};

use super::{Sparse, seeds, take};

const CRC: Crc<u32> = Crc::<u32>::new(&CRC_32_ISO_HDLC);
const DISK_BYTES: u64 = 64 << 20;

/// The largest entry array that gets a checksum. The parser rejects larger ones.
const ENTRIES_BYTES_MAX: usize = 1 << 20;

/// With any bytes at the start of a disk, the analysis ends, and reads only within the disk.
#[test]
fn fuzz_boot() {
    check(&seeds("boot"), |input| {
        for size_bytes in [input.len() as u64, 4 << 20, 1 << 40] {
            let mut disk = Sparse::new(size_bytes);
            disk.put(0, input);
            examine(&disk).expect("only a read beyond the end can fail");
        }
    });
}

/// An input is a byte that selects the GPT's location, an MBR, the GPT header and its entries. The
/// target repairs the checksums, as an attacker would.
#[test]
fn fuzz_partition_table() {
    check(&seeds("partition_table"), |mut input| {
        let [place] = take::<1>(&mut input);
        let sector_bytes = if place & 1 == 0 { 512 } else { 4096 };
        let lba = if place & 2 == 0 { 1 } else { DISK_BYTES / sector_bytes - 1 };
        let mut disk = Sparse::new(DISK_BYTES);
        disk.put(0, &take::<512>(&mut input));
        let mut header = take::<92>(&mut input);
        seal(&mut header, input);
        disk.put(u64_at(&header, 72).saturating_mul(sector_bytes), input);
        disk.put(lba * sector_bytes, &header);
        if let Some(table) = read(&disk, sector_bytes) {
            enlarge(table, sector_bytes);
        }
    });
}

/// A parsed table can be moved to a larger disk, accepts a partition that overlaps no other, and
/// has two identical copies.
fn enlarge(table: Table, sector_bytes: u64) {
    let partitions = table.partitions();
    let larger = Geometry { size_bytes: 4 * DISK_BYTES, sector_bytes };
    let Table::Gpt(mut gpt) = table else {
        let place = table.place_at_end(larger, 64 << 20, 1 << 20);
        let is_free = |place: u64| partitions.iter().all(|other| other.end_bytes() <= place);
        assert!(place.is_none_or(|place| is_free(place.offset_bytes)));
        return;
    };
    gpt.stretch_to(larger);
    let place = Table::Gpt(gpt.clone()).place_at_end(larger, 64 << 20, 1 << 20);
    if let Some(place) = place {
        assert!(partitions.iter().all(|other| other.end_bytes() <= place.offset_bytes));
        let _ = gpt.add("new", place);
    }
    for copy in gpt.copies(larger) {
        let mut disk = Sparse::new(larger.size_bytes);
        for Patch { offset_bytes, bytes } in copy {
            disk.put(offset_bytes, &bytes);
        }
        match read(&disk, sector_bytes) {
            Some(Table::Gpt(found)) => assert!(found.partitions().eq(gpt.partitions())),
            other => panic!("{other:?} in place of {gpt:?}"),
        }
    }
}

fn read(disk: &Sparse, sector_bytes: u64) -> Option<Table> {
    let geometry = Geometry { size_bytes: disk.source_bytes(), sector_bytes };
    Table::read(geometry, |bytes, at| disk.read_exact_at(at, bytes)).expect("within the disk")
}

/// Repairs both checksums of a header. Entries missing from the input are zero.
fn seal(header: &mut [u8; 92], entries: &[u8]) {
    let u32_at = |at: usize| u32::from_le_bytes(header[at..at + 4].try_into().expect("4 bytes"));
    let length = u32_at(80).saturating_mul(u32_at(84)) as usize;
    if length <= ENTRIES_BYTES_MAX {
        let mut entries = entries.to_vec();
        entries.resize(length, 0);
        header[88..92].copy_from_slice(&CRC.checksum(&entries).to_le_bytes());
    }
    header[16..20].fill(0);
    let sum = CRC.checksum(header);
    header[16..20].copy_from_slice(&sum.to_le_bytes());
}

fn u64_at(header: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(header[at..at + 8].try_into().expect("8 bytes"))
}
