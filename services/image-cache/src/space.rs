//! Preallocates disk space.
//!
//! Other preparations cannot use reserved space. It is freed when the file is removed or truncated.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate, fstatvfs};

use crate::error::PrepareError;

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// Preallocates `bytes` without changing the file's length. Skipped where the file system does not
/// support it.
pub(crate) fn reserve(file: &File, path: &Path, bytes: u64) -> Result<(), PrepareError> {
    let failed = |source| PrepareError::storage("reserve space for", path, source);
    let metadata = file.metadata().map_err(failed)?;
    let needed_bytes = bytes.saturating_sub(metadata.blocks() * BLOCK_BYTES);
    if needed_bytes == 0 {
        return Ok(());
    }
    let free_bytes = fstatvfs(file).map(|it| it.f_bavail * it.f_frsize).map_err(io::Error::from);
    let free_bytes = free_bytes.map_err(failed)?;
    let too_little =
        PrepareError::TooLittleSpace { path: path.to_owned(), needed_bytes, free_bytes };
    // Check first: a failing `fallocate` would consume all free space.
    if needed_bytes > free_bytes {
        return Err(too_little);
    }
    match fallocate(file, FallocateFlags::KEEP_SIZE, 0, bytes).map_err(io::Error::from) {
        Ok(()) => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::Unsupported => Ok(()),
        Err(error) => {
            file.set_len(metadata.len()).map_err(failed)?;
            Err(match error.kind() {
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => too_little,
                _ => failed(error),
            })
        }
    }
}
