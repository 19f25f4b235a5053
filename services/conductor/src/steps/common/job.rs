//! A step under a claim, its retries and its failures.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::time::Duration;

use bessemer_domain::model::ids::{NodeId, PlanId};
use bessemer_domain::plan::Step;
use bessemer_domain::process::task::task_id;
use bessemer_domain::{Invalid, Reason};
use bessemer_hardware::Scope;
use bessemer_image::permit::masked;
use bessemer_runtime::trace::Trace;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::step_times::Deadline;
use crate::cluster::epoch::Epoch;
use crate::logs::{Logs, Source};
use crate::progress::ProgressBoard;
use crate::retry;

/// The time that a BMC needs after its restart to learn about its machine.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(60);

/// A step of a node's plan, to be done under a claim.
#[derive(Clone)]
pub(crate) struct Job {
    pub(crate) node: NodeId,
    pub(crate) epoch: Epoch,
    pub(crate) plan: PlanId,
    pub(crate) index: usize,
    pub(crate) step: Step,
    /// The step's span.
    pub(crate) trace: Trace,
    /// Distinguishes a step's second task, which the agent would otherwise take for the first.
    pub(crate) task_suffix: String,
    /// The last error that is being retried.
    last_error: Arc<LastError>,
    /// Set once the latest `restart` checkpoint can no longer be a predecessor's unfinished one.
    pub(crate) is_restart_own: Arc<AtomicBool>,
    /// The readings that the step's BMC calls share.
    pub(crate) scope: Scope,
    pub(crate) deadline: Arc<Deadline>,
    /// The boots in a row that have stalled.
    pub(crate) failed_boots: Arc<AtomicU32>,
    /// Set while the caches are asked for the image of a running transfer.
    pub(crate) is_preparing_again: Arc<AtomicBool>,
}

/// Shows on the node until an attempt succeeds or the job ends.
struct LastError {
    node: NodeId,
    board: ProgressBoard,
    logs: Logs,
    message: Mutex<Option<String>>,
}

impl Drop for LastError {
    fn drop(&mut self) {
        self.board.note_retry(self.node, None);
    }
}

/// A step's permanent failure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Failure {
    /// A stable code, such as `IMAGE_CHECKSUM_MISMATCH`.
    pub(crate) reason: String,
    /// A human-readable description.
    pub(crate) message: String,
}

impl Failure {
    pub(crate) fn new(reason: Reason, message: impl Into<String>) -> Self {
        Self::relayed(reason.as_str(), message)
    }

    /// A failure whose reason is given by name.
    pub(crate) fn relayed(reason: &str, message: impl Into<String>) -> Self {
        Self {
            reason: reason.to_owned(),
            message: bessemer_runtime::text::mark_empty(&message.into()),
        }
    }
}

impl From<Invalid> for Failure {
    fn from(invalid: Invalid) -> Self {
        Self::new(Reason::InvalidNode, invalid.to_string())
    }
}

impl Job {
    pub(crate) fn new(
        node: NodeId,
        epoch: Epoch,
        plan: PlanId,
        index: usize,
        step: Step,
        board: ProgressBoard,
        logs: Logs,
    ) -> Self {
        let deadline = Arc::new(Deadline::default());
        let scope = Scope::default().observed_by({
            let logs = logs.clone();
            let deadline = Arc::clone(&deadline);
            move |exchange| {
                logs.append_exchange(node, exchange);
                if exchange.is_success {
                    deadline.note_bmc_time(exchange.elapsed);
                }
            }
        });
        Self {
            node,
            epoch,
            plan,
            index,
            step,
            trace: Trace::of(plan.as_uuid().as_u128()),
            task_suffix: String::new(),
            last_error: Arc::new(LastError { node, board, logs, message: Mutex::default() }),
            is_restart_own: Arc::default(),
            deadline,
            failed_boots: Arc::default(),
            is_preparing_again: Arc::default(),
            scope,
        }
    }

    /// The id of the step's agent task, which is the same on every conductor.
    pub(crate) fn task_id(&self) -> String {
        task_id(self.plan, self.index) + &self.task_suffix
    }

    /// The same job, for another task of its step.
    pub(crate) fn with_suffix(&self, suffix: &str) -> Self {
        Self { task_suffix: suffix.to_owned(), ..self.clone() }
    }

    /// Logs and records an error that will be retried.
    pub(crate) fn note_retry(&self, message: String) {
        let message = masked(&message);
        self.scope.forget();
        self.log(&format!("retrying: {message}"));
        tracing::warn!(node.id = %self.node, step = %self.step, error = message, "trying again");
        self.last_error.board.note_retry(self.node, Some(message.clone()));
        self.explain_timeout(message);
    }

    /// Removes the error that was retried from the node.
    pub(crate) fn clear_retry(&self) {
        self.last_error.board.note_retry(self.node, None);
    }

    /// Adds a line about the step to the operation's log.
    pub(crate) fn log(&self, text: &str) {
        self.last_error.logs.append(
            self.node,
            Source::Conductor,
            &format!("{}: {text}", self.step),
        );
    }

    /// Sets the cause that is given if the step times out.
    pub(crate) fn explain_timeout(&self, message: String) {
        *self.last_error.message.lock() = Some(message);
    }

    pub(crate) fn last_error(&self) -> Option<String> {
        self.last_error.message.lock().clone()
    }

    /// Retries `attempt` until it succeeds or fails permanently. The step's deadline bounds it.
    pub(crate) async fn retry<T, E, F>(&self, mut attempt: impl FnMut() -> F) -> Result<T, Failure>
    where
        E: Into<AttemptError>,
        F: Future<Output = Result<T, E>>,
    {
        let mut backoff = retry::backoff();
        let mut has_failed = false;
        let mut brief_since = None;
        loop {
            match attempt().await.map_err(Into::into) {
                Ok(done) => {
                    if has_failed {
                        self.clear_retry();
                    }
                    return Ok(done);
                }
                Err(AttemptError::Permanent(failure)) => return Err(failure),
                Err(AttemptError::Transient(message)) => self.note_retry(message),
                Err(AttemptError::Brief(failure)) => {
                    if brief_since.get_or_insert_with(Instant::now).elapsed() >= BRIEF_TIMEOUT {
                        return Err(failure);
                    }
                    self.note_retry(failure.message);
                }
            }
            has_failed = true;
            backoff.wait().await;
        }
    }
}

/// The error of one attempt.
#[derive(Debug)]
pub(crate) enum AttemptError {
    /// Retried until the step's deadline.
    Transient(String),
    /// Retried for at most [`BRIEF_TIMEOUT`].
    Brief(Failure),
    /// Not retried.
    Permanent(Failure),
}

impl AttemptError {
    pub(crate) fn into_message(self) -> String {
        match self {
            Self::Transient(message)
            | Self::Brief(Failure { message, .. })
            | Self::Permanent(Failure { message, .. }) => message,
        }
    }
}

impl From<Failure> for AttemptError {
    fn from(failure: Failure) -> Self {
        Self::Permanent(failure)
    }
}
