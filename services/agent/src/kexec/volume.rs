//! Reads the files of a disk's ext4, XFS and FAT partitions, without mounting them.

use std::cell::OnceCell;
#[cfg(test)]
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bessemer_image::file_system::{FileSystem, SharedImage};
use bessemer_image::partition::Extent;

use super::KexecError;
use super::entry::TEXT_BYTES_MAX;
use crate::disk::{DiskError, OpenDisk};
use crate::filesystem::fat::Fat;
use crate::{filesystem, partition};

/// A file system. Paths are absolute within it.
pub(super) struct Volume {
    pub(super) extent: Extent,
    /// Empty for FAT.
    pub(super) uuid: String,
    reader: Reader,
}

enum Reader {
    Linux(FileSystem),
    /// The partition, and the paths of its files.
    Fat(OpenDisk, OnceCell<Vec<String>>),
    /// The contents of files by their paths. It stands for FAT, which every boot loader reads.
    #[cfg(test)]
    Memory(BTreeMap<String, Vec<u8>>),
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
        let reader = if found.is_none() && is_fat(&part) {
            Reader::Fat(part, OnceCell::new())
        } else {
            let part: SharedImage = Arc::new(part);
            let whole = Extent { offset_bytes: 0, ..extent };
            let Some(files) = FileSystem::open(&part, whole)? else { return Ok(None) };
            Reader::Linux(files)
        };
        let uuid = found.map(|it| it.uuid.to_string()).unwrap_or_default();
        Ok(Some(Self { extent, uuid, reader }))
    }

    #[cfg(test)]
    pub(super) fn in_memory(
        extent: Extent,
        uuid: String,
        files: BTreeMap<String, Vec<u8>>,
    ) -> Self {
        Self { extent, uuid, reader: Reader::Memory(files) }
    }

    pub(super) const fn is_fat(&self) -> bool {
        !matches!(self.reader, Reader::Linux(_))
    }

    pub(super) fn is_named_in(&self, text: &str) -> bool {
        !self.uuid.is_empty() && text.contains(&self.uuid)
    }

    /// Whether it has a regular file at `path`.
    pub(super) fn has(&self, path: &str) -> bool {
        match &self.reader {
            Reader::Linux(files) => files.has(path),
            Reader::Fat(..) => self.fat_path(path).is_some(),
            #[cfg(test)]
            Reader::Memory(files) => files.contains_key(path),
        }
    }

    /// The names in a directory. Empty if there is none.
    pub(super) fn list(&self, directory: &str) -> Vec<String> {
        match &self.reader {
            Reader::Linux(files) => files.list(directory),
            Reader::Fat(..) => {
                let directory = directory.trim_start_matches('/');
                let paths = self.fat_files().iter().filter_map(|path| path.rsplit_once('/'));
                paths
                    .filter(|it| it.0.eq_ignore_ascii_case(directory) && !it.1.starts_with('.'))
                    .map(|it| it.1.into())
                    .collect()
            }
            #[cfg(test)]
            Reader::Memory(files) => {
                let paths = files.keys().filter_map(|path| path.rsplit_once('/'));
                paths.filter(|it| it.0 == directory).map(|it| it.1.to_owned()).collect()
            }
        }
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
        match &self.reader {
            Reader::Linux(files) => files.read(path, limit_bytes),
            Reader::Fat(part, _) => {
                let path = self.fat_path(path).ok_or(io::ErrorKind::NotFound)?;
                Fat::on(part).read_at_most(path, limit_bytes)
            }
            #[cfg(test)]
            Reader::Memory(files) => Ok(files.get(path).ok_or(io::ErrorKind::NotFound)?.clone()),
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
