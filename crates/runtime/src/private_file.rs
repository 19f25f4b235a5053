//! Files that only their owner may read, and that are replaced as a whole or not at all.

use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use atomic_write_file::AtomicWriteFile;
use atomic_write_file::unix::OpenOptionsExt as _;

/// Opens the next content of `path`, for reading too. `commit` syncs it and puts it in place.
///
/// # Errors
/// If the directory is missing or cannot be written.
pub fn create(path: &Path) -> io::Result<AtomicWriteFile> {
    // Another user may have made the file or link that is replaced, and must not get the content.
    let mut options = AtomicWriteFile::options();
    options.read(true).mode(0o600).preserve_mode(false).preserve_owner(false).open(path)
}

/// Replaces `path` with these bytes, in a way that survives a power failure.
///
/// # Errors
/// If the file cannot be written. The old content then stays.
pub fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = create(path)?;
    file.write_all(bytes)?;
    file.commit()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, lchown, symlink};

    use super::*;

    #[test]
    fn file_is_private_also_in_place_of_a_link() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("token");
        symlink("elsewhere", &path).unwrap();
        let writer = directory.path().metadata().unwrap().uid();
        if writer == 0 {
            lchown(&path, Some(65534), None).unwrap();
        }
        replace(&path, b"old").unwrap();
        assert_eq!(path.metadata().unwrap().uid(), writer);
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
        create(&path).unwrap().write_all(b"not committed").unwrap();
        assert_eq!(std::fs::read(&path).unwrap(), b"old");
        assert_eq!(directory.path().read_dir().unwrap().count(), 1);
    }
}
