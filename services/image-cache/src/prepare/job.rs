//! Preparations in progress: one for each key, whatever the number of callers.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use strum::IntoStaticStr;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::catalogue::{Entry, Key};
use crate::error::PrepareError;

#[derive(Clone, Copy, Debug, Eq, PartialEq, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub(crate) enum Phase {
    Resolving,
    Queued,
    Copying,
    Downloading,
    Converting,
    Verifying,
}

/// How a preparation ended.
pub(crate) type Outcome = Arc<Result<Entry, PrepareError>>;

/// The state of a preparation that callers observe.
#[derive(Clone, Debug)]
pub(crate) struct JobState {
    pub(crate) phase: Phase,
    pub(crate) done_bytes: u64,
    /// 0 while unknown.
    pub(crate) total_bytes: u64,
    pub(crate) phase_since: Instant,
    /// Whether any caller waits for the image, rather than prefetching it.
    is_awaited: bool,
    /// The project that has started it, until the site joins.
    project: Option<String>,
    pub(crate) outcome: Option<Outcome>,
}

/// Publishes a preparation's progress.
#[derive(Clone, Debug)]
pub(crate) struct Progress {
    state: Arc<watch::Sender<JobState>>,
    shared: CancellationToken,
    abandoned: CancellationToken,
}

impl Progress {
    pub(crate) fn new(is_awaited: bool) -> Self {
        let state = JobState {
            phase: Phase::Resolving,
            done_bytes: 0,
            total_bytes: 0,
            phase_since: Instant::now(),
            is_awaited,
            project: None,
            outcome: None,
        };
        Self {
            state: Arc::new(watch::Sender::new(state)),
            shared: CancellationToken::new(),
            abandoned: CancellationToken::new(),
        }
    }

    pub(crate) fn for_project(self, project: Option<&str>) -> Self {
        self.state.send_modify(|state| state.project = project.map(str::to_owned));
        self
    }

    /// Cancelled once the site or another project wants the image too.
    pub(crate) const fn shared(&self) -> &CancellationToken {
        &self.shared
    }

    /// Cancelled once the preparation is to give up its place in the queue, or its download.
    pub(crate) const fn abandoned(&self) -> &CancellationToken {
        &self.abandoned
    }

    /// Abandons a project's preparation that has had no caller for `grace`. Never returns, because
    /// the preparation must still remove its files.
    pub(crate) async fn abandon_after(&self, grace: Duration) {
        while self.state.borrow().project.is_some() && !self.abandoned.is_cancelled() {
            self.state.closed().await;
            tokio::time::sleep(grace).await;
            if let Some(project) = &self.state.borrow().project
                && self.state.receiver_count() == 0
            {
                tracing::info!(project, "preparation cancelled, because it has no callers left");
                self.abandoned.cancel();
            }
        }
        std::future::pending().await
    }

    fn share_with(&self, project: Option<&str>) {
        self.state.send_modify(|state| {
            if state.project.as_deref() != project {
                self.shared.cancel();
                state.project.take_if(|_| project.is_none());
            }
        });
    }

    /// Reports the progress of a phase. While downloading and converting overlap, the download
    /// takes precedence.
    pub(crate) fn report(&self, phase: Phase, done_bytes: u64, total_bytes: u64) {
        self.state.send_if_modified(|state| {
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

    /// Returns as soon as a caller waits for the image.
    pub(crate) async fn awaited(&self) {
        // Cannot fail, because `self` holds the sender.
        let _ = self.state.subscribe().wait_for(|state| state.is_awaited).await;
    }

    /// Returns once the preparation has advanced by less than `bytes` within one `interval`.
    pub(crate) async fn slower_than(&self, bytes: u64, interval: Duration) {
        let position = || {
            let state = self.state.borrow();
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
        self.state.borrow().is_awaited
    }

    /// Adds a caller, which may be the first one that waits for the result.
    pub(crate) fn join(&self, is_awaited: bool) -> Job {
        self.state.send_modify(|state| state.is_awaited |= is_awaited);
        self.state.subscribe()
    }

    fn finish(&self, outcome: Outcome) {
        self.state.send_modify(|state| state.outcome = Some(outcome));
    }
}

/// A preparation that callers can follow.
pub(crate) type Job = watch::Receiver<JobState>;

/// The preparations in progress.
#[derive(Debug, Default)]
pub(crate) struct Jobs(Mutex<HashMap<Key, Progress>>);

impl Jobs {
    /// Joins the job for `key`, or else calls `begin`. That runs under the lock, so its lookup
    /// cannot race with a finishing job.
    pub(crate) fn join_or<E>(
        &self,
        key: &Key,
        is_awaited: bool,
        project: Option<&str>,
        begin: impl FnOnce() -> Result<Begun, E>,
    ) -> Result<Joined, E> {
        let mut jobs = self.0.lock();
        if let Some(progress) = jobs.get(key) {
            progress.share_with(project);
            return Ok(Joined::Job(progress.join(is_awaited)));
        }
        match begin()? {
            Begun::Prepared(entry) => Ok(Joined::Prepared(entry)),
            Begun::Job(progress) => {
                let job = progress.state.subscribe();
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
        let mut jobs = self.0.lock();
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
        let mut jobs = self.0.lock();
        // After `close_with`, the key may belong to a newer job.
        if jobs.get(key).is_some_and(|open| Arc::ptr_eq(&open.state, &progress.state)) {
            jobs.remove(key);
        }
        progress.finish(Arc::new(outcome));
    }
}

/// The result of `begin` in `join_or`.
pub(crate) enum Begun {
    /// The image is already prepared.
    Prepared(Box<Entry>),
    Job(Progress),
}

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
        jobs.join_or(key, true, None, begin).unwrap();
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
        assert!(first.state.borrow().outcome.is_some());
        assert!(second.state.borrow().outcome.is_none());
        assert!(request(&jobs, &key).is_none(), "the second job is still open");
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_projects_preparation_without_callers_is_abandoned() {
        const GRACE: Duration = Duration::from_secs(15);
        for (project, joiner, is_waited_for, expected) in [
            (Some("red"), Some("red"), false, true),
            (Some("red"), Some("blue"), false, true),
            (Some("red"), Some("red"), true, false),
            (Some("red"), None, false, false),
            (None, Some("red"), false, false),
        ] {
            let progress = Progress::new(true).for_project(project);
            progress.share_with(joiner);
            let _job = is_waited_for.then(|| progress.join(true));
            tokio::time::timeout(GRACE * 2, progress.abandon_after(GRACE)).await.unwrap_err();
            assert_eq!(progress.abandoned().is_cancelled(), expected, "{project:?} {joiner:?}");
        }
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
