//! The fuzz targets of images, and their helpers. The seeds of each are in `seeds/NAME`.

mod disks;
mod documents;
mod partitions;
mod wrappers;

use std::io;

use bessemer_image::ReadAt;

fn seeds(name: &str) -> Vec<Vec<u8>> {
    bessemer_fuzz::files(format!("{}/tests/image/fuzz/seeds/{name}", env!("CARGO_MANIFEST_DIR")))
}

/// A sparse file, so that an input of a few hundred bytes can describe megabytes.
struct Sparse {
    file_bytes: u64,
    places: Vec<(u64, Vec<u8>)>,
}

impl Sparse {
    fn new(file_bytes: u64) -> Self {
        Self { file_bytes, places: Vec::new() }
    }

    /// Later writes take precedence where they overlap.
    fn put(&mut self, offset_bytes: u64, bytes: &[u8]) {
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
fn take<const BYTES: usize>(input: &mut &[u8]) -> [u8; BYTES] {
    let (first, rest) = input.split_at(input.len().min(BYTES));
    *input = rest;
    let mut taken = [0; BYTES];
    taken[..first.len()].copy_from_slice(first);
    taken
}
