//! Fuzzes checksum files: a returned digest occurs in the input, and line order does not matter.

#![no_main]

use bessemer_image::checksum_file;
use bessemer_image_fuzz::target;

const FILE_NAME: &str = "disk.img";

target!(|file| {
    let found = checksum_file::find(file, FILE_NAME);
    let Ok(text) = std::str::from_utf8(file) else { return };
    if let Ok(digest) = &found {
        assert!(text.to_ascii_lowercase().contains(&digest.to_string()));
    }
    let reversed = text.lines().rev().collect::<Vec<_>>().join("\n");
    assert_eq!(checksum_file::find(reversed.as_bytes(), FILE_NAME), found);
});
