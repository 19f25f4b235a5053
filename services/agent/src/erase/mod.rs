//! Erases disks' metadata or their whole content, and verifies the result.

mod ata;
mod content;
mod devices;
mod drive;
mod media;
mod metadata;
mod namespaces;

use bessemer_image::partition::Extent;

use crate::disk::OpenDisk;
use crate::task::TaskError;

pub(crate) use devices::erase_devices;
pub(crate) use drive::unlock_drives;
pub(crate) use metadata::{erase_devices_metadata, erase_metadata_of};

/// Verifies that `extent` reads as zeros.
fn check(disk: &OpenDisk, extent: Extent) -> Result<(), TaskError> {
    match disk.first_set_byte(extent.range())? {
        Some(offset_bytes) => Err(TaskError::NotErased { disk: disk.name(), offset_bytes }),
        None => Ok(()),
    }
}
