//! Detects, creates and modifies file systems.

pub(crate) mod ext4;
pub(crate) mod fat;
pub(crate) mod mounted;
pub(crate) mod shared;
pub(crate) mod swap;

use std::io;

use uuid::Uuid;

use crate::disk::{DiskError, OpenDisk};

/// A file system that could not be made or filled.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action} on {device}")]
pub(crate) struct FileSystemError {
    pub(crate) action: &'static str,
    pub(crate) device: String,
    #[source]
    pub(crate) source: io::Error,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Found {
    /// The type name used by `mount`.
    pub(crate) name: &'static str,
    pub(crate) uuid: Uuid,
}

/// A file system's signature, and the byte offsets of the signature and the UUID.
struct Mark {
    name: &'static str,
    mark: &'static [u8],
    mark_at: u64,
    uuid_at: u64,
}

/// Common Linux root file systems. ext2 and ext3 are reported as ext4.
const MARKS: [Mark; 3] = [
    Mark { name: "ext4", mark: &[0x53, 0xef], mark_at: 1024 + 56, uuid_at: 1024 + 104 },
    Mark { name: "xfs", mark: b"XFSB", mark_at: 0, uuid_at: 32 },
    Mark { name: "btrfs", mark: b"_BHRfS_M", mark_at: 65_536 + 64, uuid_at: 65_536 + 32 },
];

/// Detects a known file system at the start of `disk`.
pub(crate) fn probe(disk: &OpenDisk) -> Result<Option<Found>, DiskError> {
    for Mark { name, mark, mark_at, uuid_at } in MARKS {
        if disk.size_bytes() < mark_at + mark.len() as u64 || disk.size_bytes() < uuid_at + 16 {
            continue;
        }
        let mut found = vec![0; mark.len()];
        disk.read_at(&mut found, mark_at)?;
        if found == mark {
            let mut uuid = [0; 16];
            disk.read_at(&mut uuid, uuid_at)?;
            return Ok(Some(Found { name, uuid: Uuid::from_bytes(uuid) }));
        }
    }
    Ok(None)
}

/// The name of the file system that begins with these bytes.
pub(crate) fn name_in(start: &[u8]) -> Option<&'static str> {
    let is_there =
        |it: &Mark| start.get(it.mark_at as usize..).is_some_and(|rest| rest.starts_with(it.mark));
    MARKS.into_iter().find(is_there).map(|it| it.name)
}
