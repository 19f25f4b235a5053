//! The signals that end a qualification early.

use std::io::{self, Write};

use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::output::escaped;

#[derive(Clone, Default)]
pub(super) struct Interrupts {
    /// Ends the checks. The machine is still restored.
    pub(super) stop: CancellationToken,
    /// Ends the restoration too. It takes three interrupts, because many users press twice.
    pub(super) abandon: CancellationToken,
}

impl Interrupts {
    pub(super) fn listen() -> io::Result<Self> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut quit = signal(SignalKind::quit())?;
        // A lost SSH connection must not leave the machine as it is. `nohup` is respected.
        let survives_hangup = ignores_hangup();
        let mut hangup = signal(SignalKind::hangup())?;
        let interrupts = Self::default();
        let Self { stop, abandon } = interrupts.clone();
        tokio::spawn(async move {
            let mut count = 0;
            while count < 3 {
                tokio::select! {
                    _ = interrupt.recv() => count += 1,
                    _ = terminate.recv() => count += 1,
                    _ = quit.recv() => count += 1,
                    _ = hangup.recv(), if !survives_hangup => {}
                }
                stop.cancel();
                note("interrupted: restoring the machine first; a third interrupt skips that");
            }
            abandon.cancel();
        });
        Ok(interrupts)
    }
}

fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|it| u64::from_str_radix(it.trim(), 16).ok()).is_some_and(|it| it & 1 == 1)
}

/// Writes a line to standard error, without the secrets of its URLs. Unlike `eprintln!`, it
/// survives the loss of the terminal.
pub(super) fn note(line: &str) {
    writeln!(io::stderr(), "{}", escaped(&bessemer_wire::redact::text(line))).ok();
}
