//! The protocols in which the real conductor talks to a model of a machine.

pub(crate) mod agent;
pub(crate) mod bmc;
pub(crate) mod piece;

use tokio::runtime::{Builder, Runtime};

/// A runtime in one thread, whose clock jumps to the next timer whenever all tasks wait.
pub(crate) fn virtual_time() -> Runtime {
    let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime without I/O needs nothing of the system")
}
