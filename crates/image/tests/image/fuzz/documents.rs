//! The documents that describe an image.

use bessemer_fuzz::check;
use bessemer_image::checksum_file;
use bessemer_image::oci::{Document, Refused};
use bessemer_image::pack::Manifest;

use super::seeds;

/// A returned digest occurs in the input, and the order of the lines does not matter.
#[test]
fn fuzz_checksum_file() {
    const FILE_NAME: &str = "disk.img";
    check(&seeds("checksum_file"), |file| {
        let found = checksum_file::find(file, FILE_NAME);
        let Ok(text) = std::str::from_utf8(file) else { return };
        if let Ok(digest) = &found {
            assert!(text.to_ascii_lowercase().contains(&digest.to_string()));
        }
        // A byte-order mark is skipped only in the first line.
        if !text.contains('\u{feff}') {
            let reversed = text.lines().rev().collect::<Vec<_>>().join("\n");
            assert_eq!(checksum_file::find(reversed.as_bytes(), FILE_NAME), found);
        }
    });
}

/// The errors about OCI manifests and indices stay short for any input.
#[test]
fn fuzz_oci() {
    /// The longest message that a user should have to read.
    const MESSAGE_BYTES_MAX: usize = 16 << 10;
    let assert_short = |refused: Refused| assert!(refused.to_string().len() <= MESSAGE_BYTES_MAX);
    check(&seeds("oci"), |content| match Document::parse(content) {
        Ok(document) => {
            let _ = document.image_for(None).map_err(assert_short);
            let _ = document.image_for(Some("x86_64")).map_err(assert_short);
            let _ = document.only_layer().map_err(assert_short);
            let _ = document.check_container().map_err(assert_short);
        }
        Err(refused) => assert_short(refused),
    });
}

/// An accepted manifest is self-consistent.
#[test]
fn fuzz_pack_manifest() {
    check(&seeds("pack_manifest"), |encoded| {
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
}
