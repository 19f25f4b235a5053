//! Runs tasks in one thread and virtual time. The seed determines which ready task runs next, so
//! each seed gives its own reproducible interleaving.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use fastrand::Rng;
use futures::future::{Either, select};
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

type Task = Pin<Box<dyn Future<Output = ()>>>;

/// A group of tasks that are killed together.
#[derive(Debug, Clone)]
pub(crate) struct Process {
    number: u64,
    is_alive: Rc<Cell<bool>>,
}

impl Process {
    pub(crate) fn is_alive(&self) -> bool {
        self.is_alive.get()
    }

    /// Whether both are the same incarnation of a process.
    pub(crate) fn is(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

struct Slot {
    process: Process,
    /// `None` while the task is being polled.
    task: Option<Task>,
}

/// The tasks, the time and the randomness of one run.
pub(crate) struct Executor {
    start: Instant,
    drawn: Cell<u64>,
    random: RefCell<Rng>,
    ready: Arc<Ready>,
    tasks: RefCell<BTreeMap<u64, Slot>>,
}

#[derive(Default)]
struct Ready {
    /// A set, because tokio wakes the tasks that wait for one channel in a random order.
    tasks: Mutex<BTreeSet<u64>>,
    executor: AtomicWaker,
}

struct TaskWaker {
    task: u64,
    ready: Arc<Ready>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.ready.tasks.lock().insert(self.task);
        self.ready.executor.wake();
    }
}

impl Executor {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            start: Instant::now(),
            drawn: Cell::default(),
            random: RefCell::new(Rng::with_seed(seed)),
            ready: Arc::default(),
            tasks: RefCell::default(),
        }
    }

    /// The time since the start of the run, which is every host's monotonic clock.
    pub(crate) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    fn draw_number(&self) -> u64 {
        self.drawn.set(self.drawn.get() + 1);
        self.drawn.get()
    }

    pub(crate) fn process(&self) -> Process {
        Process { number: self.draw_number(), is_alive: Rc::new(Cell::new(true)) }
    }

    /// Adds a task to a process. The task never runs if the process is dead.
    pub(crate) fn spawn(&self, process: &Process, task: impl Future<Output = ()> + 'static) -> u64 {
        let number = self.draw_number();
        if process.is_alive() {
            let slot = Slot { process: process.clone(), task: Some(Box::pin(task)) };
            self.tasks.borrow_mut().insert(number, slot);
            self.wake(number);
        }
        number
    }

    /// Cancels a task at its current await point.
    pub(crate) fn abort(&self, task: u64) {
        let slot = self.tasks.borrow_mut().remove(&task);
        drop(slot);
    }

    /// Kills a process, and drops all of its tasks.
    pub(crate) fn kill(&self, process: &Process) {
        process.is_alive.set(false);
        let of_it: Vec<_> = self
            .tasks
            .borrow()
            .iter()
            .filter(|(_, slot)| slot.process.is(process))
            .map(|(number, _)| *number)
            .collect();
        of_it.into_iter().for_each(|task| self.abort(task));
    }

    /// Drops all tasks, which breaks the reference cycle between them and the world.
    pub(crate) fn clear(&self) {
        let tasks = self.tasks.take();
        drop(tasks);
    }

    fn wake(&self, task: u64) {
        Arc::new(TaskWaker { task, ready: Arc::clone(&self.ready) }).wake();
    }

    /// Runs until `done` returns true. Whenever no task is ready, tokio moves the time on.
    pub(crate) async fn run_until(&self, done: impl Fn() -> bool) {
        let run = poll_fn(|context| {
            self.ready.executor.register(context.waker());
            while !done() {
                let Some(task) = self.next_ready() else { return Poll::Pending };
                self.poll(task);
            }
            Poll::Ready(())
        });
        tokio::task::coop::unconstrained(run).await;
    }

    fn next_ready(&self) -> Option<u64> {
        let mut ready = self.ready.tasks.lock();
        let place = (!ready.is_empty()).then(|| self.random.borrow_mut().usize(..ready.len()))?;
        let task = *ready.iter().nth(place)?;
        ready.take(&task)
    }

    fn poll(&self, number: u64) {
        let taken = self.tasks.borrow_mut().get_mut(&number).and_then(|slot| slot.task.take());
        let Some(mut task) = taken else { return };
        let waker =
            Waker::from(Arc::new(TaskWaker { task: number, ready: Arc::clone(&self.ready) }));
        let outcome = task.as_mut().poll(&mut Context::from_waker(&waker));
        let mut tasks = self.tasks.borrow_mut();
        if outcome.is_ready() {
            tasks.remove(&number);
        } else if let Some(slot) = tasks.get_mut(&number) {
            slot.task = Some(task);
            return;
        }
        // Release the borrow before the task's destructors run.
        drop(tasks);
        drop(task);
    }

    pub(crate) async fn sleep(&self, duration: Duration) {
        self.sleep_until(self.now() + duration).await;
    }

    pub(crate) async fn sleep_until(&self, until: Duration) {
        tokio::time::sleep_until(self.start + until).await;
    }

    /// Returns the output of `work`, or `None` if `limit` passes first.
    pub(crate) async fn timeout<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        match race(work, self.sleep(limit)).await {
            Either::Left(done) => Some(done),
            Either::Right(()) => None,
        }
    }

    /// Sleeps for a random number of milliseconds.
    pub(crate) async fn pause(&self, milliseconds: RangeInclusive<u64>) {
        let pause = self.between(milliseconds);
        self.sleep(pause).await;
    }

    pub(crate) fn between(&self, milliseconds: RangeInclusive<u64>) -> Duration {
        let micros = milliseconds.start() * 1000..=milliseconds.end() * 1000;
        Duration::from_micros(self.random.borrow_mut().u64(micros))
    }

    /// True in `percent` of all cases.
    pub(crate) fn chance(&self, percent: u32) -> bool {
        self.random.borrow_mut().u32(..100) < percent
    }

    pub(crate) fn below(&self, count: usize) -> usize {
        self.random.borrow_mut().usize(..count)
    }

    pub(crate) fn shuffle<T>(&self, items: &mut [T]) {
        self.random.borrow_mut().shuffle(items);
    }

    pub(crate) fn uuid(&self) -> Uuid {
        Uuid::from_u128(self.random.borrow_mut().u128(..))
    }
}

/// Returns the output of the future that completes first, and drops the other.
pub(crate) async fn race<A, B>(
    a: impl Future<Output = A>,
    b: impl Future<Output = B>,
) -> Either<A, B> {
    match select(std::pin::pin!(a), std::pin::pin!(b)).await {
        Either::Left((a, _)) => Either::Left(a),
        Either::Right((b, _)) => Either::Right(b),
    }
}
