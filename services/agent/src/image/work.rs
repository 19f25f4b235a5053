//! The chunks that are still to be fetched, and how they are distributed to servers.
//!
//! Pieces get smaller towards the end (guided self-scheduling; Polychronopoulos and Kuck, 1987): all servers send until the last
//! moment, also of a small image, and a slow one is left with little when the others are done.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;

/// The maximum number of chunks per request. They take tens of milliseconds at 10 Gbit/s, which
/// makes request latency negligible.
pub(super) const PIECE_CHUNKS: u64 = 64;

/// The queue of unassigned pieces.
pub(super) struct Work {
    pieces: Mutex<VecDeque<Piece>>,
    added: Notify,
    servers: AtomicUsize,
}

/// Consecutive chunks of the pack, which may include unwanted ones.
pub(super) struct Piece {
    pub(super) chunks: Range<u64>,
    /// The server that sent it corrupt. It is retried only if no other server takes the piece.
    pub(super) last_asked: Option<usize>,
}

impl Work {
    /// Assumes one server until `share_among` is called.
    pub(super) fn new(wanted: impl Iterator<Item = Range<u64>>) -> Self {
        let pieces = wanted.map(|chunks| Piece { chunks, last_asked: None }).collect();
        Self { pieces: Mutex::new(pieces), added: Notify::new(), servers: AtomicUsize::new(1) }
    }

    /// Updates the server count.
    pub(super) fn share_among(&self, servers: usize) {
        self.servers.store(servers, Ordering::Relaxed);
    }

    /// Takes the beginning of the piece at `place`: half of a server's share of all that is left.
    fn cut(&self, pieces: &mut VecDeque<Piece>, place: usize) -> Piece {
        let count = match self.servers.load(Ordering::Relaxed) as u64 {
            0 | 1 => PIECE_CHUNKS,
            servers => {
                let left: u64 =
                    pieces.iter().map(|piece| piece.chunks.end - piece.chunks.start).sum();
                left.div_ceil(2 * servers).min(PIECE_CHUNKS)
            }
        };
        let rest = &mut pieces[place];
        let end = rest.chunks.end.min(rest.chunks.start + count);
        let piece = Piece { chunks: rest.chunks.start..end, last_asked: rest.last_asked };
        rest.chunks.start = end;
        if rest.chunks.is_empty() {
            pieces.remove(place);
        }
        piece
    }

    /// Requeues a piece at the front.
    pub(super) fn add(&self, piece: Piece) {
        self.pieces.lock().push_front(piece);
        self.added.notify_waiters();
    }

    /// Waits for the next piece. A server gets a piece that it sent corrupt only if no other takes
    /// it within `patience`.
    pub(super) async fn take(&self, server: usize, patience: Duration) -> Piece {
        loop {
            // Register before checking, to avoid a lost wakeup.
            let added = self.added.notified();
            tokio::pin!(added);
            added.as_mut().enable();
            let is_own = {
                let mut pieces = self.pieces.lock();
                let own = |piece: &Piece| piece.last_asked == Some(server);
                if let Some(place) = pieces.iter().position(|piece| !own(piece)) {
                    return self.cut(&mut pieces, place);
                }
                !pieces.is_empty()
            };
            if !is_own {
                added.await;
                continue;
            }
            if tokio::time::timeout(patience, added).await.is_err()
                && let Some(piece) = self.pieces.lock().pop_front()
            {
                return piece;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn dealt(wanted: &[Range<u64>], servers: usize) -> Vec<u64> {
        let work = Work::new(wanted.iter().cloned());
        work.share_among(servers);
        let pieces = std::iter::from_fn(|| work.take(0, Duration::ZERO).now_or_never());
        let pieces: Vec<_> = pieces.map(|piece| piece.chunks).collect();
        assert!(
            pieces.iter().cloned().flatten().eq(wanted.iter().cloned().flatten()),
            "{pieces:?}"
        );
        pieces.iter().map(|piece| piece.end - piece.start).collect()
    }

    #[test]
    fn minimises_requests_to_single_server() {
        assert_eq!(dealt(&[0..150, 200..203], 1), [64, 64, 22, 3]);
    }

    #[test]
    fn shrinks_last_pieces_for_several_servers() {
        assert_eq!(dealt(&[0..2, 10..40], 2), [2, 8, 6, 4, 3, 3, 2, 1, 1, 1, 1]);
        assert_eq!(dealt(&[0..300, 400..420], 2)[..3], [64, 64, 48]);
    }
}
