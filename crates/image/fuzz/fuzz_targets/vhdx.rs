//! Fuzzes the VHDX reader. Even a one-byte image takes 8 MiB, so an input holds only the parsed
//! structures, which are placed at QEMU's offsets. Checksums are fixed up, as an attacker would.

#![no_main]

use bessemer_image::format::DiskFormat;
use bessemer_image_fuzz::{Sparse, read_disk, take, target};
use crc::{CRC_32_ISCSI, Crc};

const FILE_BYTES: u64 = 16 << 20;
const HEADERS_AT: [u64; 2] = [64 << 10, 128 << 10];
const HEADER_BYTES: usize = 4 << 10;
const REGION_TABLE_AT: u64 = 192 << 10;
const REGION_TABLE_BYTES: usize = 64 << 10;
const METADATA_TABLE_AT: u64 = 3 << 20;
const METADATA_AT: u64 = METADATA_TABLE_AT + (64 << 10);
const BLOCK_TABLE_AT: u64 = 2 << 20;

target!(|input| {
    let mut input = input;
    let mut image = Sparse::new(FILE_BYTES);
    image.put(0, b"vhdxfile");
    for header_at in HEADERS_AT {
        image.put(header_at, &sealed(&take::<80>(&mut input), HEADER_BYTES));
    }
    image.put(REGION_TABLE_AT, &sealed(&take::<144>(&mut input), REGION_TABLE_BYTES));
    image.put(METADATA_TABLE_AT, &take::<256>(&mut input));
    image.put(METADATA_AT, &take::<64>(&mut input));
    image.put(BLOCK_TABLE_AT, input);
    read_disk(DiskFormat::Vhdx, image);
});

/// A structure of `length` bytes that begins with `start`, with its checksum.
fn sealed(start: &[u8], length: usize) -> Vec<u8> {
    let mut structure = start.to_vec();
    structure.resize(length, 0);
    structure[4..8].fill(0);
    let sum = Crc::<u32>::new(&CRC_32_ISCSI).checksum(&structure);
    structure[4..8].copy_from_slice(&sum.to_le_bytes());
    structure
}
