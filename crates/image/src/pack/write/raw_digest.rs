//! The raw image's digest.

use std::sync::mpsc::{Receiver, SyncSender, TryRecvError};

use super::worker::{Encoded, Slot};
use crate::digest::{Algorithm, Digest, Hasher};
use crate::pack::manifest::ChunkIndex;
use crate::pack::source::{RawBytes, RawSource};
use crate::pack::{CHUNK_BYTES, ZEROS};

/// A chunk for the digest thread, and the slot to free afterwards.
pub(super) struct ToHash {
    pub(super) index: ChunkIndex,
    pub(super) slot: Slot,
    pub(super) encoded: Encoded,
}

/// The running digest of the raw image.
pub(super) struct RawDigest {
    hasher: Hasher,
    done_bytes: u64,
    /// The offset at which `copy` declined. It is not retried there, since declining can be slow.
    refused_at: Option<u64>,
}

impl RawDigest {
    pub(super) fn new(algorithm: Algorithm) -> Self {
        Self { hasher: Hasher::new(algorithm), done_bytes: 0, refused_at: None }
    }

    /// Hashes chunks until `to_hash` closes, reading ahead from the source where possible.
    pub(super) fn compute<S: RawSource>(
        mut self,
        source: &S,
        to_hash: &Receiver<ToHash>,
        free: &SyncSender<Slot>,
    ) -> Digest {
        let mut buffer = Slot::new();
        loop {
            let next = match to_hash.try_recv() {
                Err(TryRecvError::Empty) if self.run_ahead(source, &mut buffer) => continue,
                Err(TryRecvError::Empty) => to_hash.recv().ok(),
                next => next.ok(),
            };
            let Some(ToHash { index, mut slot, encoded }) = next else { break };
            match encoded {
                Encoded::Zero { chunks } => {
                    while self.done_bytes < ChunkIndex(index.0 + chunks).raw_offset_bytes() {
                        self.update(&ZEROS);
                    }
                }
                Encoded::Data { raw_bytes, .. } if index.raw_offset_bytes() == self.done_bytes => {
                    self.update(slot.parts(raw_bytes).0)
                }
                Encoded::Data { .. } | Encoded::Nothing => {}
            }
            // No slot is needed after the last chunk.
            let _ = free.send(slot);
        }
        self.hasher.finish()
    }

    /// Hashes the next chunk if the source gives it cheaply.
    fn run_ahead<S: RawSource>(&mut self, source: &S, buffer: &mut Slot) -> bool {
        let rest_bytes = source.raw_bytes().unwrap_or_default().saturating_sub(self.done_bytes);
        let wanted_bytes = rest_bytes.min(CHUNK_BYTES as u64) as usize;
        if wanted_bytes == 0 || self.refused_at == Some(self.done_bytes) {
            return false;
        }
        let (buffer, _) = buffer.parts(wanted_bytes);
        match source.copy(self.done_bytes, buffer) {
            Some(RawBytes::Zero) => self.update(&ZEROS[..wanted_bytes]),
            Some(RawBytes::Data) => self.update(buffer),
            Some(RawBytes::End { .. }) | None => {
                self.refused_at = Some(self.done_bytes);
                return false;
            }
        }
        true
    }

    fn update(&mut self, bytes: &[u8]) {
        self.hasher.update(bytes);
        self.done_bytes += bytes.len() as u64;
    }
}
