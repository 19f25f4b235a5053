//! Kills child processes with their parent. A `mke2fs` that outlived a killed agent would corrupt
//! the next agent's writes.
#![expect(unsafe_code, reason = "pre_exec has no safe wrapper")]

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use rustix::process::{Pid, Signal, getpid, getppid, set_parent_process_death_signal};

/// Makes the kernel kill the child when the spawning thread exits (`PR_SET_PDEATHSIG` in prctl(2)).
/// That thread must therefore wait for the child.
pub(super) fn bind(command: &mut Command) -> &mut Command {
    let parent = getpid();
    // SAFETY: between fork and exec nothing but two system calls are made; no memory is allocated, no lock taken.
    unsafe { command.pre_exec(move || bind_this(parent)) }
}

fn bind_this(parent: Pid) -> io::Result<()> {
    set_parent_process_death_signal(Some(Signal::KILL))?;
    // The parent may have exited before the `prctl` call.
    if getppid() == Some(parent) { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn child_dies_with_spawning_thread() {
        let start = || bind(Command::new("sleep").arg("1000")).spawn().unwrap();
        // The spawning thread exits without waiting.
        let mut child = std::thread::spawn(start).join().unwrap();
        let deadline = Instant::now() + Duration::from_secs(60);
        let status = loop {
            if let Some(status) = child.try_wait().unwrap() {
                break status;
            }
            assert!(Instant::now() < deadline, "process {} still runs", child.id());
            std::thread::yield_now();
        };
        assert_eq!(std::os::unix::process::ExitStatusExt::signal(&status), Some(9));
    }
}
