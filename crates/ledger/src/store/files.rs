//! Append-only files of event blocks. Each file is synced and deleted as a unit.
//!
//! ```text
//! file    magic "BSMREVT1" | block | block ...
//! block   length of the body u32 | first revision u64 | events u32 | CRC-32 of these three and the body u32 | body
//! ```
//!
//! Numbers are big endian. A file is named after its first revision. A crash may lose or tear
//! writes since the last sync. History then ends at the first invalid block, and log replay
//! regenerates the rest.

use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::{Bound, RangeBounds};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bessemer_domain::Revision;
use bytes::{Buf, BufMut};
use parking_lot::Mutex;

const MAGIC: &[u8; 8] = b"BSMREVT1";
const HEADER_BYTES: usize = 20;

/// The default size at which a new file starts.
pub(crate) const FILE_BYTES: u64 = 64 << 20;

/// Consecutive events in their stored form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Block {
    /// The revision of the first.
    pub(super) first: Revision,
    pub(super) count: u32,
    /// The events, encoded by [`super::block`].
    pub(super) body: Vec<u8>,
}

impl Block {
    /// The revision after the last.
    pub(super) const fn end(&self) -> Revision {
        Revision(self.first.0 + self.count as u64)
    }

    fn put(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.put_u32(u32::try_from(self.body.len()).expect("proposals are bounded far below 4 GiB"));
        out.put_u64(self.first.0);
        out.put_u32(self.count);
        let check = check(&out[start..], &self.body);
        out.put_u32(check);
        out.put_slice(&self.body);
    }

    /// Decodes `bytes` if they are exactly one valid block.
    fn read(bytes: &[u8]) -> Option<Self> {
        let (mut header, body) = bytes.split_at_checked(HEADER_BYTES)?;
        let expected = check(&header[..HEADER_BYTES - 4], body);
        let length = header.get_u32() as usize;
        let (first, count) = (Revision(header.get_u64()), header.get_u32());
        let is_whole = length == body.len() && header.get_u32() == expected && count > 0;
        is_whole.then(|| Self { first, count, body: body.to_vec() })
    }
}

fn check(header: &[u8], body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(header);
    hasher.update(body);
    hasher.finalize()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Location {
    /// The file's first revision, which is its name.
    pub(super) file: Revision,
    pub(super) offset_bytes: u64,
    /// Length with its header.
    pub(super) length_bytes: u32,
}

impl Location {
    const fn end_bytes(&self) -> u64 {
        self.offset_bytes + self.length_bytes as u64
    }
}

/// A valid block that a scan found. Its body is omitted, because a scan may cover gigabytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Found {
    pub(super) location: Location,
    /// The revision of its first event.
    pub(super) first: Revision,
    /// The revision after its last.
    pub(super) end: Revision,
}

/// The files of one member.
#[derive(Debug)]
pub(super) struct Files {
    dir: PathBuf,
    /// The size at which a new file starts.
    file_bytes: u64,
    open: Mutex<Open>,
}

#[derive(Debug, Default)]
struct Open {
    /// The first revision of each file.
    names: BTreeSet<Revision>,
    newest: Option<Newest>,
    /// The most recently read file, cached because reads are mostly sequential.
    read: Option<(Revision, Arc<File>)>,
}

/// The file that is being appended to.
#[derive(Debug, Clone)]
struct Newest {
    name: Revision,
    file: Arc<File>,
    /// Where the next block goes.
    end_bytes: u64,
}

impl Files {
    /// Opens the files in `dir`, creating it if needed. Call [`Files::end_at`] before the first
    /// write.
    pub(super) fn open(dir: PathBuf, file_bytes: u64) -> io::Result<Self> {
        fs::create_dir_all(&dir)?;
        let mut names = BTreeSet::new();
        for entry in fs::read_dir(&dir)? {
            let name = entry?.file_name();
            let name = name.to_str().filter(|name| name.len() == 16);
            names.extend(name.and_then(|name| u64::from_str_radix(name, 16).ok()).map(Revision));
        }
        Ok(Self { dir, file_bytes, open: Mutex::new(Open { names, ..Open::default() }) })
    }

    /// The first revision of each file.
    pub(super) fn names(&self) -> BTreeSet<Revision> {
        self.open.lock().names.clone()
    }

    fn path(&self, file: Revision) -> PathBuf {
        self.dir.join(format!("{:016x}", file.0))
    }

    /// Appends blocks to a single file. Allows one writer, and concurrent readers.
    pub(super) fn append(&self, blocks: &[Block]) -> io::Result<Vec<Location>> {
        let Some(first) = blocks.first() else { return Ok(Vec::new()) };
        let newest =
            self.open.lock().newest.clone().filter(|newest| newest.end_bytes < self.file_bytes);
        let Newest { name, file, end_bytes } = match newest {
            Some(newest) => newest,
            None => self.begin(first.first)?,
        };
        let mut bytes = Vec::with_capacity(
            blocks.iter().map(|block| HEADER_BYTES + block.body.len()).sum::<usize>(),
        );
        let mut locations = Vec::with_capacity(blocks.len());
        for block in blocks {
            let start = bytes.len();
            block.put(&mut bytes);
            locations.push(Location {
                file: name,
                offset_bytes: end_bytes + start as u64,
                length_bytes: u32::try_from(bytes.len() - start).map_err(io::Error::other)?,
            });
        }
        file.write_all_at(&bytes, end_bytes)?;
        let end_bytes = end_bytes + bytes.len() as u64;
        self.open.lock().newest = Some(Newest { name, file, end_bytes });
        Ok(locations)
    }

    /// Syncs the current file, and starts a new one.
    fn begin(&self, name: Revision) -> io::Result<Newest> {
        self.sync()?;
        let file = self.create(name)?;
        self.open.lock().names.insert(name);
        Ok(Newest { name, file, end_bytes: MAGIC.len() as u64 })
    }

    fn create(&self, name: Revision) -> io::Result<Arc<File>> {
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(true)
            .open(self.path(name))?;
        file.write_all_at(MAGIC, 0)?;
        sync_directory(&self.dir)?;
        Ok(Arc::new(file))
    }

    /// Reads a block; `None` if it is truncated or corrupt.
    pub(super) fn read(&self, location: Location) -> io::Result<Option<Block>> {
        let file = self.file(location.file)?;
        let mut bytes = vec![0; location.length_bytes as usize];
        match file.read_exact_at(&mut bytes, location.offset_bytes) {
            Ok(()) => Ok(Block::read(&bytes)),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn file(&self, name: Revision) -> io::Result<Arc<File>> {
        let mut open = self.open.lock();
        if let Some((read, file)) = &open.read
            && *read == name
        {
            return Ok(Arc::clone(file));
        }
        let file = Arc::new(File::open(self.path(name))?);
        open.read = Some((name, Arc::clone(&file)));
        Ok(file)
    }

    /// Scans from `start`, or from the first file, up to the first invalid block. Also returns whether
    /// there is one.
    pub(super) fn follow(&self, start: Option<Location>) -> io::Result<(Vec<Found>, bool)> {
        let names = self.names();
        let from = start.map_or(Revision(0), |start| start.file);
        let mut found: Vec<Found> = Vec::new();
        for file in names.range(from..).copied() {
            let bytes = fs::read(self.path(file))?;
            if !bytes.starts_with(MAGIC) {
                return Ok((found, true));
            }
            let mut offset =
                start.filter(|start| start.file == file).map_or(MAGIC.len(), |start| {
                    usize::try_from(start.offset_bytes).unwrap_or(usize::MAX)
                });
            while offset < bytes.len() {
                let next = found.last().map(|before| before.end);
                let block = length_at(&bytes, offset)
                    .and_then(|length| Block::read(bytes.get(offset..offset.checked_add(length)?)?))
                    .filter(|block| next.is_none_or(|next| next == block.first));
                let Some(block) = block else { return Ok((found, true)) };
                let length = HEADER_BYTES + block.body.len();
                let location = Location {
                    file,
                    offset_bytes: offset as u64,
                    length_bytes: u32::try_from(length).map_err(io::Error::other)?,
                };
                found.push(Found { location, first: block.first, end: block.end() });
                offset += length;
            }
        }
        Ok((found, false))
    }

    /// Replaces a block atomically, and with it the rest of its file.
    pub(super) fn replace(&self, at: Location, block: &Block) -> io::Result<Found> {
        let path = self.path(at.file);
        let mut bytes = fs::read(&path)?;
        bytes.truncate(usize::try_from(at.offset_bytes).map_err(io::Error::other)?);
        block.put(&mut bytes);
        crate::checked_file::replace(&path, &bytes)?;
        let length_bytes =
            u32::try_from(HEADER_BYTES + block.body.len()).map_err(io::Error::other)?;
        Ok(Found {
            location: Location { length_bytes, ..at },
            first: block.first,
            end: block.end(),
        })
    }

    /// Truncates the history after the block at `last`. `None` removes all blocks.
    pub(super) fn end_at(&self, last: Option<Location>) -> io::Result<()> {
        let mut open = self.open.lock();
        let later = last.map_or(Bound::Unbounded, |last| Bound::Excluded(last.file));
        self.remove(&mut open, (later, Bound::Unbounded))?;
        open.newest = None;
        if let Some(last) = last {
            let file = OpenOptions::new().read(true).write(true).open(self.path(last.file))?;
            file.set_len(last.end_bytes())?;
            let (name, end_bytes) = (last.file, last.end_bytes());
            open.newest = Some(Newest { name, file: Arc::new(file), end_bytes });
        }
        Ok(())
    }

    /// Removes the files that begin with `upto` or before it.
    pub(super) fn remove_upto(&self, upto: Revision) -> io::Result<()> {
        self.remove(&mut self.open.lock(), ..=upto)
    }

    fn remove(&self, open: &mut Open, files: impl RangeBounds<Revision>) -> io::Result<()> {
        let names: Vec<_> = open.names.range::<Revision, _>(files).copied().collect();
        for name in names {
            fs::remove_file(self.path(name))?;
            open.names.remove(&name);
        }
        open.read = None;
        open.newest = open.newest.take().filter(|newest| open.names.contains(&newest.name));
        sync_directory(&self.dir)
    }

    /// Returns when everything written so far is on the disk.
    pub(super) fn sync(&self) -> io::Result<()> {
        let newest = self.open.lock().newest.clone();
        newest.map_or(Ok(()), |newest| newest.file.sync_data())
    }
}

/// The length of the block at `offset`, from its unverified header.
fn length_at(bytes: &[u8], offset: usize) -> Option<usize> {
    let body = bytes.get(offset..)?.first_chunk().map(|length| u32::from_be_bytes(*length))?;
    (body as usize).checked_add(HEADER_BYTES)
}

fn sync_directory(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}
