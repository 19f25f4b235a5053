//! Preparations in progress: one for each key, whatever the number of callers.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::watch;

use crate::catalogue::{Entry, Key};
use crate::error::PrepareError;

/// What a preparation is doing.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Phase {
    Resolving,
    Queued,
    Copying,
    Downloading,
    Converting,
    Verifying,
}

impl Phase {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Resolving => "resolving",
            Self::Queued => "queued",
            Self::Copying => "copying",
            Self::Downloading => "downloading",
            Self::Converting => "converting",
            Self::Verifying => "verifying",
        }
    }
}

/// How a preparation ended.
pub(crate) type Outcome = Arc<Result<Entry, PrepareError>>;

/// What callers see of a preparation.
#[derive(Clone, Debug)]
pub(crate) struct JobState {
    pub(crate) phase: Phase,
    pub(crate) done_bytes: u64,
    /// 0 while unknown.
    pub(crate) total_bytes: u64,
    pub(crate) phase_since: Instant,
    /// Whether one of the callers waits for the image, and not all want it prepared ahead.
    is_awaited: bool,
    pub(crate) outcome: Option<Outcome>,
}

/// Where a preparation tells how far it is.
#[derive(Clone, Debug)]
pub(crate) struct Progress(Arc<watch::Sender<JobState>>);

impl Progress {
    pub(crate) fn new(is_awaited: bool) -> Self {
        let state = JobState {
            phase: Phase::Resolving,
            done_bytes: 0,
            total_bytes: 0,
            phase_since: Instant::now(),
            is_awaited,
            outcome: None,
        };
        Self(Arc::new(watch::Sender::new(state)))
    }

    /// Tells how far the present phase is. While a source is downloaded and converted at once, the
    /// download is what is told until it ends.
    pub(crate) fn report(&self, phase: Phase, done_bytes: u64, total_bytes: u64) {
        self.0.send_if_modified(|state| {
            let downloads =
                state.phase == Phase::Downloading && state.done_bytes < state.total_bytes;
            if downloads && phase == Phase::Converting {
                return false;
            }
            if state.phase != phase {
                state.phase = phase;
                state.phase_since = Instant::now();
            }
            state.done_bytes = done_bytes;
            state.total_bytes = total_bytes;
            true
        });
    }

    /// Returns as soon as somebody waits for the image.
    pub(crate) async fn awaited(&self) {
        // Fails without a sender only, and that is here.
        let _ = self.0.subscribe().wait_for(|state| state.is_awaited).await;
    }

    /// Returns once the preparation has advanced by less than `bytes` within one `interval`.
    pub(crate) async fn slower_than(&self, bytes: u64, interval: Duration) {
        let position = || {
            let state = self.0.borrow();
            (state.phase, state.done_bytes)
        };
        loop {
            let (phase, before) = position();
            tokio::time::sleep(interval).await;
            let (phase_now, now) = position();
            if phase == phase_now && now.saturating_sub(before) < bytes {
                return;
            }
        }
    }

    pub(crate) fn is_awaited(&self) -> bool {
        self.0.borrow().is_awaited
    }

    /// Adds a caller, which may be the first one that waits for the result.
    pub(crate) fn join(&self, is_awaited: bool) -> Job {
        self.0.send_modify(|state| state.is_awaited |= is_awaited);
        self.0.subscribe()
    }

    fn finish(&self, outcome: Outcome) {
        self.0.send_modify(|state| state.outcome = Some(outcome));
    }
}

/// A preparation that callers can follow.
pub(crate) type Job = watch::Receiver<JobState>;

/// The preparations in progress.
#[derive(Debug, Default)]
pub(crate) struct Jobs(Mutex<HashMap<Key, Progress>>);

impl Jobs {
    /// The job of a key; if there is none, what `begin` finds or starts. No two callers are in
    /// `begin` at once, so what it looks up cannot be outdated by a job that ends meanwhile.
    pub(crate) fn join_or<E>(
        &self,
        key: &Key,
        is_awaited: bool,
        begin: impl FnOnce() -> Result<Begun, E>,
    ) -> Result<Joined, E> {
        let mut jobs = self.lock();
        if let Some(progress) = jobs.get(key) {
            return Ok(Joined::Job(progress.join(is_awaited)));
        }
        match begin()? {
            Begun::Prepared(entry) => Ok(Joined::Prepared(entry)),
            Begun::Job(progress) => {
                let job = progress.0.subscribe();
                jobs.insert(key.clone(), progress);
                Ok(Joined::Job(job))
            }
        }
    }

    /// Runs `publish` and, if it succeeds, closes the job of `key` to new callers in the same
    /// step. A caller that joined later could be given an image that was evicted before it asked.
    pub(crate) fn close_with<E>(
        &self,
        key: &Key,
        publish: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        let mut jobs = self.lock();
        publish()?;
        jobs.remove(key);
        Ok(())
    }

    /// Gives the outcome to a job's callers, and closes the job if it is still open.
    pub(crate) fn finish(
        &self,
        key: &Key,
        progress: &Progress,
        outcome: Result<Entry, PrepareError>,
    ) {
        let mut jobs = self.lock();
        // After `close_with`, the key may belong to a newer job.
        if jobs.get(key).is_some_and(|open| Arc::ptr_eq(&open.0, &progress.0)) {
            jobs.remove(key);
        }
        progress.finish(Arc::new(outcome));
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<Key, Progress>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// What a caller began that found no job.
pub(crate) enum Begun {
    /// Nothing: the image is there.
    Prepared(Box<Entry>),
    Job(Progress),
}

/// What a caller gets.
pub(crate) enum Joined {
    Prepared(Box<Entry>),
    Job(Job),
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the progress of the job that the call starts, or `None` if it joins one.
    fn request(jobs: &Jobs, key: &Key) -> Option<Progress> {
        let mut started = None;
        let begin = || Ok::<_, ()>(Begun::Job(started.insert(Progress::new(true)).clone()));
        jobs.join_or(key, true, begin).unwrap();
        started
    }

    #[test]
    fn request_after_publication_does_not_join_the_unfinished_job() {
        let jobs = Jobs::default();
        let key = Key::of(&["image"]);
        let first = request(&jobs, &key).unwrap();
        jobs.close_with(&key, || Ok::<_, ()>(())).unwrap();
        let second = request(&jobs, &key).expect("a new job");

        jobs.finish(&key, &first, Err(PrepareError::Lost));
        assert!(first.0.borrow().outcome.is_some());
        assert!(second.0.borrow().outcome.is_none());
        assert!(request(&jobs, &key).is_none(), "the second job is still open");
    }

    #[test]
    fn job_stays_open_after_a_failed_publication_until_it_finishes() {
        let jobs = Jobs::default();
        let key = Key::of(&["image"]);
        let first = request(&jobs, &key).unwrap();
        jobs.close_with(&key, || Err(())).unwrap_err();
        assert!(request(&jobs, &key).is_none());

        jobs.finish(&key, &first, Err(PrepareError::Lost));
        assert!(request(&jobs, &key).is_some());
    }
}
