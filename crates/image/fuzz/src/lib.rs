//! What the targets share.

pub mod hang;

use std::collections::BTreeSet;
use std::io;

use bessemer_image::ReadAt;
use bessemer_image::disk::Disk;
use bessemer_image::format::DiskFormat;
use bessemer_image::pack::{RawBytes, RawSource as _};

/// Makes a program that gives any bytes to a closure, and ends if that [hangs](hang).
#[macro_export]
macro_rules! target {
    (|$input:ident| $body:expr) => {
        libfuzzer_sys::fuzz_target!(|$input: &[u8]| {
            let _watch = $crate::hang::Watch::start();
            $body
        });
    };
}

/// What is read at once: two blocks of the usual size. Less than a pack's chunk, so that a run is short.
const PIECE_BYTES: u64 = 128 << 10;

/// Any bytes as a disk image of any size, read at its start, in its middle and at its end: opening and reading end, with
/// bytes or an error, within bounded memory. What is copied for the digest is what is read for the pack.
pub fn read_disk(format: DiskFormat, image: impl ReadAt) {
    let Ok(disk) = Disk::open(format, image, u64::MAX) else { return };
    let Some(last) = disk.virtual_bytes().div_ceil(PIECE_BYTES).checked_sub(1) else { return };
    for number in BTreeSet::from([0, last.min(1), last / 2, last]) {
        let offset = number * PIECE_BYTES;
        let length = (disk.virtual_bytes() - offset).min(PIECE_BYTES) as usize;
        // They differ where a byte is left as it was.
        let (mut piece, mut copy) = (vec![1; length], vec![2; length]);
        let read = disk.read(offset, &mut piece);
        if let Some(copied) = disk.copy(offset, &mut copy) {
            assert_eq!(read.ok(), Some(copied));
            assert!(copied == RawBytes::Zero || piece == copy);
        }
    }
}

/// A file that is zero but for some places. An input is what they hold: a few hundred bytes, where
/// the file has megabytes.
pub struct Sparse {
    file_bytes: u64,
    places: Vec<(u64, Vec<u8>)>,
}

impl Sparse {
    /// A file without anything.
    pub fn new(file_bytes: u64) -> Self {
        Self { file_bytes, places: Vec::new() }
    }

    /// Puts bytes at an offset, over what was put there before.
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

/// The first bytes of an input, zeros where it is too short; the rest stays.
pub fn take<const BYTES: usize>(input: &mut &[u8]) -> [u8; BYTES] {
    let (first, rest) = input.split_at(input.len().min(BYTES));
    *input = rest;
    let mut taken = [0; BYTES];
    taken[..first.len()].copy_from_slice(first);
    taken
}
