//! Writes and syncs a pack and its manifest under temporary names.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::num::{NonZeroU64, NonZeroUsize};
use std::path::{Path, PathBuf};

use bessemer_image::digest::{Algorithm, Digest, InvalidDigest};
use bessemer_image::pack::{
    Manifest, PackOptions, RawSource, write_pack, write_pack_without_digest,
};
use rustix::fs::{Advice, fadvise};

use crate::error::PrepareError;
use crate::space;

/// The digest of a smaller image takes a fraction of a second, and is never deferred.
pub(super) const DEFERRED_BYTES_MIN: u64 = 1 << 30;

/// The digest of a raw image.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RawDigest {
    Known(Digest),
    /// To be computed after the image is published.
    Deferred(Algorithm),
}

impl RawDigest {
    /// The inverse of [`Self::value`].
    pub(crate) fn parse(algorithm: Algorithm, value: &str) -> Result<Self, InvalidDigest> {
        if value.is_empty() {
            return Ok(Self::Deferred(algorithm));
        }
        Digest::parse_as(algorithm, value).map(Self::Known)
    }

    pub(crate) fn algorithm(self) -> Algorithm {
        match self {
            Self::Known(digest) => digest.algorithm(),
            Self::Deferred(algorithm) => algorithm,
        }
    }

    /// In hexadecimal; empty if it is deferred.
    pub(crate) fn value(self) -> String {
        match self {
            Self::Known(digest) => digest.to_string(),
            Self::Deferred(_) => String::new(),
        }
    }
}

/// The result of packing.
pub(crate) struct Packed {
    pub(crate) manifest: Manifest,
    pub(crate) raw_digest: RawDigest,
}

/// The open output files of a preparation.
pub(crate) struct Output {
    pack: File,
    pack_path: PathBuf,
    manifest: File,
    manifest_path: PathBuf,
}

impl Output {
    /// Creates the files and preallocates `reserved_bytes` for the pack.
    pub(crate) fn create(
        pack_path: &Path,
        reserved_bytes: u64,
        manifest_path: &Path,
    ) -> Result<Self, PrepareError> {
        let create = |path: &Path| {
            File::create(path).map_err(|source| PrepareError::storage("write", path, source))
        };
        let pack = create(pack_path)?;
        space::reserve(&pack, pack_path, reserved_bytes)?;
        Ok(Self {
            pack,
            pack_path: pack_path.to_owned(),
            manifest: create(manifest_path)?,
            manifest_path: manifest_path.to_owned(),
        })
    }
}

pub(crate) struct Packing<'a> {
    pub(crate) source_url: &'a str,
    pub(crate) raw_algorithm: Algorithm,
    /// Whether neither the caller nor the check of the source needs the raw digest.
    pub(crate) may_defer_digest: bool,
    pub(crate) level: i32,
    pub(crate) workers: NonZeroUsize,
    /// Receives the done and total bytes. The total is 0 while unknown.
    pub(crate) progress: &'a dyn Fn(u64, u64),
    pub(crate) is_cancelled: &'a dyn Fn() -> bool,
}

/// A pack and a manifest that are durable but not published.
pub(crate) struct Staged {
    pub(crate) manifest: Manifest,
    pub(crate) raw_digest: RawDigest,
    /// zstd level of the chunks.
    pub(crate) level: i32,
    pub(crate) pack: PathBuf,
    pub(crate) manifest_file: PathBuf,
}

impl Packing<'_> {
    /// Makes the pack of a raw image.
    pub(crate) fn pack<R: RawSource>(
        &self,
        output: &Output,
        raw: &R,
        read_failed: impl FnOnce(R::Error) -> PrepareError,
    ) -> Result<Packed, PrepareError> {
        let Self { level, raw_algorithm, workers, .. } = *self;
        // The frame of a zero chunk has a few dozen bytes.
        let mut sink = BufWriter::new(Sink::new(&output.pack, self.is_cancelled));
        let total_bytes = raw.raw_bytes().unwrap_or_default();
        let progress = |done_bytes| (self.progress)(done_bytes, total_bytes);
        let packed = if self.may_defer_digest && total_bytes >= DEFERRED_BYTES_MIN {
            let raw_digest = RawDigest::Deferred(raw_algorithm);
            write_pack_without_digest(raw, &mut sink, level, workers, progress)
                .map(|manifest| Packed { manifest, raw_digest })
        } else {
            let options = PackOptions { level, raw_algorithm, workers };
            write_pack(raw, &mut sink, &options, progress).map(|it| Packed {
                manifest: it.manifest,
                raw_digest: RawDigest::Known(it.raw_digest),
            })
        };
        let packed = packed.map_err(|error| {
            let path = output.pack_path.clone();
            PrepareError::from_pack(error, path, read_failed, self.source_url)
        })?;
        let failed = |source| PrepareError::storage("write", &output.pack_path, source);
        sink.flush().map_err(failed)?;
        // Frees what was reserved and not needed.
        output.pack.set_len(packed.manifest.pack_bytes()).map_err(failed)?;
        output.pack.sync_all().map_err(failed)?;
        store_manifest(&packed.manifest, &output.manifest, &output.manifest_path)?;
        Ok(packed)
    }
}

/// Writes a manifest's file, durably.
pub(super) fn store_manifest(
    manifest: &Manifest,
    mut file: &File,
    path: &Path,
) -> Result<(), PrepareError> {
    let stored = file.write_all(manifest.encoded()).and_then(|()| file.sync_all());
    stored.map_err(|source| PrepareError::storage("write", path, source))
}

/// The interval at which writeback is started.
const FLUSH_BYTES: u64 = 8 << 20;

/// The pack's writer. Fails after cancellation, which aborts the packing.
struct Sink<'a> {
    file: &'a File,
    is_cancelled: &'a dyn Fn() -> bool,
    written_bytes: u64,
    /// The prefix whose writeback has started.
    flushed_bytes: u64,
}

impl<'a> Sink<'a> {
    fn new(file: &'a File, is_cancelled: &'a dyn Fn() -> bool) -> Self {
        Self { file, is_cancelled, written_bytes: 0, flushed_bytes: 0 }
    }

    /// Starts writeback, to shorten the final sync. On Linux, `DontNeed` starts writing dirty pages
    /// and drops only clean ones.
    fn begin_flush(&mut self) {
        let length = NonZeroU64::new(self.written_bytes - self.flushed_bytes);
        // Best effort: otherwise the data is written later.
        let _ = fadvise(self.file, self.flushed_bytes, length, Advice::DontNeed);
        self.flushed_bytes = self.written_bytes;
    }
}

impl Write for Sink<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if (self.is_cancelled)() {
            return Err(io::Error::other("the cache is stopping"));
        }
        let written = self.file.write(bytes)?;
        self.written_bytes += written as u64;
        if self.written_bytes - self.flushed_bytes >= FLUSH_BYTES {
            self.begin_flush();
        }
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
