//! Archives and compression. Reading must end, with data or an error, in bounded memory.

use std::io::{self, Cursor, Read};

use bessemer_fuzz::check;
use bessemer_image::SequentialReader;
use bessemer_image::archive::{disk_in_tar, disk_in_zip};
use bessemer_image::format::{Content, probe};

use super::{Sparse, seeds};

#[test]
fn fuzz_archive() {
    /// The output is limited to keep a run short.
    const MAX_BYTES: u64 = 4 << 20;
    check(&seeds("archive"), |input| {
        let disk: Box<dyn Read> = if input.starts_with(b"PK") {
            let mut file = Sparse::new(input.len() as u64);
            file.put(0, input);
            Box::new(disk_in_zip(file))
        } else {
            Box::new(disk_in_tar(Cursor::new(with_checksums(input))))
        };
        let _ = io::copy(&mut disk.take(MAX_BYTES), &mut io::sink());
    });
}

/// Repairs the checksums of tar headers, or mutated ones would never be parsed.
fn with_checksums(input: &[u8]) -> Vec<u8> {
    let mut tar = input.to_vec();
    let (blocks, _) = tar.as_chunks_mut::<512>();
    for block in blocks.iter_mut().filter(|block| block[257..].starts_with(b"ustar")) {
        block[148..156].fill(b' ');
        let sum: u32 = block.iter().copied().map(u32::from).sum();
        block[148..155].copy_from_slice(format!("{sum:06o}\0").as_bytes());
    }
    tar
}

#[test]
fn fuzz_compression() {
    /// The output is limited to keep a run short.
    const MAX_BYTES: u64 = 8 << 20;
    check(&seeds("compression"), |source| {
        let Content::Compressed(compression) = probe(source) else { return };
        let Ok(unpacked) = compression.decompress(SequentialReader::new(source)) else { return };
        let _ = io::copy(&mut unpacked.take(MAX_BYTES), &mut io::sink());
    });
}
