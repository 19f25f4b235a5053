//! Reads the superblock of a member of a Linux software RAID array, without starting the array.

use bessemer_image::partition::Extent;

use crate::disk::{DiskError, OpenDisk};

const MAGIC: [u8; 4] = 0xa92b_4efc_u32.to_le_bytes();

/// Enough for the fields that are read, in every version.
const FIELDS_BYTES: usize = 256;

/// The part of a superblock that identifies its array.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Superblock {
    /// Hexadecimal; empty if it is zero.
    pub(crate) uuid: String,
    pub(crate) home_host: String,
    pub(crate) name: String,
    /// The number of members of the complete array.
    pub(crate) slots: u32,
}

/// The superblock of a disk or partition, in any version.
pub(crate) fn read(disk: &OpenDisk, area: Extent) -> Result<Option<Superblock>, DiskError> {
    let at_end = area.size_bytes.saturating_sub(8192) & !4095;
    let of_version_0 = (area.size_bytes & !0xffff).saturating_sub(0x1_0000);
    // Versions 1.1, 1.2, 1.0 and 0.90.
    for at in [0, 4096, at_end, of_version_0] {
        let mut bytes = [0; FIELDS_BYTES];
        if at + FIELDS_BYTES as u64 > area.size_bytes {
            continue;
        }
        disk.read_at(&mut bytes, area.offset_bytes + at)?;
        if !bytes.starts_with(&MAGIC) {
            continue;
        }
        if at <= 4096 {
            return Ok(Some(version_1(&bytes)));
        }
        if word(&bytes, 4) == 0 {
            return Ok(Some(version_0(&bytes)));
        }
        // The end of the last partition may be the end of the disk too.
        let own_sector = u64::from(word(&bytes, 144)) | u64::from(word(&bytes, 148)) << 32;
        if own_sector == at / 512 {
            return Ok(Some(version_1(&bytes)));
        }
    }
    Ok(None)
}

fn word(bytes: &[u8; FIELDS_BYTES], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

fn uuid(bytes: &[u8; FIELDS_BYTES], words_at: [usize; 4]) -> String {
    let words = words_at.map(|at| word(bytes, at).swap_bytes());
    if words == [0; 4] { String::new() } else { words.map(|it| format!("{it:08x}")).join(":") }
}

fn version_1(bytes: &[u8; FIELDS_BYTES]) -> Superblock {
    let name = bytes[32..64].split(|byte| *byte == 0).next().unwrap_or_default();
    let name = String::from_utf8_lossy(name).replace(char::is_control, "?");
    let (home_host, name) = name.split_once(':').unwrap_or(("", &name));
    Superblock {
        uuid: uuid(bytes, [16, 20, 24, 28]),
        home_host: home_host.to_owned(),
        name: name.to_owned(),
        slots: word(bytes, 92),
    }
}

/// This version has no name, so its preferred device number stands for one.
fn version_0(bytes: &[u8; FIELDS_BYTES]) -> Superblock {
    Superblock {
        uuid: uuid(bytes, [20, 52, 56, 60]),
        home_host: String::new(),
        name: word(bytes, 44).to_string(),
        slots: word(bytes, 40),
    }
}
