//! The vdi reader.

#![no_main]

use bessemer_image::format::DiskFormat;
use bessemer_image_fuzz::{read_disk, target};

target!(|image| read_disk(DiskFormat::Vdi, image));
