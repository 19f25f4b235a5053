//! The thread that runs a member's ledger.
//!
//! A proposal passes through half a dozen tasks on its way to the log and back. On one thread, each
//! handoff costs a queue operation; across threads, most would add the latency of a CPU wakeup.
//! Disk I/O has its own threads, as do request handlers on hosts with more than two processors.

use std::io;
use std::num::NonZero;

use tokio::runtime::{Builder, Handle};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

/// With at most this many processors, waking another thread for a request costs more than it saves.
const PROCESSORS_FEW: usize = 2;

/// The number of processors, counted as tokio does for its worker threads.
fn processors() -> usize {
    let given = std::env::var("TOKIO_WORKER_THREADS").ok().and_then(|it| it.parse().ok());
    given.or_else(|| std::thread::available_parallelism().ok()).map_or(1, NonZero::get)
}

/// Owns the thread. Dropping it cancels the thread's tasks.
#[derive(Debug)]
pub(crate) struct LedgerThread {
    handle: Handle,
    serves_requests: bool,
    _thread: DropGuard,
}

impl LedgerThread {
    pub(crate) fn start() -> io::Result<Self> {
        Self::start_for(processors())
    }

    fn start_for(processors: usize) -> io::Result<Self> {
        let serves_requests = processors <= PROCESSORS_FEW;
        let threads = if serves_requests { "the ledger's thread" } else { "the worker threads" };
        tracing::info!(processors, "requests run on {threads}");
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let left = CancellationToken::new();
        let thread = left.clone().drop_guard();
        std::thread::Builder::new()
            .name("ledger".to_owned())
            .spawn(move || runtime.block_on(left.cancelled()))?;
        Ok(Self { handle, serves_requests, _thread: thread })
    }

    /// Runs a task on the ledger's thread, along with any tasks that it spawns.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.handle.spawn(task)
    }

    /// Runs a server on the ledger's thread or on the caller's runtime, whichever is faster here.
    pub(crate) fn serve<T: Send + 'static>(
        &self,
        server: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        if self.serves_requests { self.spawn(server) } else { tokio::spawn(server) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn serve_uses_the_ledgers_thread_only_with_few_processors() {
        for (processors, expected) in [(1, true), (2, true), (3, false), (64, false)] {
            let thread = LedgerThread::start_for(processors).unwrap();
            let is_on_it = thread.serve(async { std::thread::current().name() == Some("ledger") });
            assert_eq!(is_on_it.await.unwrap(), expected, "{processors} processors");
        }
    }
}
