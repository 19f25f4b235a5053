//! Reads the files of a disk's ext4, XFS and FAT partitions, without mounting them.

use std::cell::{OnceCell, RefCell};
use std::io;

use bessemer_image::partition::Extent;
use ext4_view::Ext4;
use lamxfs::{BlockRead, Xfs};

use super::KexecError;
use super::entry::TEXT_BYTES_MAX;
use crate::disk::{DiskError, OpenDisk};
use crate::filesystem::fat::Fat;
use crate::filesystem::{self, ext4};
use crate::partition;

/// The limit of the symbolic links in one path.
const LINKS_MAX: usize = 16;

/// A file system. Paths are absolute within it.
pub(super) struct Volume {
    pub(super) extent: Extent,
    /// Empty for FAT.
    pub(super) uuid: String,
    reader: Reader,
}

enum Reader {
    Ext4(Ext4),
    Xfs(Box<RefCell<Xfs<Blocks>>>),
    /// The partition, and the paths of its files.
    Fat(OpenDisk, OnceCell<Vec<String>>),
}

struct Blocks(OpenDisk);

impl BlockRead for Blocks {
    type Error = DiskError;

    fn read_at(&mut self, offset_bytes: u64, bytes: &mut [u8]) -> Result<(), DiskError> {
        self.0.read_at(bytes, offset_bytes)
    }
}

/// The file systems that can be read, and the error of one that cannot.
pub(super) fn all(disk: &OpenDisk) -> Result<(Vec<Volume>, Option<KexecError>), DiskError> {
    let mut volumes = Vec::new();
    let mut unreadable = None;
    for extent in partition::read(disk)?.map(|table| table.partitions()).unwrap_or_default() {
        match Volume::open(disk, extent) {
            Ok(volume) => volumes.extend(volume),
            Err(source) => {
                let path = format!("the partition at byte {}", extent.offset_bytes);
                unreadable = Some(KexecError::Unreadable { path, source });
            }
        }
    }
    Ok((volumes, unreadable))
}

/// The only one of `volumes` that has `path`. Among several, the one whose UUID is in `hint`.
pub(super) fn holder<'a>(
    volumes: &'a [Volume],
    path: &str,
    hint: &str,
) -> Result<&'a Volume, KexecError> {
    let found = volumes.iter().filter(|it| it.has(path)).collect();
    only(found, path, |it| it.is_named_in(hint))
}

/// The only one of `found`, or else the only preferred one.
pub(super) fn only<T>(
    mut found: Vec<T>,
    name: &str,
    is_preferred: impl Fn(&T) -> bool,
) -> Result<T, KexecError> {
    if found.is_empty() {
        return Err(KexecError::NotFound(name.to_owned()));
    }
    if found.len() > 1 {
        found.retain(is_preferred);
    }
    found.pop().filter(|_| found.is_empty()).ok_or_else(|| KexecError::Ambiguous(name.to_owned()))
}

impl Volume {
    fn open(disk: &OpenDisk, extent: Extent) -> io::Result<Option<Self>> {
        let part = disk.part(extent.range()).map_err(io::Error::other)?;
        let found = filesystem::probe(&part).map_err(io::Error::other)?;
        let reader = match found.map(|it| it.name) {
            Some("ext4") => Reader::Ext4(ext4::open(part).map_err(io::Error::other)?),
            Some("xfs") => {
                let xfs = Xfs::open(Blocks(part), extent.size_bytes).map_err(io::Error::other)?;
                Reader::Xfs(Box::new(RefCell::new(xfs)))
            }
            None if is_fat(&part) => Reader::Fat(part, OnceCell::new()),
            Some(_) | None => return Ok(None),
        };
        let uuid = found.map(|it| it.uuid.to_string()).unwrap_or_default();
        Ok(Some(Self { extent, uuid, reader }))
    }

    pub(super) const fn is_fat(&self) -> bool {
        matches!(self.reader, Reader::Fat(..))
    }

    pub(super) fn is_named_in(&self, text: &str) -> bool {
        !self.uuid.is_empty() && text.contains(&self.uuid)
    }

    /// Whether it has a regular file at `path`.
    pub(super) fn has(&self, path: &str) -> bool {
        match &self.reader {
            Reader::Ext4(ext4) => {
                ext4.metadata(path).is_ok_and(|it| it.file_type().is_regular_file())
            }
            Reader::Xfs(xfs) => xfs_file(&mut xfs.borrow_mut(), path).is_ok(),
            Reader::Fat(..) => self.fat_path(path).is_some(),
        }
    }

    /// The names in a directory. Empty if there is none.
    pub(super) fn list(&self, directory: &str) -> Vec<String> {
        let mut names: Vec<String> = match &self.reader {
            Reader::Ext4(ext4) => {
                let entries = ext4.read_dir(directory).into_iter().flatten().map_while(Result::ok);
                entries.filter_map(|it| Some(it.file_name().as_str().ok()?.to_owned())).collect()
            }
            Reader::Xfs(xfs) => {
                let xfs = &mut xfs.borrow_mut();
                let path = resolved(xfs, directory).unwrap_or_else(|_| directory.to_owned());
                let entries = xfs.read_dir(lamxfs::Path::new(path.as_bytes())).unwrap_or_default();
                entries.into_iter().filter_map(|it| String::from_utf8(it.name).ok()).collect()
            }
            Reader::Fat(..) => {
                let directory = directory.trim_start_matches('/');
                let paths = self.fat_files().iter().filter_map(|path| path.rsplit_once('/'));
                paths
                    .filter(|it| it.0.eq_ignore_ascii_case(directory))
                    .map(|it| it.1.into())
                    .collect()
            }
        };
        names.retain(|name| !name.starts_with('.'));
        names
    }

    /// Reads a file, and fails if it is larger than the limit.
    pub(super) fn read(&self, path: &str, limit_bytes: u64) -> Result<Vec<u8>, KexecError> {
        self.try_read(path, limit_bytes)
            .map_err(|source| KexecError::Unreadable { path: path.to_owned(), source })
    }

    /// A configuration file. `None` if there is none.
    pub(super) fn text(&self, path: &str) -> Result<Option<String>, KexecError> {
        let bytes = self.has(path).then(|| self.read(path, TEXT_BYTES_MAX)).transpose()?;
        Ok(bytes.map(|it| String::from_utf8_lossy(&it).into_owned()))
    }

    fn try_read(&self, path: &str, limit_bytes: u64) -> io::Result<Vec<u8>> {
        let within_limit = |size_bytes: u64| match usize::try_from(size_bytes) {
            Ok(size) if size_bytes <= limit_bytes => Ok(size),
            _ => Err(io::Error::other(format!("it is larger than {limit_bytes} bytes"))),
        };
        match &self.reader {
            Reader::Ext4(ext4) => {
                within_limit(ext4.metadata(path)?.len())?;
                Ok(ext4.read(path)?)
            }
            Reader::Xfs(xfs) => {
                let xfs = &mut xfs.borrow_mut();
                let (inode, size_bytes) = xfs_file(xfs, path)?;
                let mut bytes = vec![0; within_limit(size_bytes)?];
                let read = xfs.read_file_at(&inode, 0, &mut bytes).map_err(io::Error::other)?;
                if read == bytes.len() {
                    Ok(bytes)
                } else {
                    Err(io::ErrorKind::UnexpectedEof.into())
                }
            }
            Reader::Fat(part, _) => {
                let path = self.fat_path(path).ok_or(io::ErrorKind::NotFound)?;
                Fat::on(part).read_at_most(path, limit_bytes)
            }
        }
    }

    fn fat_files(&self) -> &[String] {
        let Reader::Fat(part, files) = &self.reader else { return &[] };
        files.get_or_init(|| Fat::on(part).files().unwrap_or_default())
    }

    /// FAT is case-insensitive.
    fn fat_path(&self, path: &str) -> Option<&String> {
        self.fat_files().iter().find(|it| it.eq_ignore_ascii_case(path.trim_start_matches('/')))
    }
}

/// The type's name is at one of two places of the boot sector, by the size of the table's entries.
fn is_fat(part: &OpenDisk) -> bool {
    let mut sector = [0; 512];
    part.could_read_at(&mut sector, 0)
        && [54, 82].iter().any(|at| sector[*at..].starts_with(b"FAT"))
}

/// The inode and the size of a regular file.
fn xfs_file(xfs: &mut Xfs<Blocks>, path: &str) -> io::Result<(lamxfs::Inode, u64)> {
    let path = resolved(xfs, path)?;
    let inode = xfs.resolve(lamxfs::Path::new(path.as_bytes())).map_err(io::Error::other)?;
    let metadata = xfs.metadata(&inode).map_err(io::Error::other)?;
    if metadata.is_file() {
        Ok((inode, metadata.size()))
    } else {
        Err(io::ErrorKind::NotFound.into())
    }
}

/// The path without symbolic links, which the XFS reader does not follow.
fn resolved(xfs: &mut Xfs<Blocks>, path: &str) -> io::Result<String> {
    let mut pending: Vec<String> = path.rsplit('/').map(str::to_owned).collect();
    let mut reached = Vec::new();
    let mut links = 0;
    while let Some(name) = pending.pop() {
        match name.as_str() {
            "" | "." => continue,
            ".." => {
                reached.pop();
                continue;
            }
            _ => reached.push(name),
        }
        let joined = reached.join("/");
        let current = lamxfs::Path::new(joined.as_bytes());
        let inode = xfs.resolve(current).map_err(io::Error::other)?;
        if !xfs.metadata(&inode).map_err(io::Error::other)?.is_symlink() {
            continue;
        }
        links += 1;
        if links > LINKS_MAX {
            return Err(rustix::io::Errno::LOOP.into());
        }
        let target = xfs.read_link(current).map_err(io::Error::other)?;
        reached.truncate(if target.starts_with(b"/") { 0 } else { reached.len() - 1 });
        pending.extend(String::from_utf8_lossy(&target).rsplit('/').map(str::to_owned));
    }
    Ok(format!("/{}", reached.join("/")))
}
