//! Tracks the tasks that conductors give an agent: which are running, which have a result, and
//! which epochs are accepted.
//!
//! One task runs at a time. A task is not tied to a session: a conductor that resends its id
//! attaches to it, or receives the stored result. This module only decides; the agent executes the
//! actions. Tasks and results are opaque here.

use std::collections::VecDeque;

use crate::model::ids::PlanId;
use crate::node::Node;
use crate::plan::PlanKind;

/// The number of results kept for retries. A conductor retries only its current task; the others
/// are a margin.
const ANSWERS_KEPT: usize = 16;

/// The id of a step's task on the agent. It is the same for every conductor that runs the step.
#[must_use]
pub fn task_id(plan: PlanId, index: usize) -> String {
    format!("{plan}/{index}")
}

/// The plan that a task belongs to.
#[must_use]
pub fn plan_of(task_id: &str) -> Option<PlanId> {
    task_id.split_once('/')?.0.parse().ok()
}

/// The id of the trace of the node's current or last plan. A deployment keeps its own id when its
/// plan follows a cleaning.
#[must_use]
pub fn trace_id(node: &Node) -> Option<u128> {
    let plan = node.plan.as_ref()?;
    let deployment = node.deployment.as_ref().filter(|_| plan.kind == PlanKind::Deploy);
    Some(deployment.map_or(plan.id, |it| it.id).as_uuid().as_u128())
}

/// A conductor's request to run a task.
#[derive(Debug, Clone, PartialEq)]
pub struct Start<T> {
    /// The task's id.
    pub task_id: String,
    /// Epoch of the conductor's claim.
    pub epoch: u64,
    /// Whether an earlier attempt may have partly run the task.
    pub resume: bool,
    /// The task's payload.
    pub task: T,
}

/// The result of a task, as the agent reports it.
#[derive(Debug, Clone, PartialEq)]
pub struct Answer<A> {
    /// The task's id.
    pub task_id: String,
    /// The result.
    pub answer: A,
}

/// An action that the session must perform.
#[derive(Debug, Clone, PartialEq)]
pub enum TaskAction<T, A> {
    /// Start this task. No other is running.
    Begin(Start<T>),
    /// Stop the running task. Its end is reported to the tracker as usual.
    Stop,
    /// Report the running task's progress to the conductor.
    ReportProgress,
    /// Send this result to the conductor.
    Send(Answer<A>),
    /// End the session: its conductor no longer drives this machine.
    Leave,
}

/// How a task ended.
#[derive(Debug, Clone, PartialEq)]
pub enum TaskEnd<A> {
    /// The task succeeded or failed. Retries with the same id get the same result.
    Final(A),
    /// The task was interrupted. A request with the same id starts it again.
    Cancelled(A),
}

#[derive(Debug)]
struct Running {
    task_id: String,
    is_stopping: bool,
}

/// The tasks of one machine.
#[derive(Debug)]
pub struct TaskTracker<T, A> {
    highest_epoch: u64,
    running: Option<Running>,
    /// The task to start once the running one has stopped.
    next: Option<Start<T>>,
    answers: VecDeque<Answer<A>>,
}

impl<T, A: Clone> TaskTracker<T, A> {
    /// A tracker that rejects epochs below `highest_epoch`.
    #[must_use]
    pub const fn new(highest_epoch: u64) -> Self {
        Self { highest_epoch, running: None, next: None, answers: VecDeque::new() }
    }

    /// The highest epoch seen.
    #[must_use]
    pub const fn highest_epoch(&self) -> u64 {
        self.highest_epoch
    }

    /// Handles a conductor's greeting. A stale epoch ends the session.
    pub fn welcome(&mut self, epoch: u64) -> Option<TaskAction<T, A>> {
        self.is_stale(epoch).then_some(TaskAction::Leave)
    }

    /// Handles a request to run a task.
    pub fn start(&mut self, start: Start<T>) -> Option<TaskAction<T, A>> {
        if self.is_stale(start.epoch) {
            return Some(TaskAction::Leave);
        }
        if let Some(answer) = self.answers.iter().find(|answer| answer.task_id == start.task_id) {
            return Some(TaskAction::Send(answer.clone()));
        }
        match &mut self.running {
            None => {
                self.running = Some(Running { task_id: start.task_id.clone(), is_stopping: false });
                Some(TaskAction::Begin(start))
            }
            Some(running) if running.task_id == start.task_id && !running.is_stopping => {
                Some(TaskAction::ReportProgress)
            }
            Some(running) => {
                // The latest request wins.
                self.next = Some(start);
                let is_stopping = std::mem::replace(&mut running.is_stopping, true);
                (!is_stopping).then_some(TaskAction::Stop)
            }
        }
    }

    /// Handles a request to cancel a task.
    pub fn cancel(&mut self, task_id: &str, epoch: u64) -> Option<TaskAction<T, A>> {
        if self.is_stale(epoch) {
            return Some(TaskAction::Leave);
        }
        self.next.take_if(|next| next.task_id == task_id);
        let running = self.running.as_mut().filter(|task| task.task_id == task_id)?;
        let is_stopping = std::mem::replace(&mut running.is_stopping, true);
        (!is_stopping).then_some(TaskAction::Stop)
    }

    /// Handles the end of the running task.
    pub fn ended(&mut self, ending: TaskEnd<A>) -> Vec<TaskAction<T, A>> {
        let Some(Running { task_id, .. }) = self.running.take() else { return Vec::new() };
        let (TaskEnd::Final(result) | TaskEnd::Cancelled(result)) = &ending;
        let answer = Answer { task_id, answer: result.clone() };
        let is_wanted_again = self.next.as_ref().is_some_and(|next| next.task_id == answer.task_id);
        if matches!(ending, TaskEnd::Final(_)) {
            if self.answers.len() == ANSWERS_KEPT {
                self.answers.pop_front();
            }
            self.answers.push_back(answer.clone());
        }

        let mut actions = Vec::new();
        if !(is_wanted_again && matches!(ending, TaskEnd::Cancelled(_))) {
            actions.push(TaskAction::Send(answer));
        }
        if let Some(next) = self.next.take() {
            // An interrupted task resumes from its partial work.
            let next = Start { resume: next.resume || is_wanted_again, ..next };
            actions.extend(self.start(next));
        }
        actions
    }

    /// Returns whether a higher epoch has been seen. Otherwise records `epoch` as the highest.
    fn is_stale(&mut self, epoch: u64) -> bool {
        if epoch < self.highest_epoch {
            return true;
        }
        self.highest_epoch = epoch;
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUCCESS: &str = "succeeded";
    const CANCELLED: &str = "cancelled";

    fn tracker(highest_epoch: u64) -> TaskTracker<(), &'static str> {
        TaskTracker::new(highest_epoch)
    }

    fn task(task_id: &str, epoch: u64) -> Start<()> {
        Start { task_id: task_id.to_owned(), epoch, resume: false, task: () }
    }

    fn answer(task_id: &str, answer: &'static str) -> TaskAction<(), &'static str> {
        TaskAction::Send(Answer { task_id: task_id.to_owned(), answer })
    }

    #[test]
    fn start_is_idempotent_and_replays_result() {
        let mut tracker = tracker(0);
        assert_eq!(tracker.welcome(3), None);
        assert_eq!(tracker.start(task("a", 3)), Some(TaskAction::Begin(task("a", 3))));
        assert_eq!(tracker.start(task("a", 3)), Some(TaskAction::ReportProgress));
        // Another conductor takes over while it runs.
        assert_eq!(tracker.welcome(4), None);
        assert_eq!(tracker.start(task("a", 4)), Some(TaskAction::ReportProgress));
        assert_eq!(tracker.ended(TaskEnd::Final(SUCCESS)), [answer("a", SUCCESS)]);
        assert_eq!(tracker.start(task("a", 5)), Some(answer("a", SUCCESS)));
        assert_eq!(tracker.highest_epoch(), 5);
    }

    #[test]
    fn stale_epochs_are_rejected() {
        let mut tracker = tracker(5);
        assert_eq!(tracker.welcome(4), Some(TaskAction::Leave));
        assert_eq!(tracker.start(task("a", 4)), Some(TaskAction::Leave));
        assert_eq!(tracker.start(task("a", 5)), Some(TaskAction::Begin(task("a", 5))));
        assert_eq!(tracker.cancel("a", 4), Some(TaskAction::Leave));
        assert_eq!(tracker.start(task("a", 5)), Some(TaskAction::ReportProgress));
    }

    #[test]
    fn start_of_another_task_waits_for_running_task_to_stop() {
        let mut tracker = tracker(0);
        tracker.start(task("a", 1));
        assert_eq!(tracker.start(task("b", 2)), Some(TaskAction::Stop));
        assert_eq!(tracker.start(task("b", 2)), None);
        let expected = [answer("a", CANCELLED), TaskAction::Begin(task("b", 2))];
        assert_eq!(tracker.ended(TaskEnd::Cancelled(CANCELLED)), expected);
    }

    #[test]
    fn stopping_task_may_still_succeed() {
        let mut tracker = tracker(0);
        tracker.start(task("a", 1));
        tracker.start(task("b", 1));
        let expected = [answer("a", SUCCESS), TaskAction::Begin(task("b", 1))];
        assert_eq!(tracker.ended(TaskEnd::Final(SUCCESS)), expected);
        assert_eq!(tracker.start(task("a", 1)), Some(answer("a", SUCCESS)));
    }

    #[test]
    fn start_restarts_cancelled_task() {
        let mut tracker = tracker(0);
        tracker.start(task("a", 1));
        assert_eq!(tracker.cancel("other", 1), None);
        assert_eq!(tracker.cancel("a", 1), Some(TaskAction::Stop));
        assert_eq!(tracker.cancel("a", 1), None);
        // Requested again before it has stopped: the cancellation is not reported.
        assert_eq!(tracker.start(task("a", 2)), None);
        let resumed = Start { resume: true, ..task("a", 2) };
        assert_eq!(tracker.ended(TaskEnd::Cancelled(CANCELLED)), [TaskAction::Begin(resumed)]);
        // Requested again after it has stopped.
        tracker.cancel("a", 2);
        let expected = [answer("a", CANCELLED)];
        assert_eq!(tracker.ended(TaskEnd::Cancelled(CANCELLED)), expected);
        assert_eq!(tracker.start(task("a", 2)), Some(TaskAction::Begin(task("a", 2))));
    }

    #[test]
    fn cancel_removes_queued_task() {
        let mut tracker = tracker(0);
        tracker.start(task("a", 1));
        tracker.start(task("b", 1));
        assert_eq!(tracker.cancel("b", 1), None);
        let expected = [answer("a", CANCELLED)];
        assert_eq!(tracker.ended(TaskEnd::Cancelled(CANCELLED)), expected);
    }

    #[test]
    fn oldest_result_is_evicted() {
        let mut tracker = tracker(0);
        for number in 0..=ANSWERS_KEPT {
            tracker.start(task(&number.to_string(), 1));
            tracker.ended(TaskEnd::Final(SUCCESS));
        }
        assert_eq!(tracker.start(task("1", 1)), Some(answer("1", SUCCESS)));
        assert_eq!(tracker.start(task("0", 1)), Some(TaskAction::Begin(task("0", 1))));
    }
}
