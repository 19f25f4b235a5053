//! Writes a pack from a raw image in one parallel pass.
//!
//! Workers read, decode, detect zeros, hash and compress chunks. The calling thread writes the
//! frames in order, and another thread computes the sequential digest of the raw image. That thread
//! runs ahead of the workers where it can copy from the source, because the empty tail of many
//! images is free for the workers but not for the digest.
//!
//! A fixed pool of slots, each holding a chunk and its frame, bounds memory. A worker claims a slot
//! and the next chunk atomically, so the awaited chunk always has a slot and the pipeline cannot
//! deadlock.

mod raw_digest;
mod worker;

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::num::NonZeroUsize;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use parking_lot::Mutex;
use raw_digest::{RawDigest, ToHash};
use worker::{Claims, Encoded, Failure, Finished, Slot, work};

use super::encode::{ChunkEncoder, EncodeFailed};
use super::manifest::{ChunkIndex, Entry, InvalidManifest, Manifest};
use super::source::RawSource;
use super::{CHUNK_BYTES, MAX_RAW_BYTES, ZEROS};
use crate::digest::{Algorithm, Digest};

/// Slots by which the digest thread may lag, in addition to two per worker (one being filled, one
/// queued for writing).
const SLOTS_TO_HASH: usize = 4;

#[derive(Clone, Copy, Debug)]
pub struct PackOptions {
    /// zstd's level; negative ones are the fast ones.
    pub level: i32,
    /// Which digest of the raw image to compute.
    pub raw_algorithm: Algorithm,
    /// Threads that decode and compress.
    pub workers: NonZeroUsize,
}

/// The result of [`write_pack`].
#[derive(Debug)]
pub struct Packed {
    /// The manifest of the pack.
    pub manifest: Manifest,
    /// The digest of the raw image.
    pub raw_digest: Digest,
}

/// An error from [`write_pack`]. The partial output must be discarded.
#[derive(Debug, thiserror::Error)]
pub enum WritePackError<E: std::error::Error + 'static> {
    #[error("the raw image has {raw_bytes} bytes, the limit is {MAX_RAW_BYTES}")]
    TooLarge { raw_bytes: u64 },
    #[error("read the raw image at byte {offset_bytes}")]
    Read { offset_bytes: u64, source: E },
    #[error("compress chunk {index}")]
    Encode { index: ChunkIndex, source: EncodeFailed },
    #[error("write the pack at byte {offset_bytes}")]
    Write { offset_bytes: u64, source: io::Error },
    #[error("build the manifest")]
    Manifest { source: InvalidManifest },
    #[error("the thread that worked on chunk {index} died")]
    WorkerDied { index: ChunkIndex },
}

/// Writes the pack of `source` and returns its manifest. `progress` receives the total raw bytes
/// done after each chunk or run of zero chunks.
///
/// `pack` is written sequentially. The caller must sync it.
pub fn write_pack<S: RawSource>(
    source: &S,
    pack: &mut impl Write,
    options: &PackOptions,
    progress: impl FnMut(u64),
) -> Result<Packed, WritePackError<S::Error>> {
    let (free, slots) = new_slots(options.workers);
    let (hash_sender, to_hash) = sync_channel(slot_count(options.workers));
    thread::scope(|scope| {
        let raw_digest = RawDigest::new(options.raw_algorithm);
        let digest = scope.spawn(move || raw_digest.compute(source, &to_hash, &free));
        // The digest thread lives as long as the sender.
        let on_written = move |chunk| drop(hash_sender.send(chunk));
        let manifest =
            write_frames(source, pack, options.level, options.workers, slots, on_written, progress);
        let raw_digest = digest.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        Ok(Packed { manifest: manifest?, raw_digest })
    })
}

/// [`write_pack`] without the raw image's digest, so that zeros take almost no time.
pub fn write_pack_without_digest<S: RawSource>(
    source: &S,
    pack: &mut impl Write,
    level: i32,
    workers: NonZeroUsize,
    progress: impl FnMut(u64),
) -> Result<Manifest, WritePackError<S::Error>> {
    let (free, slots) = new_slots(workers);
    let on_written = move |chunk: ToHash| drop(free.send(chunk.slot));
    write_frames(source, pack, level, workers, slots, on_written, progress)
}

const fn slot_count(workers: NonZeroUsize) -> usize {
    workers.get() * 2 + SLOTS_TO_HASH
}

/// A channel that holds all slots.
fn new_slots(workers: NonZeroUsize) -> (SyncSender<Slot>, Receiver<Slot>) {
    let (free, slots) = sync_channel(slot_count(workers));
    (0..slot_count(workers)).for_each(|_| drop(free.send(Slot::new())));
    (free, slots)
}

/// `on_written` gets each chunk in order, and must see that its slot returns to `slots`. Dropping it
/// must close that channel, which ends the workers.
fn write_frames<S: RawSource>(
    source: &S,
    pack: &mut impl Write,
    level: i32,
    workers: NonZeroUsize,
    slots: Receiver<Slot>,
    on_written: impl Fn(ToHash),
    progress: impl FnMut(u64),
) -> Result<Manifest, WritePackError<S::Error>> {
    let raw_bytes = source.raw_bytes();
    if let Some(raw_bytes) = raw_bytes.filter(|&raw_bytes| raw_bytes > MAX_RAW_BYTES) {
        return Err(WritePackError::TooLarge { raw_bytes });
    }
    let encode_failed = |source| WritePackError::Encode { index: ChunkIndex(0), source };
    let zero = ZeroChunk::encode(level).map_err(encode_failed)?;
    let claims = Claims {
        chunk_count: raw_bytes.map(|raw_bytes| raw_bytes.div_ceil(CHUNK_BYTES as u64)),
        next: Mutex::new((slots, 0)),
        stopped: AtomicBool::new(false),
    };
    let (finished_sender, finished) = sync_channel(slot_count(workers));
    thread::scope(|scope| {
        for _ in 0..workers.get() {
            let finished = finished_sender.clone();
            let claims = &claims;
            scope.spawn(move || work(source, claims, level, &finished));
        }
        drop(finished_sender);

        let mut order =
            InOrder { pack, zero: &zero, offset_bytes: 0, raw_bytes: 0, entries: Vec::new() };
        let written = order.write_all(claims.chunk_count, &finished, on_written, progress);
        claims.stopped.store(true, Ordering::Relaxed);
        drop(finished);
        written?;
        order.finish()
    })
}

/// The full chunk of zeros, encoded once: most of a sparse image is made of it.
struct ZeroChunk {
    entry: Entry,
    frame: Vec<u8>,
}

impl ZeroChunk {
    fn encode(level: i32) -> Result<Self, EncodeFailed> {
        let mut frame = Vec::new();
        let entry = ChunkEncoder::new(level)?.encode(&ZEROS, &mut frame)?;
        Ok(Self { entry, frame })
    }
}

/// Writes frames in the chunks' order.
struct InOrder<'a, W> {
    pack: &'a mut W,
    zero: &'a ZeroChunk,
    offset_bytes: u64,
    raw_bytes: u64,
    entries: Vec<Entry>,
}

impl<W: Write> InOrder<'_, W> {
    fn write_all<E: std::error::Error + 'static>(
        &mut self,
        chunk_count: Option<u64>,
        finished: &Receiver<Finished<E>>,
        on_written: impl Fn(ToHash),
        mut progress: impl FnMut(u64),
    ) -> Result<(), WritePackError<E>> {
        // Holds at most one item a slot.
        let mut early = BTreeMap::new();
        while Some(self.entries.len() as u64) != chunk_count {
            let index = ChunkIndex(self.entries.len() as u64);
            let (slot, outcome) = loop {
                if let Some(arrived) = early.remove(&index) {
                    break arrived;
                }
                let Ok(done) = finished.recv() else {
                    return Err(WritePackError::WorkerDied { index });
                };
                early.insert(done.index, (done.slot, done.outcome));
            };
            let offset_bytes = index.raw_offset_bytes();
            let encoded = match outcome {
                Some(Ok(encoded)) => encoded,
                Some(Err(Failure::Read(source))) => {
                    return Err(WritePackError::Read { offset_bytes, source });
                }
                Some(Err(Failure::Encode(source))) => {
                    return Err(WritePackError::Encode { index, source });
                }
                None => return Err(WritePackError::WorkerDied { index }),
            };
            let (entry, frame, chunk_bytes, chunks) = match &encoded {
                Encoded::Zero { chunks } => {
                    (self.zero.entry, &self.zero.frame, CHUNK_BYTES, *chunks)
                }
                Encoded::Data { entry, raw_bytes } => (*entry, &slot.frame, *raw_bytes, 1),
                Encoded::Nothing => break,
            };
            self.raw_bytes += chunk_bytes as u64 * chunks;
            if self.raw_bytes > MAX_RAW_BYTES {
                return Err(WritePackError::TooLarge { raw_bytes: self.raw_bytes });
            }
            for _ in 0..chunks {
                write_at(self.pack, &mut self.offset_bytes, frame)?;
                self.entries.push(entry);
            }
            on_written(ToHash { index, slot, encoded });
            progress(self.raw_bytes);
            if chunk_bytes < CHUNK_BYTES {
                break;
            }
        }
        Ok(())
    }

    fn finish<E: std::error::Error + 'static>(mut self) -> Result<Manifest, WritePackError<E>> {
        let manifest = Manifest::build(self.raw_bytes, &self.entries)
            .map_err(|source| WritePackError::Manifest { source })?;
        write_at(self.pack, &mut self.offset_bytes, &manifest.seek_table())?;
        Ok(manifest)
    }
}

fn write_at<E: std::error::Error + 'static>(
    pack: &mut impl Write,
    offset_bytes: &mut u64,
    bytes: &[u8],
) -> Result<(), WritePackError<E>> {
    pack.write_all(bytes)
        .map_err(|source| WritePackError::Write { offset_bytes: *offset_bytes, source })?;
    *offset_bytes += bytes.len() as u64;
    Ok(())
}
