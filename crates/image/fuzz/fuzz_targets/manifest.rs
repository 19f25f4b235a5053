//! Fuzzes pack manifests: an accepted manifest is self-consistent.

#![no_main]

use bessemer_image::pack::Manifest;
use bessemer_image_fuzz::target;

target!(|encoded| {
    let Ok(manifest) = Manifest::parse(encoded.to_vec(), None) else { return };
    let chunks: Vec<_> = manifest.chunks().collect();
    assert_eq!(chunks.len() as u64, manifest.chunk_count());
    let raw_bytes: u64 = chunks.iter().map(|chunk| chunk.raw_bytes as u64).sum();
    assert_eq!(raw_bytes, manifest.raw_bytes());
    let zero_chunks = chunks.iter().filter(|chunk| chunk.is_zero).count();
    assert_eq!(zero_chunks as u64, manifest.zero_chunk_count());
    for chunk in chunks {
        assert_eq!(manifest.chunk(chunk.index), Some(chunk));
        assert_eq!(manifest.chunk_at_pack_offset(chunk.frame_offset_bytes), Some(chunk));
    }
});
