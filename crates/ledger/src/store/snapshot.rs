//! Snapshots: the state as a file, and its record in the store.
//!
//! A snapshot is committed when its record is durable. The file and all events up to it are synced
//! first, so the earlier log may then be purged.

use std::fs::{self, File};
use std::io::{self, BufWriter, Seek, Write};
use std::path::{Path, PathBuf};

use bessemer_domain::migrate::Reader;
use bessemer_domain::{State, Tip};
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::Store;
use super::checkpoint::Checkpoint;
use super::directory::remove_files;
use super::tree::Tree;
use crate::StoreError;
use crate::raft::SnapshotMeta;

/// Version of the record and of the file.
const FORMAT: u8 = 1;

const BUFFER_BYTES: usize = 256 << 10;

/// A larger snapshot is parsed as a stream. That takes about twice as long, but its text would
/// otherwise add half to the memory of a member.
const WHOLE_BYTES_MAX: u64 = 256 << 20;

const FILE_PREFIX: &str = "snapshot";

/// Whether a file of this name is a snapshot that is still being written.
pub(super) fn is_unfinished(name: &str) -> bool {
    name.strip_prefix(FILE_PREFIX).is_some_and(|rest| rest.starts_with('.'))
}

fn is_finished(name: &str) -> bool {
    name.strip_prefix(FILE_PREFIX).is_some_and(|rest| rest.starts_with('-'))
}

/// Whether a data directory has no snapshot file.
pub(super) fn none_exists(dir: &Path) -> Result<bool, StoreError> {
    let entries =
        fs::read_dir(dir).map_err(|error| super::tree::io(dir, "cannot list files", &error))?;
    Ok(!entries.flatten().any(|entry| is_finished(&entry.file_name().to_string_lossy())))
}

/// Makes a snapshot the newest one in the index, durably.
pub(super) fn index(tree: &Tree, record: &SnapshotRecord) -> Result<(), StoreError> {
    let bytes = serde_json::to_vec(record)
        .map_err(|error| tree.io("cannot encode a snapshot's record", &error))?;
    tree.set_snapshot(bytes)
}

/// A snapshot's metadata.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotRecord {
    format: u8,
    /// Name in the data directory.
    pub(super) file: String,
    /// The last log id and the membership.
    pub(crate) meta: SnapshotMeta,
    /// The last event that it includes.
    pub(crate) tip: Tip,
    /// Length of the file.
    pub(crate) size_bytes: u64,
    /// SHA-256 of the file, hexadecimal.
    sha256: String,
}

/// A complete snapshot on disk.
#[derive(Debug, Clone)]
pub(crate) struct SnapshotFile {
    pub(crate) record: SnapshotRecord,
    path: PathBuf,
}

impl SnapshotFile {
    /// Opens it for sending. It stays readable when a newer one takes its place.
    pub(crate) fn open(&self) -> io::Result<File> {
        File::open(&self.path)
    }
}

/// The snapshot that is recorded in a tree.
pub(super) fn newest(tree: &Tree) -> Result<Option<SnapshotFile>, StoreError> {
    let Some(bytes) = tree.snapshot()? else { return Ok(None) };
    let refuse = |reason: String| tree.corrupt("the snapshot record", reason);
    let record: SnapshotRecord =
        serde_json::from_slice(&bytes).map_err(|error| refuse(error.to_string()))?;
    if record.format != FORMAT {
        return Err(refuse(format!(
            "format {} is unknown, {FORMAT} is known; upgrade this API service",
            record.format
        )));
    }
    let path = tree.dir().join(&record.file);
    Ok(Some(SnapshotFile { record, path }))
}

impl Store {
    pub(crate) fn dir(&self) -> &Path {
        self.tree().dir()
    }

    /// The newest snapshot.
    pub(crate) fn snapshot(&self) -> Result<Option<SnapshotFile>, StoreError> {
        newest(self.tree())
    }

    /// Reads and verifies a snapshot of any level; without one, the state before the first event.
    pub(crate) fn read_snapshot(
        &self,
        snapshot: Option<&SnapshotFile>,
    ) -> Result<Reader, StoreError> {
        let Some(snapshot) = snapshot else { return Ok(Reader::default()) };
        let refuse = |reason: String| {
            self.tree().corrupt(format!("snapshot {}", snapshot.path.display()), reason)
        };
        let mut file = snapshot.open().map_err(|error| refuse(error.to_string()))?;
        let mut digesting = Digesting::new(io::sink());
        let copied = io::copy(&mut file, &mut digesting).and_then(|_| file.rewind());
        copied.map_err(|error| refuse(error.to_string()))?;
        if hex::encode(digesting.sha256.finish()) != snapshot.record.sha256 {
            return Err(refuse("its digest is not the recorded one".to_owned()));
        }
        let state = if digesting.bytes <= WHOLE_BYTES_MAX {
            Reader::decode(&fs::read(&snapshot.path).map_err(|error| refuse(error.to_string()))?)
        } else {
            Reader::read(file)
        };
        let state = state.map_err(|error| refuse(error.to_string()))?;
        if state.tip() != snapshot.record.tip {
            return Err(refuse("it ends at another event than recorded".to_owned()));
        }
        self.expect_tip(state.tip())?;
        Ok(state)
    }

    /// Writes a state as the latest snapshot. Slow, but does not block other operations.
    pub(crate) fn write_snapshot(
        &self,
        state: &State,
        meta: SnapshotMeta,
    ) -> Result<SnapshotFile, StoreError> {
        let path = self.temporary("building");
        let write = || -> io::Result<(u64, String)> {
            let digesting = Digesting::new(File::create(&path)?);
            let mut writer = BufWriter::with_capacity(BUFFER_BYTES, digesting);
            serde_json::to_writer(&mut writer, state)?;
            let digesting = writer.into_inner().map_err(io::IntoInnerError::into_error)?;
            digesting.file.sync_all()?;
            Ok((digesting.bytes, hex::encode(digesting.sha256.finish())))
        };
        let (size_bytes, sha256) = write().map_err(|error| {
            // The partial file may have filled the disk.
            fs::remove_file(&path).ok();
            self.tree().io("cannot write a snapshot", &error)
        })?;
        let file = file_name(&meta);
        let record =
            SnapshotRecord { format: FORMAT, file, meta, tip: state.tip(), size_bytes, sha256 };
        self.adopt(&path, record)
    }

    /// Makes a complete file in the data directory the newest snapshot, and drops the one before. If a newer one is
    /// there already, that one stays and is returned.
    fn adopt(&self, from: &Path, record: SnapshotRecord) -> Result<SnapshotFile, StoreError> {
        let tree = self.tree();
        let _adopting = self.adopting.lock();
        let before = self.snapshot()?;
        if let Some(newer) = before
            .as_ref()
            .filter(|before| before.record.meta.last_log_id > record.meta.last_log_id)
        {
            fs::remove_file(from)
                .map_err(|error| tree.io("cannot remove an outdated snapshot", &error))?;
            return Ok(newer.clone());
        }
        let path = self.tree().dir().join(&record.file);
        fs::rename(from, &path)
            .and_then(|()| File::open(self.tree().dir())?.sync_all())
            .map_err(|error| tree.io("cannot rename a snapshot", &error))?;
        // The events must be durable before the record that refers to them.
        self.sync()?;
        Checkpoint { snapshot: Some(record.clone()), dropped: tree.dropped()? }.write(tree)?;
        index(tree, &record)?;
        // Only now: until a newer snapshot is durable, any file may be the only copy of the state.
        remove_files(tree.dir(), |name| is_finished(name) && name != record.file)
            .map_err(|error| tree.io("cannot remove an older snapshot", &error))?;
        Ok(SnapshotFile { record, path })
    }

    fn temporary(&self, doing: &str) -> PathBuf {
        self.tree().dir().join(format!("{FILE_PREFIX}.{doing}"))
    }

    /// Starts receiving a snapshot from another member. Only one transfer may run at a time.
    pub(crate) fn receive_snapshot(
        &self,
        record: SnapshotRecord,
    ) -> Result<IncomingSnapshot, StoreError> {
        let path = self.temporary("receiving");
        let file = File::create(&path)
            .map_err(|error| self.tree().io("cannot write a snapshot", &error))?;
        Ok(IncomingSnapshot { record, path, file, received_bytes: 0 })
    }

    /// Makes a received snapshot this member's newest.
    pub(crate) fn install_snapshot(
        &self,
        snapshot: &SnapshotFile,
        meta: &SnapshotMeta,
    ) -> Result<(), StoreError> {
        let mut record = snapshot.record.clone();
        record.meta = meta.clone();
        record.file = file_name(meta);
        self.adopt(&snapshot.path, record).map(drop)
    }
}

/// A unique name, because the current file must stay intact until the next record is durable.
fn file_name(meta: &SnapshotMeta) -> String {
    let index = meta.last_log_id.map_or(0, |id| id.index);
    format!("{FILE_PREFIX}-{index}-{}.json", Uuid::new_v4().simple())
}

/// A snapshot that is being received.
#[derive(Debug)]
pub(crate) struct IncomingSnapshot {
    record: SnapshotRecord,
    path: PathBuf,
    file: File,
    received_bytes: u64,
}

impl IncomingSnapshot {
    /// Appends a slice; refuses more than was announced.
    pub(crate) fn write(&mut self, slice: &[u8]) -> io::Result<()> {
        self.received_bytes += slice.len() as u64;
        if self.received_bytes > self.record.size_bytes {
            let reason =
                format!("received more than the announced {} bytes", self.record.size_bytes);
            return Err(io::Error::new(io::ErrorKind::InvalidData, reason));
        }
        self.file.write_all(slice)
    }

    /// The complete file. Its digest is checked where it is read.
    pub(crate) fn finish(self) -> io::Result<SnapshotFile> {
        if self.received_bytes != self.record.size_bytes {
            let reason = format!(
                "received only {} of the announced {} bytes",
                self.received_bytes, self.record.size_bytes
            );
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, reason));
        }
        self.file.sync_all()?;
        Ok(SnapshotFile { record: self.record, path: self.path })
    }
}

/// Hashes and counts the written bytes.
struct Digesting<W> {
    file: W,
    sha256: Context,
    bytes: u64,
}

impl<W> Digesting<W> {
    fn new(file: W) -> Self {
        Self { file, sha256: Context::new(&SHA256), bytes: 0 }
    }
}

impl<W: Write> Write for Digesting<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.file.write(bytes)?;
        self.sha256.update(&bytes[..written]);
        self.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
