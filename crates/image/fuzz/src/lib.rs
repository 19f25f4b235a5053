//! What the targets share.

use std::io;

use bessemer_image::ReadAt;
use bessemer_image::disk::Disk;
use bessemer_image::format::DiskFormat;
use bessemer_image::pack::{RawBytes, RawSource as _};

/// Largest guest to read, so that a run is short.
const MAX_VIRTUAL_BYTES: u64 = 64 << 20;
/// Pieces to read of it.
const PIECES: usize = 4;

/// Any bytes as a disk image: opening and reading end, with bytes or an error, within bounded
/// memory. What is copied for the digest is what is read for the pack.
pub fn read_disk(format: DiskFormat, image: impl ReadAt) {
    let Ok(disk) = Disk::open(format, image, MAX_VIRTUAL_BYTES) else { return };
    let (mut piece, mut copy) = (vec![0; 1 << 20], vec![0; 1 << 20]);
    for offset in (0..disk.virtual_bytes()).step_by(piece.len()).take(PIECES) {
        let length = (disk.virtual_bytes() - offset).min(piece.len() as u64) as usize;
        let read = disk.read(offset, &mut piece[..length]);
        if let Some(copied) = disk.copy(offset, &mut copy[..length]) {
            assert_eq!(read.ok(), Some(copied));
            assert!(copied == RawBytes::Zero || piece[..length] == copy[..length]);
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
