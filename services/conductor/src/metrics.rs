//! The conductor's metrics, documented in `docs/reference/metrics.md`.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use bessemer_domain::model::ids::ConductorId;
use bessemer_domain::plan::StepStatus;
use bessemer_domain::{Event, EventRecord, State, Subject};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

type Labels<const N: usize> = [(&'static str, String); N];

/// Counts and gauges. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Metrics {
    /// This conductor's actor name in events.
    actor: String,
    steps: Family<Labels<2>, Counter>,
    step_seconds: Family<Labels<1>, Histogram, fn() -> Histogram>,
    running: Gauge,
    waiting: Gauge,
    unpublished: Gauge,
    publication_lag: Gauge<f64, AtomicU64>,
    power_looks: Family<Labels<1>, Counter>,
    power_sync_lag: Gauge<f64, AtomicU64>,
    /// The time at which the publication backlog last became non-empty.
    behind_since: Arc<Mutex<Option<Instant>>>,
    published_at: Arc<Mutex<Option<Instant>>>,
}

fn power_outcome(outcome: &str) -> Labels<1> {
    [("outcome", outcome.to_owned())]
}

/// The buckets range from one BMC request to the erasure of a large disk.
fn step_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.1, 3.0, 12))
}

impl Metrics {
    pub(crate) fn new(conductor: &ConductorId) -> Self {
        let power_looks = Family::<Labels<1>, Counter>::default();
        // Export both series even while they are zero.
        for outcome in ["answered", "failed"] {
            drop(power_looks.get_or_create(&power_outcome(outcome)));
        }
        Self {
            actor: format!("conductor/{conductor}"),
            steps: Family::default(),
            step_seconds: Family::new_with_constructor(step_histogram),
            running: Gauge::default(),
            waiting: Gauge::default(),
            unpublished: Gauge::default(),
            publication_lag: Gauge::default(),
            power_looks,
            power_sync_lag: Gauge::default(),
            behind_since: Arc::default(),
            published_at: Arc::default(),
        }
    }

    pub(crate) fn register(&self, registry: &mut Registry) {
        registry.register("steps", "Steps that ended", self.steps.clone());
        registry.register("step_seconds", "Duration of steps", self.step_seconds.clone());
        registry.register("work_running", "Running tasks", self.running.clone());
        registry.register(
            "work_waiting",
            "Nodes queued by a concurrency limit",
            self.waiting.clone(),
        );
        registry.register(
            "unpublished_subjects",
            "Subjects with events that are not published",
            self.unpublished.clone(),
        );
        registry.register(
            "publication_lag_seconds",
            "Time since the publication backlog was last empty",
            self.publication_lag.clone(),
        );
        registry.register("power_looks", "Power state polls", self.power_looks.clone());
        registry.register(
            "power_sync_lag_seconds",
            "Time by which the last round of power polls overran its interval",
            self.power_sync_lag.clone(),
        );
    }

    /// Updates the gauges that depend on the current time.
    pub(crate) fn refresh(&self) {
        let (_, behind_for) = self.backlog();
        self.publication_lag.set(behind_for.unwrap_or_default().as_secs_f64());
    }

    /// Counts a committed step result that this conductor reported. `state` must include the event.
    pub(crate) fn note(&self, state: &State, record: &EventRecord) {
        let (index, step, outcome) = match &record.event {
            Event::StepCompleted { index, step, .. } => (*index, step, "completed"),
            Event::StepFailed { index, step, .. } => (*index, step, "failed"),
            _ => return,
        };
        if record.actor != self.actor {
            return;
        }
        self.steps.get_or_create(&[("step", step.clone()), ("outcome", outcome.to_owned())]).inc();
        if let Some(took) = took(state, &record.subject, index) {
            let seconds = took.as_secs_f64();
            self.step_seconds.get_or_create(&[("step", step.clone())]).observe(seconds);
        }
    }

    /// Sets the gauges of running and queued work.
    pub(crate) fn work(&self, running: usize, waiting: usize) {
        self.running.set(i64::try_from(running).unwrap_or(i64::MAX));
        self.waiting.set(i64::try_from(waiting).unwrap_or(i64::MAX));
    }

    /// Sets the number of subjects with unpublished events.
    pub(crate) fn unpublished(&self, subjects: usize) {
        self.unpublished.set(i64::try_from(subjects).unwrap_or(i64::MAX));
        let mut since = self.behind_since.lock();
        *since = if subjects == 0 { None } else { since.or_else(|| Some(Instant::now())) };
    }

    /// Notes that the stream has taken an event, or has all of a subject's.
    pub(crate) fn publishing_advanced(&self) {
        *self.published_at.lock() = Some(Instant::now());
    }

    /// The time for which there has been a backlog without progress.
    pub(crate) fn stalled_for(&self) -> Duration {
        let published_at = *self.published_at.lock();
        let behind_for = self.backlog().1.unwrap_or_default();
        published_at.map_or(behind_for, |at| at.elapsed().min(behind_for))
    }

    /// Counts a power state poll.
    pub(crate) fn count_power_poll(&self, is_answered: bool) {
        let outcome = if is_answered { "answered" } else { "failed" };
        self.power_looks.get_or_create(&power_outcome(outcome)).inc();
    }

    /// Sets the time by which the last polling round overran its interval.
    pub(crate) fn power_sync_lag(&self, lag: Duration) {
        self.power_sync_lag.set(lag.as_secs_f64());
    }

    /// The number of subjects with unpublished events, and the backlog's age.
    pub(crate) fn backlog(&self) -> (u64, Option<Duration>) {
        let since = self.behind_since.lock();
        let subjects = u64::try_from(self.unpublished.get()).unwrap_or_default();
        (subjects, since.map(|since| since.elapsed()))
    }
}

/// The duration of a finished step, from its first attempt.
fn took(state: &State, subject: &Subject, index: usize) -> Option<Duration> {
    let Subject::Node(node) = subject else { return None };
    match &state.node(*node)?.plan.as_ref()?.steps.get(index)?.status {
        StepStatus::Done { started_at, finished_at, .. }
        | StepStatus::Failed { started_at, finished_at, .. } => {
            Some(finished_at.since(*started_at))
        }
        StepStatus::Pending | StepStatus::Running { .. } => None,
    }
}
