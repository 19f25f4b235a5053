//! Any bytes as a checksum file.

#![no_main]

use bessemer_image::checksum_file;
use bessemer_image_fuzz::target;

target!(|file| {
    let _ = checksum_file::find(file, "disk.img");
});
