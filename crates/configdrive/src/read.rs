//! Reads files from a config drive.

use std::collections::HashSet;
use std::sync::Arc;

use hadris_fat::sync::FatFs;
use hadris_fs::sync::{FileSystem, Volume};
use hadris_fs::{ErrorKind, FileType, MountOptions};
use hadris_iso::sync::IsoFs;
use hadris_storage::{BlockSize, MemDevice};

use crate::{BLOCK_SIZE_BYTES, Files, MAX_SIZE_BYTES};

/// Most directory entries that are read.
const ENTRIES_MAX: usize = 2048;

/// Most directories above an entry. It ends the walk of a volume whose directories form a loop
/// early, because the time to look up a path grows with the square of its depth.
const DEPTH_MAX: usize = 32;

/// Most bytes that are read for all files together. Files may share their blocks, so this can exceed the volume.
const READ_BYTES_MAX: u64 = 2 * MAX_SIZE_BYTES;

const ISO_SIGNATURE_AT: usize = 32 * 1024 + 1;

/// Why a file could not be read out of a config drive.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The bytes are not a valid ISO 9660 volume.
    #[error("not a readable ISO 9660 volume: {kind:?}")]
    Volume { kind: ErrorKind },
    /// The volume has no such file, or it cannot be read.
    #[error("cannot read {path} from config drive: {kind:?}")]
    File { path: String, kind: ErrorKind },
    /// The file claims to be larger than the volume that holds it.
    #[error("{path} claims {size_bytes} bytes in a config drive of {volume_bytes}")]
    Implausible {
        path: String,
        /// Size that its directory entry states, in bytes.
        size_bytes: u64,
        /// Size of the whole volume, in bytes.
        volume_bytes: u64,
    },
}

/// Reads one file, such as `openstack/latest/meta_data.json`, from the volume `iso`. Trailing
/// bytes, such as the rest of the partition, are ignored.
///
/// # Errors
/// [`ReadError`]. A damaged volume is safe to read: nothing larger than `iso` is allocated.
pub fn read_file(iso: &[u8], path: &str) -> Result<Vec<u8>, ReadError> {
    let block_size = BlockSize::new(BLOCK_SIZE_BYTES).expect("2048 is a power of two");
    let device = MemDevice::new(iso, block_size);
    let volume = Volume::new(
        IsoFs::mount(device, MountOptions::new())
            .map_err(|error| ReadError::Volume { kind: error.kind() })?,
    );

    let at_fault = |kind| ReadError::File { path: path.to_owned(), kind };
    let size_bytes = volume.metadata(path).map_err(|error| at_fault(error.kind()))?.len();
    let volume_bytes = iso.len() as u64;
    if size_bytes > volume_bytes {
        return Err(ReadError::Implausible { path: path.to_owned(), size_bytes, volume_bytes });
    }
    volume.read(path).map_err(|error| at_fault(error.kind()))
}

/// Reads every file of an ISO 9660 or FAT volume. Files with equal contents share their memory.
///
/// # Errors
/// [`ReadError`], also for a link or device, or for more entries, levels or bytes than a config drive can have.
pub fn read_files(iso: &[u8]) -> Result<Files, ReadError> {
    let device = |bytes| MemDevice::new(iso, BlockSize::new(bytes).expect("a power of two"));
    let is_iso = iso.get(ISO_SIGNATURE_AT..).is_some_and(|it| it.starts_with(b"CD001"));
    if !is_iso && let Ok(fat) = FatFs::mount(device(512), MountOptions::new().read_only()) {
        return walk(&Volume::new(fat));
    }
    let mounted = IsoFs::mount(device(BLOCK_SIZE_BYTES), MountOptions::new());
    walk(&Volume::new(mounted.map_err(|error| ReadError::Volume { kind: error.kind() })?))
}

fn walk(volume: &Volume<impl FileSystem>) -> Result<Files, ReadError> {
    let at = |path: &str, kind| ReadError::File { path: path.to_owned(), kind };

    let (mut files, mut contents) = (Files::new(), HashSet::<Arc<[u8]>>::new());
    let (mut directories, mut entries, mut read_bytes) = (vec![String::new()], 0, 0_u64);
    while let Some(directory) = directories.pop() {
        let listing = volume.read_dir(format!("/{directory}").as_str());
        for entry in listing.map_err(|error| at(&directory, error.kind()))? {
            let entry = entry.map_err(|error| at(&directory, error.kind()))?;
            let path = format!("{directory}{}", String::from_utf8_lossy(entry.name().as_bytes()));
            entries += 1;
            read_bytes = read_bytes.saturating_add(entry.metadata().len());
            let depth = path.matches('/').count();
            if entries > ENTRIES_MAX || depth > DEPTH_MAX || read_bytes > READ_BYTES_MAX {
                return Err(at(&path, ErrorKind::LimitExceeded));
            }
            match entry.file_type() {
                FileType::Dir => directories.push(format!("{path}/")),
                FileType::File => {
                    let content =
                        volume.read(path.as_str()).map_err(|error| at(&path, error.kind()))?;
                    let content =
                        contents.get(content.as_slice()).cloned().unwrap_or_else(|| content.into());
                    contents.insert(Arc::clone(&content));
                    files.insert(path, content);
                }
                _ => return Err(at(&path, ErrorKind::Unsupported)),
            }
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{META_DATA, build_volume};

    /// The zeros before the first descriptor of an ISO. Inputs leave them out.
    const SYSTEM_AREA_BYTES: usize = ISO_SIGNATURE_AT - 1;

    /// A FAT12 volume of eight sectors with one file.
    fn fat() -> Vec<u8> {
        let mut volume = vec![0; 8 * 512];
        let mut put = |at: usize, bytes: &[u8]| volume[at..][..bytes.len()].copy_from_slice(bytes);
        put(0, b"\xeb\x3c\x90mkfs.fat\0\x02\x01\x01\0\x01\x10\0\x08\0\xf8\x01\0");
        put(38, b"\x29\0\0\0\0config-2   FAT12   ");
        put(510, b"\x55\xaa\xf8\xff\xff\xff\x0f");
        put(1024, b"USERDATA   \x20");
        put(1024 + 26, b"\x02\0\x02");
        put(1536, b"#!");
        volume
    }

    #[test]
    fn loop_of_directories_ends_at_the_depth_limit() {
        let files = Files::from([("a/b".to_owned(), Arc::from(b"{}".as_slice()))]);
        let mut iso = build_volume(&files).unwrap();
        // In each tree, the record of `a` gets the extent and the size of the root directory.
        let sector = BLOCK_SIZE_BYTES as usize;
        for descriptor in (SYSTEM_AREA_BYTES..).step_by(sector) {
            if ![1, 2].contains(&iso[descriptor]) {
                break;
            }
            let extent = descriptor + 156 + 2;
            let root = u32::from_le_bytes(iso[extent..extent + 4].try_into().unwrap());
            let mut record = root as usize * sector;
            for _ in [".", ".."] {
                record += usize::from(iso[record]);
            }
            iso.copy_within(extent..extent + 16, record + 2);
        }
        let Err(ReadError::File { path, kind: ErrorKind::LimitExceeded }) = read_files(&iso) else {
            panic!("{:?}", read_files(&iso));
        };
        assert_eq!(path, "a/".repeat(DEPTH_MAX + 1) + "a");
    }

    #[test]
    fn fuzz_config_drive() {
        let files = Files::from([(META_DATA.to_owned(), Arc::from(b"{}".as_slice()))]);
        let iso = build_volume(&files).unwrap().split_off(SYSTEM_AREA_BYTES);
        bessemer_fuzz::check(&[iso, fat()], |input| {
            let is_iso = input.get(1..).is_some_and(|it| it.starts_with(b"CD001"));
            let mut volume = vec![0; if is_iso { SYSTEM_AREA_BYTES } else { 0 }];
            volume.extend_from_slice(input);
            if let Ok(content) = read_file(&volume, META_DATA) {
                assert!(content.len() <= volume.len());
            }
            if let Ok(files) = read_files(&volume) {
                let total_bytes: usize = files.values().map(|content| content.len()).sum();
                assert!(files.len() <= ENTRIES_MAX && total_bytes as u64 <= READ_BYTES_MAX);
            }
        });
    }
}
