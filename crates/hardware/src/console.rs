//! A serial console, independent of its transport.

use tokio::io::{DuplexStream, duplex};
use tokio::task::JoinHandle;

use crate::HardwareError;

/// Buffer size in each direction.
const BUFFER_BYTES: usize = 16 * 1024;

/// An open serial console.
#[derive(Debug)]
pub struct SerialConsole {
    /// Writes are console input, and reads are its output. A shutdown closes the console once all
    /// input is sent; dropping the stream closes it immediately.
    pub line: DuplexStream,
    /// Completes when the BMC has released the console for the next client. Fails if the BMC closed
    /// it.
    pub end: JoinHandle<Result<(), HardwareError>>,
}

impl SerialConsole {
    /// Spawns `carry` to relay the console, so that it closes cleanly even if nobody awaits it.
    pub(crate) fn carried_by<F>(carry: impl FnOnce(DuplexStream) -> F) -> Self
    where
        F: Future<Output = Result<(), HardwareError>> + Send + 'static,
    {
        let (line, machine) = duplex(BUFFER_BYTES);
        Self { line, end: tokio::spawn(carry(machine)) }
    }
}
