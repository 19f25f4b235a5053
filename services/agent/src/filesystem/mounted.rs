//! A detached mount. It is reachable only through its descriptor, and no path can escape it. The
//! kernel unmounts it on drop or when the process exits, even after a crash.

use std::fs::{File, Permissions};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Mode, OFlags, ResolveFlags, mkdirat, openat2, syncfs, unlinkat};
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, fsconfig_create, fsconfig_set_string, fsmount,
    fsopen,
};

use super::FileSystemError;

/// Default modes for new files and directories.
const FILE_MODE: Mode = Mode::from_raw_mode(0o644);
const DIRECTORY_MODE: Mode = Mode::from_raw_mode(0o755);

/// Attempts to resolve a path. After a concurrent rename anywhere in the system, the kernel cannot
/// rule out that a `..` escaped, and fails the lookup.
const ATTEMPTS: usize = 128;

/// A mounted file system.
#[derive(Debug)]
pub(crate) struct MountedFs {
    root: OwnedFd,
}

impl MountedFs {
    /// Mounts `device` as file system type `kind`, with device nodes and execution disabled.
    pub(crate) fn mount(device: &Path, kind: &str) -> Result<Self, FileSystemError> {
        let mount = || -> Result<OwnedFd, Errno> {
            let context = fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;
            fsconfig_set_string(&context, "source", device)?;
            fsconfig_create(&context)?;
            let attributes = MountAttrFlags::MOUNT_ATTR_NODEV
                | MountAttrFlags::MOUNT_ATTR_NOSUID
                | MountAttrFlags::MOUNT_ATTR_NOEXEC;
            fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, attributes)
        };
        mount().map(|root| Self { root }).map_err(|error| FileSystemError {
            action: "mount the file system",
            device: device.display().to_string(),
            source: io::Error::other(format!("{kind}: {}", io::Error::from(error))),
        })
    }

    /// Whether there is a directory at `path`.
    pub(crate) fn has_directory(&self, path: &Path) -> bool {
        self.open_directory(path).is_ok()
    }

    /// Creates or truncates a file, creating missing parents. A new direct parent gets
    /// `directory_mode`.
    pub(crate) fn create(&self, path: &Path, directory_mode: Option<u32>) -> io::Result<File> {
        let (directory, is_new) = self.make_directory(parent(path))?;
        if let Some(mode) = directory_mode.filter(|_| is_new) {
            directory.set_permissions(Permissions::from_mode(mode))?;
        }
        // Without `NONBLOCK`, opening a FIFO would wait for a reader.
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::TRUNC | OFlags::NONBLOCK;
        self.open(path, flags, FILE_MODE)
    }

    /// Removes a file. Succeeds if it does not exist.
    pub(crate) fn remove(&self, path: &Path) -> io::Result<()> {
        let remove = || -> io::Result<()> {
            let directory = self.open_directory(parent(path))?;
            Ok(unlinkat(directory, path.file_name().unwrap_or_default(), AtFlags::empty())?)
        };
        match remove() {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    /// Everything written so far is on the disk once this returns.
    pub(crate) fn sync(&self) -> io::Result<()> {
        Ok(syncfs(self.open_directory(Path::new("."))?)?)
    }

    /// Opens a directory, creating it and its parents as needed. Also returns whether it is new.
    fn make_directory(&self, path: &Path) -> io::Result<(File, bool)> {
        let mut way = PathBuf::from(".");
        let mut reached = (self.open_directory(&way)?, false);
        for name in path {
            way.push(name);
            reached = match self.open_directory(&way) {
                Err(error) if error.kind() == ErrorKind::NotFound => {
                    mkdirat(&reached.0, name, DIRECTORY_MODE)?;
                    (self.open_directory(&way)?, true)
                }
                found => (found?, false),
            };
        }
        Ok(reached)
    }

    fn open_directory(&self, path: &Path) -> io::Result<File> {
        self.open(path, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty())
    }

    /// Opens `path` as in a chroot: absolute symlinks resolve against this mount.
    fn open(&self, path: &Path, flags: OFlags, mode: Mode) -> io::Result<File> {
        let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
        for _ in 0..ATTEMPTS {
            match openat2(&self.root, path, flags | OFlags::CLOEXEC, mode, resolve) {
                Err(Errno::AGAIN | Errno::INTR) => {}
                opened => return Ok(opened?.into()),
            }
        }
        Err(Errno::AGAIN.into())
    }
}

/// The directory that a file is in.
fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}
