//! The permissions and completeness of a member's data directory.

use std::fs::{self, DirBuilder, Metadata};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, lchown};
use std::path::Path;

/// The staging directory of a restore. It is inside the data directory, which may be a mount point
/// and so cannot be the target of a rename.
pub(crate) const RESTORING: &str = ".restoring";

/// Creates the directory if it is missing, with mode 0700 because it holds secrets.
pub(crate) fn create(dir: &Path) -> io::Result<()> {
    // Parent directories may be shared, so they get the default mode.
    if let Some(above) = dir.parent() {
        fs::create_dir_all(above)?;
    }
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

/// Recursively gives the contents of `dir` to the owner of `owner`, so that root can restore for an
/// unprivileged service. A user who may not `chown` is assumed to run the member.
pub(crate) fn give_to_owner(dir: &Path, owner: &Metadata) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            give_to_owner(&entry.path(), owner)?;
        }
        if entry.metadata()?.uid() != owner.uid() {
            match lchown(entry.path(), Some(owner.uid()), Some(owner.gid())) {
                Err(error) if error.kind() != io::ErrorKind::PermissionDenied => return Err(error),
                Ok(()) | Err(_) => {}
            }
        }
    }
    Ok(())
}

/// Rejects a directory with an unfinished restore.
pub(crate) fn check_whole(dir: &Path) -> io::Result<()> {
    if dir.join(RESTORING).exists() {
        return Err(io::Error::other(
            "a backup is being restored into it; if that was interrupted, move the directory's \
             contents away and restore again. An interrupted recovery has saved the API service's data \
             there, in the newest before-recovery-*.backup",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn create_restricts_only_new_directories() {
        let mode = |dir: &Path| fs::metadata(dir).unwrap().permissions().mode() & 0o777;
        let root = tempfile::tempdir().unwrap();
        let (above, dir) = (root.path().join("above"), root.path().join("above").join("data"));
        create(&dir).unwrap();
        assert_eq!(mode(&dir), 0o700);
        assert_ne!(mode(&above), 0o700);
        fs::set_permissions(&dir, fs::Permissions::from_mode(0o750)).unwrap();
        create(&dir).unwrap();
        assert_eq!(mode(&dir), 0o750);
    }
}
