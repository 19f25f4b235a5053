//! Helpers shared by the fuzz targets.

pub mod hang;

use std::collections::BTreeSet;
use std::io;

use bessemer_image::ReadAt;
use bessemer_image::disk::Disk;
use bessemer_image::format::DiskFormat;
use bessemer_image::pack::{RawBytes, RawSource as _};

/// Defines a fuzz target that aborts if the closure [hangs](hang).
#[macro_export]
macro_rules! target {
    (|$input:ident| $body:expr) => {
        libfuzzer_sys::fuzz_target!(|$input: &[u8]| {
            let _watch = $crate::hang::Watch::start();
            $body
        });
    };
}

/// The read size: two typical blocks. Smaller than a pack's chunk, to keep runs short.
const PIECE_BYTES: u64 = 128 << 10;

/// Opens an image and reads its start, middle and end. This must terminate with data or an error,
/// in bounded memory, and `copy` must agree with `read`.
pub fn read_disk(format: DiskFormat, image: impl ReadAt) {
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

/// A sparse file, so that an input of a few hundred bytes can describe megabytes.
pub struct Sparse {
    file_bytes: u64,
    places: Vec<(u64, Vec<u8>)>,
}

impl Sparse {
    pub fn new(file_bytes: u64) -> Self {
        Self { file_bytes, places: Vec::new() }
    }

    /// Later writes take precedence where they overlap.
    pub fn put(&mut self, offset_bytes: u64, bytes: &[u8]) {
        self.places.push((offset_bytes, bytes.to_vec()));
    }
}

impl ReadAt for Sparse {
    fn source_bytes(&self) -> u64 {
        self.file_bytes
    }

    fn read_exact_at(&self, offset_bytes: u64, into: &mut [u8]) -> io::Result<()> {
        let end = offset_bytes.checked_add(into.len() as u64).filter(|end| *end <= self.file_bytes);
        let end = end.ok_or(io::ErrorKind::UnexpectedEof)?;
        into.fill(0);
        for (start, bytes) in &self.places {
            let from = offset_bytes.max(*start);
            let to = end.min(start.saturating_add(bytes.len() as u64));
            if from < to {
                into[(from - offset_bytes) as usize..(to - offset_bytes) as usize]
                    .copy_from_slice(&bytes[(from - start) as usize..(to - start) as usize]);
            }
        }
        Ok(())
    }
}

/// Consumes the first `BYTES` of `input`, padded with zeros.
pub fn take<const BYTES: usize>(input: &mut &[u8]) -> [u8; BYTES] {
    let (first, rest) = input.split_at(input.len().min(BYTES));
    *input = rest;
    let mut taken = [0; BYTES];
    taken[..first.len()].copy_from_slice(first);
    taken
}
