//! The slots in which preparations run, and each project's share of them.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::prepare::Progress;

/// Concurrent preparations. Each uses all cores; the second one fills the gaps in which the first
/// waits for its source. More would only delay all of them.
const PREPARATIONS_MAX: usize = 2;

/// Prefetches take long, so one slot stays for deployments.
const PREFETCHES_MAX: usize = PREPARATIONS_MAX - 1;

/// A download that gains less than this within [`SLOW_INTERVAL`] waits for its origin, not for a
/// processor. It gives its slot to the next image.
const SLOW_BYTES: u64 = 4 << 20;
const SLOW_INTERVAL: Duration = Duration::from_secs(3);

/// A project's preparation keeps its slot for this long while another one waits.
const TURN: Duration = Duration::from_secs(5);

/// The preparations that run on without a slot. Each holds a few threads and a connection.
const EXTRA_MAX: usize = 64;

/// The slow downloads of one project.
const SLOW_PER_PROJECT_MAX: usize = 8;

pub(crate) struct Slots {
    main: Arc<Semaphore>,
    prefetches: Arc<Semaphore>,
    extra: Arc<Semaphore>,
    /// The preparations that wait for one of `main`.
    waiting: AtomicUsize,
    shares: Mutex<HashMap<String, Weak<Share>>>,
}

/// The limits of one project.
struct Share {
    running: Arc<Semaphore>,
    slow: Arc<Semaphore>,
}

/// The right to run one preparation.
pub(crate) struct Slot<'a> {
    slots: &'a Slots,
    main: OwnedSemaphorePermit,
    prefetch: Option<OwnedSemaphorePermit>,
    share: Option<Arc<Share>>,
    of_share: Option<OwnedSemaphorePermit>,
}

struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

fn semaphore(permits: usize) -> Arc<Semaphore> {
    Arc::new(Semaphore::new(permits))
}

async fn take(semaphore: &Arc<Semaphore>) -> OwnedSemaphorePermit {
    Arc::clone(semaphore).acquire_owned().await.expect("the semaphores are never closed")
}

impl Default for Slots {
    fn default() -> Self {
        Self {
            main: semaphore(PREPARATIONS_MAX),
            prefetches: semaphore(PREFETCHES_MAX),
            extra: semaphore(EXTRA_MAX),
            waiting: AtomicUsize::new(0),
            shares: Mutex::default(),
        }
    }
}

impl Slots {
    fn share(&self, project: &str) -> Arc<Share> {
        let mut shares = self.shares.lock();
        shares.retain(|_, share| share.strong_count() > 0);
        shares.get(project).and_then(Weak::upgrade).unwrap_or_else(|| {
            let running = semaphore(PREPARATIONS_MAX);
            let share = Arc::new(Share { running, slow: semaphore(SLOW_PER_PROJECT_MAX) });
            shares.insert(project.to_owned(), Arc::downgrade(&share));
            share
        })
    }

    /// Waits for a slot. A project's preparations first wait for each other.
    pub(crate) async fn acquire(&self, project: Option<&str>, progress: &Progress) -> Slot<'_> {
        // A deployment that comes to want a prefetched image does not wait for other prefetches.
        let prefetch = tokio::select! {
            biased;
            () = progress.awaited() => None,
            permit = take(&self.prefetches) => Some(permit),
        };
        let share = project.map(|project| self.share(project));
        let of_share = match &share {
            Some(share) => progress.shared().run_until_cancelled(take(&share.running)).await,
            None => None,
        };
        self.waiting.fetch_add(1, Ordering::Relaxed);
        let _waiting = Waiting(&self.waiting);
        Slot { slots: self, main: take(&self.main).await, prefetch, share, of_share }
    }

    async fn contended(&self) {
        tokio::time::sleep(TURN).await;
        while self.waiting.load(Ordering::Relaxed) == 0 {
            tokio::time::sleep(TURN / 5).await;
        }
    }
}

impl Slot<'_> {
    /// Holds the slot while its preparation needs it. Never returns.
    pub(crate) async fn hold(self, progress: &Progress, is_download: bool) {
        let Self { slots, main, prefetch, share, of_share } = self;
        let slow = || progress.slower_than(SLOW_BYTES, SLOW_INTERVAL);
        tokio::select! {
            () = slow(), if is_download => {}
            () = slots.contended(), if share.is_some() => {}
            else => std::future::pending().await,
        }
        let _extra = take(&slots.extra).await;
        drop((main, prefetch));
        if let Some(share) = share.as_ref().filter(|_| is_download) {
            slow().await;
            let _slow = take(&share.slow).await;
            drop(of_share);
            std::future::pending::<()>().await;
        }
        std::future::pending().await
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::time::{Instant, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn project_waits_for_its_own_preparations_and_yields_to_others() {
        let slots = Slots::default();
        let progress = Progress::new(true);
        let first = slots.acquire(Some("red"), &progress).await;
        let second = slots.acquire(Some("red"), &progress).await;
        let others = async {
            assert!(timeout(TURN * 10, slots.acquire(Some("red"), &progress)).await.is_err());
            let start = Instant::now();
            let _blue = slots.acquire(Some("blue"), &progress).await;
            assert!(start.elapsed() <= TURN);
            assert!(slots.acquire(Some("red"), &progress).now_or_never().is_none());
        };
        tokio::select! {
            () = first.hold(&progress, false) => unreachable!(),
            () = second.hold(&progress, false) => unreachable!(),
            () = others => {}
        }
    }
}
