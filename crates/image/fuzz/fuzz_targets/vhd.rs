//! Fuzzes the VHD reader. Footer and header checksums are fixed up, as an attacker would.

#![no_main]

use bessemer_image::format::DiskFormat;
use bessemer_image_fuzz::{read_disk, target};

const FOOTER_BYTES: usize = 512;
const HEADER_BYTES: usize = 1024;

target!(|image| {
    let mut image = image.to_vec();
    if let Some(footer) =
        image.first_chunk_mut::<FOOTER_BYTES>().filter(|it| it.starts_with(b"conectix"))
    {
        seal(footer, 64);
        if let Some(header) = image.get_mut(FOOTER_BYTES..FOOTER_BYTES + HEADER_BYTES) {
            seal(header, 36);
        }
    } else if let Some(footer) = image.last_chunk_mut::<FOOTER_BYTES>() {
        seal(footer, 64);
    }
    read_disk(DiskFormat::Vhd, image.as_slice());
});

/// Fixes up the checksum at `sum_at`.
fn seal(structure: &mut [u8], sum_at: usize) {
    structure[sum_at..sum_at + 4].fill(0);
    let sum: u32 = structure.iter().map(|byte| u32::from(*byte)).sum();
    structure[sum_at..sum_at + 4].copy_from_slice(&(!sum).to_be_bytes());
}
