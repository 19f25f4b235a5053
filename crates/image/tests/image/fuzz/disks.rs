//! The disk formats. The targets repair checksums, as an attacker would.

use std::collections::BTreeSet;

use bessemer_fuzz::check;
use bessemer_image::ReadAt;
use bessemer_image::disk::Disk;
use bessemer_image::format::DiskFormat;
use bessemer_image::pack::{RawBytes, RawSource as _};
use crc::{CRC_32_ISCSI, Crc};

use super::{Sparse, seeds, take};

/// The read size is two typical blocks. It is smaller than a pack's chunk, to keep runs short.
const PIECE_BYTES: u64 = 128 << 10;

/// Opens an image and reads its start, middle and end. This must terminate with data or an error,
/// in bounded memory, and `copy` must agree with `read`.
fn read_disk(format: DiskFormat, image: impl ReadAt) {
    let Ok(disk) = Disk::open(format, image, u64::MAX) else { return };
    let Some(last) = disk.virtual_bytes().div_ceil(PIECE_BYTES).checked_sub(1) else { return };
    for number in BTreeSet::from([0, last.min(1), last / 2, last]) {
        let offset = number * PIECE_BYTES;
        let length = (disk.virtual_bytes() - offset).min(PIECE_BYTES) as usize;
        // Different fill values reveal bytes that were not written.
        let (mut piece, mut copy) = (vec![1; length], vec![2; length]);
        let read = disk.read(offset, &mut piece);
        if let Some(copied) = disk.copy(offset, &mut copy) {
            assert_eq!(read.ok(), Some(copied));
            assert!(copied == RawBytes::Zero || piece == copy);
        }
    }
}

#[test]
fn fuzz_qcow2() {
    check(&seeds("qcow2"), |image| read_disk(DiskFormat::Qcow2, image));
}

#[test]
fn fuzz_vdi() {
    check(&seeds("vdi"), |image| read_disk(DiskFormat::Vdi, image));
}

#[test]
fn fuzz_vmdk() {
    check(&seeds("vmdk"), |image| read_disk(DiskFormat::Vmdk, image));
}

#[test]
fn fuzz_vhd() {
    const FOOTER_BYTES: usize = 512;
    const HEADER_BYTES: usize = 1024;
    check(&seeds("vhd"), |image| {
        let mut image = image.to_vec();
        if let Some(footer) =
            image.first_chunk_mut::<FOOTER_BYTES>().filter(|it| it.starts_with(b"conectix"))
        {
            seal_vhd(footer, 64);
            if let Some(header) = image.get_mut(FOOTER_BYTES..FOOTER_BYTES + HEADER_BYTES) {
                seal_vhd(header, 36);
            }
        } else if let Some(footer) = image.last_chunk_mut::<FOOTER_BYTES>() {
            seal_vhd(footer, 64);
        }
        read_disk(DiskFormat::Vhd, image.as_slice());
    });
}

/// Repairs the checksum at `sum_at`.
fn seal_vhd(structure: &mut [u8], sum_at: usize) {
    structure[sum_at..sum_at + 4].fill(0);
    let sum: u32 = structure.iter().map(|byte| u32::from(*byte)).sum();
    structure[sum_at..sum_at + 4].copy_from_slice(&(!sum).to_be_bytes());
}

/// Even a one-byte image takes 8 MiB, so an input holds only the parsed structures, which are
/// placed at QEMU's offsets.
#[test]
fn fuzz_vhdx() {
    const FILE_BYTES: u64 = 16 << 20;
    const HEADERS_AT: [u64; 2] = [64 << 10, 128 << 10];
    const HEADER_BYTES: usize = 4 << 10;
    const REGION_TABLE_AT: u64 = 192 << 10;
    const REGION_TABLE_BYTES: usize = 64 << 10;
    const METADATA_TABLE_AT: u64 = 3 << 20;
    const METADATA_AT: u64 = METADATA_TABLE_AT + (64 << 10);
    const BLOCK_TABLE_AT: u64 = 2 << 20;
    check(&seeds("vhdx"), |mut input| {
        let mut image = Sparse::new(FILE_BYTES);
        image.put(0, b"vhdxfile");
        for header_at in HEADERS_AT {
            image.put(header_at, &sealed_vhdx(&take::<80>(&mut input), HEADER_BYTES));
        }
        image.put(REGION_TABLE_AT, &sealed_vhdx(&take::<144>(&mut input), REGION_TABLE_BYTES));
        image.put(METADATA_TABLE_AT, &take::<256>(&mut input));
        image.put(METADATA_AT, &take::<64>(&mut input));
        image.put(BLOCK_TABLE_AT, input);
        read_disk(DiskFormat::Vhdx, image);
    });
}

/// A structure of `length` bytes that begins with `start`, with its checksum.
fn sealed_vhdx(start: &[u8], length: usize) -> Vec<u8> {
    let mut structure = start.to_vec();
    structure.resize(length, 0);
    structure[4..8].fill(0);
    let sum = Crc::<u32>::new(&CRC_32_ISCSI).checksum(&structure);
    structure[4..8].copy_from_slice(&sum.to_le_bytes());
    structure
}
