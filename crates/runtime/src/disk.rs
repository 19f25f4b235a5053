//! Free space.

use std::io;
use std::path::Path;

/// The space of a file system.
#[derive(Debug, Clone, Copy)]
pub struct Space {
    /// The bytes that an unprivileged process can still write.
    pub free_bytes: u64,
    /// Its total size.
    pub size_bytes: u64,
}

impl Space {
    /// That of the file system which holds `path`.
    ///
    /// # Errors
    /// If the path cannot be examined.
    pub fn of(path: &Path) -> io::Result<Self> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(Self {
            free_bytes: stat.f_bavail * stat.f_frsize,
            size_bytes: stat.f_blocks * stat.f_frsize,
        })
    }

    /// The bytes that bulk data may take. The rest is for the ledger, which stops on a full disk.
    #[must_use]
    pub fn spare_bytes(self) -> u64 {
        self.free_bytes.saturating_sub((self.size_bytes / 20).min(1 << 30))
    }
}
