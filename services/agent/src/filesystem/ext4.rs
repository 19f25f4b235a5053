//! Creates ext4 with `mke2fs` and reads it in user space, because mounting an untrusted file system
//! is unsafe.

use std::process::Command;
use std::sync::Arc;

use bessemer_image::ReadAt;
use ext4_view::{Ext4, Ext4Read};

use super::FileSystemError;
use crate::disk::OpenDisk;
use crate::program::run_checked;

/// Formats `part` as ext4.
pub(crate) fn make(part: &OpenDisk, label: &str) -> Result<(), FileSystemError> {
    let fault = |source| FileSystemError { action: "make an ext4", device: part.name(), source };
    let mut command = Command::new("mke2fs");
    command
        .args(["-q", "-F", "-t", "ext4", "-L", label, "-E"])
        .arg(format!("offset={},lazy_itable_init=1", part.start_bytes()))
        .arg(part.path())
        .arg(format!("{}k", part.size_bytes() / 1024));
    run_checked(&mut command).map_err(fault)
}

/// Opens the ext2, ext3 or ext4 on `part` for reading.
pub(crate) fn open(part: OpenDisk) -> Result<Ext4, ext4_view::Ext4Error> {
    Ext4::load(Box::new(Reader(part)))
}

/// The ext4 (or ext2, ext3) that an image is, for reading.
pub(crate) fn open_image(image: Arc<impl ReadAt + 'static>) -> Result<Ext4, ext4_view::Ext4Error> {
    Ext4::load(Box::new(ImageReader(image)))
}

struct ImageReader<R>(Arc<R>);

impl<R: ReadAt> Ext4Read for ImageReader<R> {
    fn read(
        &mut self,
        start_byte: u64,
        dst: &mut [u8],
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        Ok(self.0.read_exact_at(start_byte, dst)?)
    }
}

struct Reader(OpenDisk);

impl Ext4Read for Reader {
    fn read(
        &mut self,
        start_byte: u64,
        dst: &mut [u8],
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        Ok(self.0.read_at(dst, start_byte)?)
    }
}
