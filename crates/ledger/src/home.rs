//! The thread that runs a member's ledger.
//!
//! A proposal passes through half a dozen tasks on its way to the log and back. On one thread, each
//! handoff costs a queue operation; across threads, most would add the latency of a CPU wakeup.
//! Disk I/O has its own threads, as do request handlers on hosts with more than two processors.

use std::io;

use tokio::runtime::{Builder, Handle};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Owns the thread. Dropping it cancels the thread's tasks.
#[derive(Debug)]
pub(crate) struct LedgerThread {
    handle: Handle,
    _thread: DropGuard,
}

impl LedgerThread {
    pub(crate) fn start() -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let left = CancellationToken::new();
        let thread = left.clone().drop_guard();
        std::thread::Builder::new()
            .name("ledger".to_owned())
            .spawn(move || runtime.block_on(left.cancelled()))?;
        Ok(Self { handle, _thread: thread })
    }

    /// Runs a task on the ledger's thread, along with any tasks that it spawns.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.handle.spawn(task)
    }
}
