//! The boot catalog of an ISO 9660 image (El Torito 1.0, section 2).

use std::io;

use super::read;
use crate::ReadAt;

const SECTOR_BYTES: usize = 2048;
const BOOT_RECORD_OFFSET: u64 = 17 * SECTOR_BYTES as u64;
const BOOT_RECORD: &[u8] = b"\0CD001\x01EL TORITO SPECIFICATION";
const CATALOG_POINTER: usize = 0x47;
const ENTRY_BYTES: usize = 32;
const PLATFORM_EFI: u8 = 0xef;

/// Whether the catalog has an image for UEFI.
pub(super) fn has_efi_entry(image: &(impl ReadAt + ?Sized)) -> io::Result<bool> {
    let record = read(image, BOOT_RECORD_OFFSET, SECTOR_BYTES)?;
    let pointer = record.get(CATALOG_POINTER..).and_then(|rest| rest.first_chunk());
    let Some(pointer) = pointer.filter(|_| record.starts_with(BOOT_RECORD)) else {
        return Ok(false);
    };
    let catalog =
        read(image, u64::from(u32::from_le_bytes(*pointer)) * SECTOR_BYTES as u64, SECTOR_BYTES)?;
    // The validation entry and the section headers name a platform.
    Ok(catalog
        .as_chunks::<ENTRY_BYTES>()
        .0
        .iter()
        .any(|entry| matches!(entry, [0x01 | 0x90 | 0x91, PLATFORM_EFI, ..])))
}
