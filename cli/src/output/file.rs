//! Atomic file output: writes `NAME.tmp`, and renames it when it is complete.

use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use crate::failure::Failure;

/// A temporary file that is deleted on drop unless it was finished.
#[derive(Debug)]
pub(crate) struct AtomicFile {
    file: PathBuf,
    path: PathBuf,
}

impl AtomicFile {
    /// Chooses a temporary path in the directory of `file`.
    pub(crate) fn beside(file: &Path) -> Result<Self, Failure> {
        let name = file.file_name().filter(|_| !file.is_dir()).ok_or_else(|| {
            Failure::refused(format!("{} is not the name of a file", file.display()))
        })?;
        if is_special(file) {
            return Err(Failure::refused(format!("{} is not a regular file", file.display()))
                .hint("write to a file, and copy that"));
        }
        let mut unfinished = OsString::from(name);
        unfinished.push(".tmp");
        Ok(Self { file: file.to_owned(), path: file.with_file_name(unfinished) })
    }

    /// The temporary path.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Creates the file with mode 0600, because cluster data contains secrets.
    pub(crate) fn create(&self) -> Result<File, Failure> {
        use std::os::unix::fs::OpenOptionsExt;
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(0o600);
        options.open(&self.path).map_err(|error| {
            Failure::refused(format!("cannot write {}: {error}", self.path.display()))
        })
    }

    /// Renames the file to its final name. The caller must have synced its content.
    pub(crate) fn finish(self) -> Result<(), Failure> {
        let directory = self.file.parent().filter(|parent| !parent.as_os_str().is_empty());
        std::fs::rename(&self.path, &self.file)
            .and_then(|()| File::open(directory.unwrap_or_else(|| Path::new(".")))?.sync_all())
            .map_err(|error| self.broken(&error))
    }

    /// Converts a write error.
    pub(crate) fn broken(&self, error: &io::Error) -> Failure {
        Failure::failed(format!("cannot write {}: {error}", self.path.display()))
    }
}

/// Whether this is a device, a pipe or a link such as `/dev/stdout`, which a rename would replace.
fn is_special(file: &Path) -> bool {
    file.metadata().is_ok_and(|it| !it.is_file())
        || file.read_link().is_ok_and(|it| it.starts_with("/proc"))
}

impl Drop for AtomicFile {
    fn drop(&mut self) {
        // After `finish`, the path no longer exists.
        std::fs::remove_file(&self.path).ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn devices_and_standard_output_are_refused() {
        for target in ["/dev/null", "/proc/self/fd/1"] {
            let directory = tempfile::tempdir().unwrap();
            let link = directory.path().join("output");
            assert!(AtomicFile::beside(&link).is_ok());
            std::os::unix::fs::symlink(target, &link).unwrap();
            assert!(AtomicFile::beside(&link).is_err(), "{target}");
        }
    }
}
