//! Reads the files of an ext4 or XFS in user space, because mounting an untrusted file system is
//! unsafe.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;

use ext4_view::{Ext4, Ext4Read};
use lamxfs::{BlockRead, Xfs};

use crate::ReadAt;
use crate::boot::recognise;
use crate::partition::Extent;

/// The limit of the symbolic links in one path.
const LINKS_MAX: usize = 16;

/// A disk or an image that several readers share.
pub type SharedImage = Arc<dyn ReadAt + Send>;

/// A file system. Paths are absolute within it.
pub struct FileSystem(Reader);

enum Reader {
    Ext4(Ext4),
    Xfs(Box<RefCell<Xfs<Part>>>),
}

/// The bytes of one partition.
struct Part(SharedImage, Extent);

impl BlockRead for Part {
    type Error = io::Error;

    fn read_at(&mut self, offset_bytes: u64, bytes: &mut [u8]) -> io::Result<()> {
        let Self(image, extent) = self;
        if offset_bytes.saturating_add(bytes.len() as u64) > extent.size_bytes {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        image.read_exact_at(extent.offset_bytes + offset_bytes, bytes)
    }
}

impl Ext4Read for Part {
    fn read(
        &mut self,
        start_byte: u64,
        dst: &mut [u8],
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        Ok(self.read_at(start_byte, dst)?)
    }
}

/// Opens the ext2, ext3 or ext4 that a whole image is.
///
/// # Errors
/// The reader's, if it is none or is damaged.
pub fn open_ext4(image: SharedImage) -> Result<Ext4, ext4_view::Ext4Error> {
    let whole = Extent { offset_bytes: 0, size_bytes: image.source_bytes() };
    Ext4::load(Box::new(Part(image, whole)))
}

impl std::fmt::Debug for FileSystem {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("FileSystem").finish_non_exhaustive()
    }
}

impl FileSystem {
    /// The file system in `extent`. `None` if it is neither ext4 nor XFS.
    ///
    /// # Errors
    /// If it is damaged, or has a feature that the reader lacks.
    pub fn open(image: &SharedImage, extent: Extent) -> io::Result<Option<Self>> {
        let part = Part(Arc::clone(image), extent);
        Ok(Some(Self(match recognise(&**image, extent.offset_bytes)? {
            Some("ext4") => Reader::Ext4(Ext4::load(Box::new(part))?),
            Some("XFS") => {
                let xfs = Xfs::open(part, extent.size_bytes).map_err(io::Error::other)?;
                Reader::Xfs(Box::new(RefCell::new(xfs)))
            }
            _ => return Ok(None),
        })))
    }

    /// Whether it has a regular file at `path`.
    #[must_use]
    pub fn has(&self, path: &str) -> bool {
        match &self.0 {
            Reader::Ext4(ext4) => {
                ext4.metadata(path).is_ok_and(|it| it.file_type().is_regular_file())
            }
            Reader::Xfs(xfs) => xfs_file(&mut xfs.borrow_mut(), path).is_ok(),
        }
    }

    /// The names in a directory, without hidden ones. Empty if there is none.
    #[must_use]
    pub fn list(&self, directory: &str) -> Vec<String> {
        let mut names: Vec<String> = match &self.0 {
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
        };
        names.retain(|name| !name.starts_with('.'));
        names
    }

    /// Reads a file.
    ///
    /// # Errors
    /// If it cannot be read, or is larger than the limit.
    pub fn read(&self, path: &str, limit_bytes: u64) -> io::Result<Vec<u8>> {
        let within_limit = |size_bytes: u64| match usize::try_from(size_bytes) {
            Ok(size) if size_bytes <= limit_bytes => Ok(size),
            _ => Err(io::Error::other(format!("it is larger than {limit_bytes} bytes"))),
        };
        match &self.0 {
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
        }
    }
}

/// The inode and the size of a regular file.
fn xfs_file(xfs: &mut Xfs<Part>, path: &str) -> io::Result<(lamxfs::Inode, u64)> {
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
fn resolved(xfs: &mut Xfs<Part>, path: &str) -> io::Result<String> {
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
            return Err(io::Error::other("too many levels of symbolic links"));
        }
        let target = xfs.read_link(current).map_err(io::Error::other)?;
        reached.truncate(if target.starts_with(b"/") { 0 } else { reached.len() - 1 });
        pending.extend(String::from_utf8_lossy(&target).rsplit('/').map(str::to_owned));
    }
    Ok(format!("/{}", reached.join("/")))
}
