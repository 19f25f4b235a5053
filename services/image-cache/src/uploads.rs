//! Uploaded files, and their share of the cache's limit.
//!
//! An upload is active from its start until its preparation ends, or until it has been idle for
//! too long. Any other is deleted as soon as its room is needed.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bessemer_runtime::disk::Space;
use parking_lot::{Mutex, MutexGuard};
use uuid::Uuid;

use crate::cache::Shared;
use crate::catalogue::Entry;
use crate::durable;
use crate::error::PrepareError;
use crate::fetch::UPLOADS;

const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// The extension of an upload that has not reached its stated size.
const PARTIAL: &str = "part";

/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

struct Reservation {
    bytes: u64,
    written_bytes: u64,
    used_at: Instant,
}

type Active = HashMap<Uuid, Reservation>;

#[derive(Default)]
pub(crate) struct Uploads(Mutex<Active>);

/// A part of an upload.
pub(crate) struct Piece {
    pub(crate) offset_bytes: u64,
    pub(crate) data: Vec<u8>,
    pub(crate) zero_bytes: u64,
    /// The size of the whole file, if the client states it.
    pub(crate) size_bytes: Option<u64>,
}

pub(crate) fn source_of(id: Uuid) -> String {
    format!("file://{UPLOADS}/{id}")
}

pub(crate) fn id_of(source: &str) -> Option<Uuid> {
    source.strip_prefix("file://")?.strip_prefix(UPLOADS)?.split('/').nth(1)?.parse().ok()
}

impl Uploads {
    fn lock(&self) -> MutexGuard<'_, Active> {
        let mut active = self.0.lock();
        active.retain(|_, reservation| reservation.used_at.elapsed() < IDLE_TIMEOUT);
        active
    }

    /// The room of the active uploads, other than `except`.
    pub(crate) fn reserved_bytes(&self, except: Option<Uuid>) -> u64 {
        self.lock().iter().filter(|(id, _)| Some(**id) != except).map(|(_, it)| it.bytes).sum()
    }

    /// Reserves room, and returns the length that is stored already.
    pub(crate) fn begin(
        &self,
        shared: &Shared,
        id: Uuid,
        size_bytes: u64,
        data_bytes: u64,
    ) -> Result<u64, PrepareError> {
        check_size(shared, id, size_bytes)?;
        let mut active = self.lock();
        reserve(shared, &mut active, id, data_bytes)?;
        let [whole, partial] = paths(shared, id);
        Ok(if length(&whole) == size_bytes {
            size_bytes
        } else {
            length(&partial).min(size_bytes.saturating_sub(1))
        })
    }

    /// Stores a piece. An upload that exceeds a limit or cannot be written is deleted.
    pub(crate) fn store(
        &self,
        shared: &Shared,
        id: Uuid,
        piece: &Piece,
    ) -> Result<(), PrepareError> {
        let mut active = self.lock();
        let stored = store(shared, &mut active, id, piece);
        if stored.as_ref().is_err_and(|it| !matches!(it, PrepareError::InvalidField { .. })) {
            drop(active);
            self.end(shared, id, true).ok();
        }
        stored
    }

    /// Releases the room of an upload, and with `discard` deletes it.
    pub(crate) fn end(&self, shared: &Shared, id: Uuid, discard: bool) -> io::Result<()> {
        let mut active = self.lock();
        active.remove(&id);
        if discard {
            paths(shared, id).iter().try_for_each(|path| durable::remove(path))?;
        }
        trim(shared, &active)
    }

    /// Restarts the idle timeout of the upload that `source` refers to, if any.
    pub(crate) fn hold(&self, source: &str) {
        if let Some(id) = id_of(source) {
            self.lock().entry(id).and_modify(|reservation| reservation.used_at = Instant::now());
        }
    }

    /// Deletes an upload whose content was refused, and makes room for the new image.
    pub(crate) fn after_preparation(
        &self,
        shared: &Shared,
        source: &str,
        outcome: &Result<Entry, PrepareError>,
    ) {
        let is_refused = outcome.as_ref().is_err_and(|it| it.code() != tonic::Code::Unavailable);
        let result = match id_of(source).filter(|id| paths(shared, *id)[0].exists()) {
            Some(id) => self.end(shared, id, is_refused),
            None => trim(shared, &self.lock()),
        };
        if let Err(error) = result {
            tracing::warn!(%error, "cannot delete an upload");
        }
    }
}

/// The paths of the complete and of the partial file.
fn paths(shared: &Shared, id: Uuid) -> [PathBuf; 2] {
    let whole = shared.layout.uploads_dir().join(id.to_string());
    let partial = whole.with_extension(PARTIAL);
    [whole, partial]
}

fn length(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |file| file.len())
}

fn allocated(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |file| file.len().min(file.blocks() * BLOCK_BYTES))
}

fn check_size(shared: &Shared, id: Uuid, image_bytes: u64) -> Result<(), PrepareError> {
    let limit_bytes = shared.config.max_image_bytes;
    if image_bytes > limit_bytes {
        return Err(PrepareError::TooLarge { source_url: source_of(id), image_bytes, limit_bytes });
    }
    Ok(())
}

fn reserve(shared: &Shared, active: &mut Active, id: Uuid, bytes: u64) -> Result<(), PrepareError> {
    let written_bytes = paths(shared, id).iter().map(|path| allocated(path)).sum();
    active.insert(id, Reservation { bytes, written_bytes, used_at: Instant::now() });
    make_room(shared, active, id).inspect_err(|_| {
        active.remove(&id);
    })
}

fn make_room(shared: &Shared, active: &Active, id: Uuid) -> Result<(), PrepareError> {
    let path = shared.layout.uploads_dir();
    let failed = |error| PrepareError::storage("examine", &path, error);
    let total_bytes = active.values().map(|it| it.bytes).fold(0, u64::saturating_add);
    shared
        .catalogue
        .make_room(total_bytes, None)
        .map_err(|it| it.of_source(&source_of(id), &path))?;
    trim(shared, active).map_err(failed)?;
    let needed_bytes = active.values().map(|it| it.bytes.saturating_sub(it.written_bytes)).sum();
    let spare = || Space::of(&path).map(Space::spare_bytes).map_err(failed);
    if needed_bytes > spare()? {
        trim_to(shared, active, 0).map_err(failed)?;
    }
    let free_bytes = spare()?;
    if needed_bytes > free_bytes {
        return Err(PrepareError::TooLittleSpace { path, needed_bytes, free_bytes });
    }
    Ok(())
}

/// Deletes inactive uploads until everything fits within the cache's limit.
fn trim(shared: &Shared, active: &Active) -> io::Result<()> {
    let taken_bytes =
        shared.catalogue.used().stored_bytes + active.values().map(|it| it.bytes).sum::<u64>();
    trim_to(shared, active, shared.config.cache_limit_bytes.saturating_sub(taken_bytes))
}

fn trim_to(shared: &Shared, active: &Active, mut room_bytes: u64) -> io::Result<()> {
    for file in fs::read_dir(shared.layout.uploads_dir())? {
        let path = file?.path();
        let id = path.file_stem().and_then(|stem| stem.to_str()?.parse().ok());
        if id.is_some_and(|id: Uuid| active.contains_key(&id)) {
            continue;
        }
        match room_bytes.checked_sub(allocated(&path)) {
            Some(left) => room_bytes = left,
            None => durable::remove(&path)?,
        }
    }
    Ok(())
}

fn store(
    shared: &Shared,
    active: &mut Active,
    id: Uuid,
    piece: &Piece,
) -> Result<(), PrepareError> {
    let [whole, partial] = paths(shared, id);
    if piece.size_bytes == Some(length(&whole)) {
        return Ok(());
    }
    let path = if piece.size_bytes.is_some() { &partial } else { &whole };
    let data_end = piece.offset_bytes.saturating_add(piece.data.len() as u64);
    let end = data_end.saturating_add(piece.zero_bytes);
    check_size(shared, id, end)?;
    let invalid = |message: &str| PrepareError::InvalidField {
        field: "offset_bytes",
        value: piece.offset_bytes.to_string(),
        message: message.to_owned(),
    };
    let stored_end = length(path);
    if piece.offset_bytes > stored_end {
        return Err(invalid("this cache has missed earlier pieces; upload the file again"));
    }
    if piece.size_bytes.is_some_and(|size_bytes| end > size_bytes) {
        return Err(invalid("the piece ends after size_bytes"));
    }
    let written_bytes = allocated(path) + data_end.saturating_sub(stored_end);
    match active.get_mut(&id).filter(|it| it.bytes >= written_bytes) {
        Some(it) => *it = Reservation { bytes: it.bytes, written_bytes, used_at: Instant::now() },
        None => reserve(shared, active, id, written_bytes)?,
    }
    let write = || {
        let file = File::options().write(true).create(true).truncate(false).open(path)?;
        file.write_all_at(&piece.data, piece.offset_bytes)?;
        if piece.size_bytes != Some(end) {
            return file.set_len(end.max(stored_end));
        }
        file.set_len(end)?;
        fs::rename(path, &whole)
    };
    write().map_err(|error| PrepareError::storage("write", path, error))
}
