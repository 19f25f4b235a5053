//! The tasks of an agent, as conductors see them: which are begun, which are answered, and which epochs are obeyed.
//!
//! One task runs at a time. It belongs to no session: a conductor that sends its id again attaches to it, or hears the
//! answer once more. Decides only; the agent carries it out. What a task or an answer holds is the agent's business.

use std::collections::VecDeque;

use crate::model::ids::PlanId;
use crate::model::node::{Node, PlanKind};

/// How many answers are kept for repetition. A conductor asks again for the task at hand only; the others are a margin.
const ANSWERS_KEPT: usize = 16;

/// Names a step's task to the agent: the same for every conductor that drives it.
#[must_use]
pub fn task_id(plan: PlanId, index: usize) -> String {
    format!("{plan}/{index}")
}

/// The plan that a task is a part of.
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

/// A conductor wants a task done.
#[derive(Debug, Clone, PartialEq)]
pub struct Start<T> {
    /// Its name.
    pub task_id: String,
    /// Epoch of the conductor's claim.
    pub epoch: u64,
    /// Whether the task may have been half done before.
    pub resume: bool,
    /// What to do.
    pub task: T,
}

/// What an agent says of a task.
#[derive(Debug, Clone, PartialEq)]
pub struct Answer<A> {
    /// The task's name.
    pub task_id: String,
    /// How it ended.
    pub answer: A,
}

/// What the session has to do.
#[derive(Debug, Clone, PartialEq)]
pub enum TaskAction<T, A> {
    /// Begin this task; none runs.
    Begin(Start<T>),
    /// Have the running task stop. Its end is reported to the desk as any other.
    Stop,
    /// Tell the conductor how far the running task is.
    ReportProgress,
    /// Send this.
    Send(Answer<A>),
    /// End the session: its conductor no longer drives this machine.
    Leave,
}

/// How a task ended.
#[derive(Debug, Clone, PartialEq)]
pub enum TaskEnd<A> {
    /// It succeeded or failed; the same id gets the same answer from now on.
    Final(A),
    /// It was stopped half way; the same id takes it up again.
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
    /// Begins when the running task has stopped.
    next: Option<Start<T>>,
    answers: VecDeque<Answer<A>>,
}

impl<T, A: Clone> TaskTracker<T, A> {
    /// A desk that obeys no epoch below `highest_epoch`.
    #[must_use]
    pub const fn new(highest_epoch: u64) -> Self {
        Self { highest_epoch, running: None, next: None, answers: VecDeque::new() }
    }

    /// The highest epoch seen.
    #[must_use]
    pub const fn highest_epoch(&self) -> u64 {
        self.highest_epoch
    }

    /// A conductor introduces itself.
    pub fn welcome(&mut self, epoch: u64) -> Option<TaskAction<T, A>> {
        self.is_stale(epoch).then_some(TaskAction::Leave)
    }

    /// A conductor wants a task done.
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
                // The last one asked for is the one wanted.
                self.next = Some(start);
                let is_stopping = std::mem::replace(&mut running.is_stopping, true);
                (!is_stopping).then_some(TaskAction::Stop)
            }
        }
    }

    /// A conductor no longer wants a task.
    pub fn cancel(&mut self, task_id: &str, epoch: u64) -> Option<TaskAction<T, A>> {
        if self.is_stale(epoch) {
            return Some(TaskAction::Leave);
        }
        self.next.take_if(|next| next.task_id == task_id);
        let running = self.running.as_mut().filter(|task| task.task_id == task_id)?;
        let is_stopping = std::mem::replace(&mut running.is_stopping, true);
        (!is_stopping).then_some(TaskAction::Stop)
    }

    /// The running task ended.
    pub fn ended(&mut self, ending: TaskEnd<A>) -> Vec<TaskAction<T, A>> {
        let Some(Running { task_id, .. }) = self.running.take() else { return Vec::new() };
        let (TaskEnd::Final(said) | TaskEnd::Cancelled(said)) = &ending;
        let answer = Answer { task_id, answer: said.clone() };
        let is_wanted_again = self.next.as_ref().is_some_and(|next| next.task_id == answer.task_id);
        if matches!(ending, TaskEnd::Final(_)) {
            if self.answers.len() == ANSWERS_KEPT {
                self.answers.pop_front();
            }
            self.answers.push_back(answer.clone());
        }

        let mut acts = Vec::new();
        if !(is_wanted_again && matches!(ending, TaskEnd::Cancelled(_))) {
            acts.push(TaskAction::Send(answer));
        }
        if let Some(next) = self.next.take() {
            // What was stopped half way has left something to go on from.
            let next = Start { resume: next.resume || is_wanted_again, ..next };
            acts.extend(self.start(next));
        }
        acts
    }

    /// Notes `epoch`; whether a higher one has been seen.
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
    fn a_task_begins_once_and_its_answer_is_repeated() {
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
    fn lower_epochs_are_refused() {
        let mut tracker = tracker(5);
        assert_eq!(tracker.welcome(4), Some(TaskAction::Leave));
        assert_eq!(tracker.start(task("a", 4)), Some(TaskAction::Leave));
        assert_eq!(tracker.start(task("a", 5)), Some(TaskAction::Begin(task("a", 5))));
        assert_eq!(tracker.cancel("a", 4), Some(TaskAction::Leave));
        assert_eq!(tracker.start(task("a", 5)), Some(TaskAction::ReportProgress));
    }

    #[test]
    fn another_task_begins_when_the_running_one_has_stopped() {
        let mut tracker = tracker(0);
        tracker.start(task("a", 1));
        assert_eq!(tracker.start(task("b", 2)), Some(TaskAction::Stop));
        assert_eq!(tracker.start(task("b", 2)), None);
        let expected = [answer("a", CANCELLED), TaskAction::Begin(task("b", 2))];
        assert_eq!(tracker.ended(TaskEnd::Cancelled(CANCELLED)), expected);
    }

    #[test]
    fn the_running_task_may_end_well_while_it_is_being_stopped() {
        let mut tracker = tracker(0);
        tracker.start(task("a", 1));
        tracker.start(task("b", 1));
        let expected = [answer("a", SUCCESS), TaskAction::Begin(task("b", 1))];
        assert_eq!(tracker.ended(TaskEnd::Final(SUCCESS)), expected);
        assert_eq!(tracker.start(task("a", 1)), Some(answer("a", SUCCESS)));
    }

    #[test]
    fn a_cancelled_task_is_taken_up_again_when_asked_for() {
        let mut tracker = tracker(0);
        tracker.start(task("a", 1));
        assert_eq!(tracker.cancel("other", 1), None);
        assert_eq!(tracker.cancel("a", 1), Some(TaskAction::Stop));
        assert_eq!(tracker.cancel("a", 1), None);
        // Wanted again before it has stopped: nobody waits for the word that it was cancelled.
        assert_eq!(tracker.start(task("a", 2)), None);
        let resumed = Start { resume: true, ..task("a", 2) };
        assert_eq!(tracker.ended(TaskEnd::Cancelled(CANCELLED)), [TaskAction::Begin(resumed)]);
        // And wanted again after.
        tracker.cancel("a", 2);
        let told = [answer("a", CANCELLED)];
        assert_eq!(tracker.ended(TaskEnd::Cancelled(CANCELLED)), told);
        assert_eq!(tracker.start(task("a", 2)), Some(TaskAction::Begin(task("a", 2))));
    }

    #[test]
    fn what_waits_can_be_cancelled() {
        let mut tracker = tracker(0);
        tracker.start(task("a", 1));
        tracker.start(task("b", 1));
        assert_eq!(tracker.cancel("b", 1), None);
        let told = [answer("a", CANCELLED)];
        assert_eq!(tracker.ended(TaskEnd::Cancelled(CANCELLED)), told);
    }

    #[test]
    fn old_answers_are_forgotten() {
        let mut tracker = tracker(0);
        for number in 0..=ANSWERS_KEPT {
            tracker.start(task(&number.to_string(), 1));
            tracker.ended(TaskEnd::Final(SUCCESS));
        }
        assert_eq!(tracker.start(task("1", 1)), Some(answer("1", SUCCESS)));
        assert_eq!(tracker.start(task("0", 1)), Some(TaskAction::Begin(task("0", 1))));
    }
}
