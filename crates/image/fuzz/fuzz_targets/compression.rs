//! Fuzzes decompression, which must terminate with data or an error, in bounded memory.

#![no_main]

use std::io::Read as _;

use bessemer_image::SequentialReader;
use bessemer_image::format::{Content, probe};
use bessemer_image_fuzz::target;

/// Output limit, to keep runs short.
const MAX_BYTES: u64 = 8 << 20;

target!(|source| {
    let Content::Compressed(compression) = probe(source) else { return };
    let Ok(unpacked) = compression.decompress(SequentialReader::new(source)) else { return };
    let _ = std::io::copy(&mut unpacked.take(MAX_BYTES), &mut std::io::sink());
});
