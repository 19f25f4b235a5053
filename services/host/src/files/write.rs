//! Atomic replacement of files.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use crate::Error;

/// The readers of a new file. A replacement keeps the owner and permissions of the old file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Secret,
    /// A secret that [`super::HostDirs::update`] gives to the user of the services.
    Services,
    Public,
}

/// A file under a temporary name. It is removed unless it is committed.
pub(crate) struct Draft {
    pub(crate) path: PathBuf,
    pub(crate) file: File,
}

impl Draft {
    pub(crate) fn create(path: PathBuf, access: Access) -> io::Result<Self> {
        let mode = if access == Access::Public { 0o644 } else { 0o600 };
        // A file that a crash has left may have another mode.
        fs::remove_file(&path).ok();
        let file = File::options().write(true).create_new(true).mode(mode).open(&path)?;
        Ok(Self { path, file })
    }

    /// The next content of `target`.
    pub(crate) fn of(target: &Path, content: &str, access: Access) -> io::Result<Self> {
        // `init` and the host manager may write at the same time.
        let path = target.with_extension(format!("new{}", std::process::id()));
        let mut draft = Self::create(path, access)?;
        if let Ok(old) = target.metadata() {
            let copied = fchown(&draft.file, Some(old.uid()), Some(old.gid()))
                .and_then(|()| draft.file.set_permissions(old.permissions()));
            match copied {
                // Only root can give a file away. Any other user also runs the services.
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
                result => result?,
            }
        }
        draft.file.write_all(content.as_bytes())?;
        Ok(draft)
    }

    /// Gives the file its name, in a way that survives a power failure.
    pub(crate) fn commit(self, target: &Path) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.path, target)?;
        File::open(target.with_file_name("."))?.sync_all()
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        fs::remove_file(&self.path).ok();
    }
}

pub fn write(path: &Path, content: &str, access: Access) -> Result<(), Error> {
    Draft::of(path, content, access)
        .and_then(|it| it.commit(path))
        .map_err(Error::file("write", path))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, chown};

    use super::*;

    #[test]
    fn write_keeps_owner_and_mode() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("member-1-key.pem");
        let may_read = || {
            let file = path.metadata().unwrap();
            (file.uid(), file.gid(), file.mode() & 0o777)
        };
        write(&path, "old", Access::Secret).unwrap();
        assert_eq!(may_read().2, 0o600);
        // Only root can.
        chown(&path, Some(1), Some(1)).ok();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o640)).unwrap();
        let before = may_read();
        write(&path, "new", Access::Secret).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(may_read(), before);
    }
}
