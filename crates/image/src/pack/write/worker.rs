//! Workers that read and encode chunks.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender};

use parking_lot::Mutex;

use crate::pack::encode::{ChunkEncoder, EncodeFailed};
use crate::pack::manifest::{ChunkIndex, Entry};
use crate::pack::source::{RawBytes, RawSource};
use crate::pack::{CHUNK_BYTES, ZEROS};

/// The alignment of a slot's raw bytes. A large allocation starts 16 bytes into a page, and AMD
/// processors copy from the page cache to such an address four times slower.
const ALIGNMENT_BYTES: usize = 4096;

/// The longest run of zero chunks that is claimed at once. Passing each between the threads would
/// take seconds for a large empty disk.
const ZERO_RUN_BYTES_MAX: u64 = 1 << 30;

/// A chunk's raw bytes and its frame.
#[derive(Default)]
pub(super) struct Slot {
    buffer: Box<[u8]>,
    pub(super) frame: Vec<u8>,
}

impl Slot {
    pub(super) fn new() -> Self {
        let buffer = vec![0; CHUNK_BYTES + ALIGNMENT_BYTES].into_boxed_slice();
        Self { buffer, frame: Vec::new() }
    }

    /// The first `length` raw bytes, and the frame.
    pub(super) fn parts(&mut self, length: usize) -> (&mut [u8], &mut Vec<u8>) {
        let start = self.buffer.as_ptr().addr().wrapping_neg() % ALIGNMENT_BYTES;
        (&mut self.buffer[start..][..length], &mut self.frame)
    }
}

/// Gives each chunk to one worker, in order, with a slot for it.
pub(super) struct Claims {
    /// `None` if the length is unknown. Chunks are then handed out until the writer sees the end.
    pub(super) chunk_count: Option<u64>,
    pub(super) next: Mutex<(Receiver<Slot>, u64)>,
    pub(super) stopped: AtomicBool,
}

impl Claims {
    /// The next chunk, a slot, and the number of zero chunks from there on that are claimed with it.
    fn next(&self, source: &impl RawSource) -> Option<(ChunkIndex, Slot, u64)> {
        let mut next = self.next.lock();
        if self.stopped.load(Ordering::Relaxed) || Some(next.1) == self.chunk_count {
            return None;
        }
        let slot = next.0.recv().ok()?;
        let index = ChunkIndex(next.1);
        let offset_bytes = index.raw_offset_bytes();
        let rest_bytes = source.raw_bytes().unwrap_or_default().saturating_sub(offset_bytes);
        let zero_bytes = source.zero_bytes(offset_bytes, rest_bytes.min(ZERO_RUN_BYTES_MAX));
        let zero_chunks = zero_bytes.min(rest_bytes) / CHUNK_BYTES as u64;
        next.1 += zero_chunks.max(1);
        Some((index, slot, zero_chunks))
    }
}

/// The result of encoding a chunk.
pub(super) enum Encoded {
    /// Full chunks of zeros, from this one on.
    Zero { chunks: u64 },
    /// The slot holds the raw bytes and the frame.
    Data { entry: Entry, raw_bytes: usize },
    /// The image ended before this chunk.
    Nothing,
}

pub(super) enum Failure<E> {
    Read(E),
    Encode(EncodeFailed),
}

pub(super) struct Finished<E> {
    pub(super) index: ChunkIndex,
    pub(super) slot: Slot,
    /// `None` when the worker panicked.
    pub(super) outcome: Option<Result<Encoded, Failure<E>>>,
}

/// A claimed chunk. Reports on drop, even during a panic, so that the writer never hangs.
struct Claim<'a, E> {
    finished: &'a SyncSender<Finished<E>>,
    index: ChunkIndex,
    slot: Slot,
    outcome: Option<Result<Encoded, Failure<E>>>,
}

impl<E> Drop for Claim<'_, E> {
    fn drop(&mut self) {
        let slot = std::mem::take(&mut self.slot);
        let outcome = self.outcome.take();
        // Fails only when the writer has given up.
        let _ = self.finished.send(Finished { index: self.index, slot, outcome });
    }
}

/// Encodes chunks until none is left or the writer stops.
pub(super) fn work<S: RawSource>(
    source: &S,
    claims: &Claims,
    level: i32,
    finished: &SyncSender<Finished<S::Error>>,
) {
    let mut encoder = None;
    while let Some((index, slot, zero_chunks)) = claims.next(source) {
        let mut claim = Claim { finished, index, slot, outcome: None };
        let outcome = match zero_chunks {
            0 => encode_chunk(source, &mut encoder, level, index, &mut claim.slot),
            chunks => Ok(Encoded::Zero { chunks }),
        };
        claim.outcome = Some(outcome);
    }
}

fn encode_chunk<S: RawSource>(
    source: &S,
    encoder: &mut Option<ChunkEncoder>,
    level: i32,
    index: ChunkIndex,
    slot: &mut Slot,
) -> Result<Encoded, Failure<S::Error>> {
    let offset_bytes = index.raw_offset_bytes();
    let rest_bytes = source.raw_bytes().map_or(u64::MAX, |raw_bytes| raw_bytes - offset_bytes);
    let wanted_bytes = rest_bytes.min(CHUNK_BYTES as u64) as usize;
    let read = source.read(offset_bytes, slot.parts(wanted_bytes).0).map_err(Failure::Read)?;
    let raw_bytes = match read {
        RawBytes::Zero | RawBytes::Data => wanted_bytes,
        RawBytes::End { bytes: 0 } => return Ok(Encoded::Nothing),
        RawBytes::End { bytes } => bytes,
    };
    let (raw, frame) = slot.parts(raw_bytes);
    if raw_bytes == CHUNK_BYTES && (read == RawBytes::Zero || raw == ZEROS) {
        return Ok(Encoded::Zero { chunks: 1 });
    }
    if read == RawBytes::Zero {
        raw.fill(0);
    }
    let encoder = match encoder {
        Some(encoder) => encoder,
        None => encoder.insert(ChunkEncoder::new(level).map_err(Failure::Encode)?),
    };
    let entry = encoder.encode(raw, frame).map_err(Failure::Encode)?;
    Ok(Encoded::Data { entry, raw_bytes })
}
