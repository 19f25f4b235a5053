//! Send rate limits. Clients are served round-robin in small quanta, so that they share equally.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::reader::Client;

/// The quantum sent in one turn.
const TURN_BYTES: usize = 64 << 10;

/// How far sending may run ahead of the rate. Compensates for timers that fire a millisecond or two
/// late.
const AHEAD: Duration = Duration::from_millis(20);

/// A shared rate limiter.
#[derive(Debug)]
struct Pace {
    bytes_per_second: u64,
    /// The time at which all granted bytes will have been sent.
    sent_at: Mutex<Instant>,
}

impl Pace {
    /// Returns `None` for 0, which means unlimited.
    fn of(bytes_per_second: u64) -> Option<Self> {
        let sent_at = Mutex::new(Instant::now());
        (bytes_per_second > 0).then_some(Self { bytes_per_second, sent_at })
    }

    /// Waits for permission to send `bytes`, in FIFO order.
    async fn turn(&self, bytes: usize) {
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64);
        let due = {
            let mut sent_at = self.sent_at.lock();
            *sent_at = (*sent_at).max(Instant::now()) + cost;
            *sent_at - AHEAD
        };
        if due > Instant::now() {
            tokio::time::sleep_until(due).await;
        }
    }
}

/// The total and per-client rate limits.
pub(crate) struct Shares {
    all: Option<Arc<Pace>>,
    client_bytes_per_second: u64,
    /// The lanes of active clients.
    lanes: Mutex<HashMap<Client, Weak<Lane>>>,
}

/// Serialises one client's responses, so that parallel requests gain no extra bandwidth.
#[derive(Debug)]
struct Lane {
    turn: tokio::sync::Mutex<()>,
    pace: Option<Pace>,
}

/// The share of one response.
pub(super) struct Share {
    all: Option<Arc<Pace>>,
    lane: Arc<Lane>,
}

impl Shares {
    /// A rate of 0 means unlimited.
    pub(crate) fn new(bytes_per_second: u64, client_bytes_per_second: u64) -> Self {
        let all = Pace::of(bytes_per_second).map(Arc::new);
        Self { all, client_bytes_per_second, lanes: Mutex::default() }
    }

    /// The share of a response to a client; `None` if no limit applies.
    pub(super) fn of(&self, client: Client) -> Option<Share> {
        if self.all.is_none() && self.client_bytes_per_second == 0 {
            return None;
        }
        let mut lanes = self.lanes.lock();
        let known = lanes.get(&client).and_then(Weak::upgrade);
        let lane = known.unwrap_or_else(|| {
            let pace = Pace::of(self.client_bytes_per_second);
            let lane = Arc::new(Lane { turn: tokio::sync::Mutex::default(), pace });
            lanes.retain(|_, lane| lane.strong_count() > 0);
            lanes.insert(client, Arc::downgrade(&lane));
            lane
        });
        Some(Share { all: self.all.clone(), lane })
    }
}

impl Share {
    /// Waits for a turn of `bytes`.
    async fn turn(&self, bytes: usize) {
        // Only one response per client queues for the shared limit.
        let _turn = self.lane.turn.lock().await;
        for pace in self.lane.pace.iter().chain(self.all.as_deref()) {
            pace.turn(bytes).await;
        }
    }
}

/// `pieces` as fast as their share allows.
pub(super) fn paced(
    pieces: impl Stream<Item = io::Result<Bytes>> + Send,
    share: Option<Share>,
) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let share = share.map(Arc::new);
    let turn_bytes = if share.is_some() { TURN_BYTES } else { usize::MAX };
    pieces
        .map_ok(move |piece| {
            let starts = (0..piece.len()).step_by(turn_bytes);
            let turns = starts.map(move |start| {
                let end = piece.len().min(start.saturating_add(turn_bytes));
                Ok(piece.slice(start..end))
            });
            futures::stream::iter(turns)
        })
        .try_flatten()
        .then(move |turn| {
            let share = share.clone();
            async move {
                if let (Some(share), Ok(turn)) = (share, &turn) {
                    share.turn(turn.len()).await;
                }
                turn
            }
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each client reads a megabyte over its number of parallel responses. Returns their finish
    /// times.
    async fn read(shares: &Shares, responses: &[usize]) -> Vec<f64> {
        let began = Instant::now();
        let reads = responses.iter().enumerate().map(|(number, &responses)| async move {
            let client = Client::Deployment(uuid::Uuid::from_u128(number as u128));
            let read = (0..responses).map(|_| async {
                let piece_bytes = (1 << 20) / responses;
                let pieces = futures::stream::iter([Ok(vec![1; piece_bytes].into())]);
                let sent = paced(pieces, shares.of(client));
                let read: usize =
                    sent.try_fold(0, async |sum, it| Ok(sum + it.len())).await.unwrap();
                assert_eq!(read, piece_bytes);
            });
            futures::future::join_all(read).await;
            began.elapsed().as_secs_f64()
        });
        futures::future::join_all(reads).await
    }

    #[tokio::test(start_paused = true)]
    async fn shares_rate_equally_regardless_of_response_count() {
        let shares = Shares::new(8 << 20, 0);
        let seconds = read(&shares, &[1, 1, 8, 2]).await;
        let (first, last) = (
            seconds.iter().copied().fold(9.0, f64::min),
            seconds.iter().copied().fold(0.0, f64::max),
        );
        // Four megabytes at eight a second.
        assert!(last >= 0.45, "{seconds:?}");
        assert!(first > 0.8 * last, "{seconds:?}");
        assert!(shares.lanes.lock().values().all(|lane| lane.strong_count() == 0));
    }

    #[tokio::test]
    async fn limits_client_across_responses_unless_unlimited() {
        let seconds = read(&Shares::new(64 << 20, 4 << 20), &[4]).await;
        assert!(seconds[0] >= 0.2, "{seconds:?}");
        assert!(Pace::of(0).is_none());
        let shares = Shares::new(0, 0);
        assert!(shares.of(Client::Deployment(uuid::Uuid::nil())).is_none());
        read(&shares, &[1, 1]).await;
    }
}
