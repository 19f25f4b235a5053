//! Rescue mode: enables login as `rescue`, with the conductor's password hash.
//!
//! The ramdisk implements this in `--rescue-program`, whose only argument is the file with the
//! hash. Its output is shown to the user.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use bessemer_proto::v1::RescueTask;
use tokio::process::Command;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::machine::Machine;
use crate::task::TaskError;

/// How long the program may take: it adds a user and starts servers.
const LIMIT: Duration = Duration::from_secs(120);

/// The limit of the reported output.
const MESSAGE_BYTES_MAX: u64 = 4096;

/// Enables the login and returns instructions for the user. Idempotent.
pub(crate) async fn admit(
    machine: &Machine,
    task: &RescueTask,
    stop: &CancellationToken,
) -> Result<String, TaskError> {
    let program = machine.rescue_program();
    let failed = |how: String| TaskError::Rescue { program: program.to_owned(), how };
    let hash = machine.keep_secret("rescue-password-hash", &format!("{}\n", task.password_hash))?;
    // The program starts long-lived servers and console prompts that may keep stdout open, so use a
    // file instead of a pipe. Its stderr goes to the agent's log.
    let printed = machine.state_dir().join("rescue-message");
    // Use a new file: processes of an earlier run still write to the old one.
    std::fs::remove_file(&printed).ok();
    let output = File::create(&printed).map_err(|error| {
        failed(format!("cannot write its output to {}: {error}", printed.display()))
    })?;
    let mut command = Command::new(program);
    command.arg(&hash).stdin(Stdio::null()).stdout(output).kill_on_drop(true);
    if task.network_changes {
        command.env("BESSEMER_NETWORK_CHANGES", "1");
    }
    let mut process = command.spawn().map_err(|error| match error.kind() {
        ErrorKind::NotFound => {
            failed("is not in this ramdisk: rescue logins are not possible".to_owned())
        }
        _ => failed(format!("cannot be run: {error}")),
    })?;
    let ended = stop.run_until_cancelled(timeout(LIMIT, process.wait())).await;
    match ended.ok_or(TaskError::Cancelled)? {
        Ok(Ok(status)) if status.success() => {
            message(&printed).map_err(|error| failed(format!("printed unreadable output: {error}")))
        }
        Ok(Ok(status)) => Err(failed(format!("ended with {status}; its output is in the log"))),
        Ok(Err(error)) => Err(failed(format!("cannot be waited for: {error}"))),
        Err(_) => Err(failed(format!("was killed after {} s", LIMIT.as_secs()))),
    }
}

fn message(printed: &Path) -> io::Result<String> {
    let mut message = Vec::new();
    File::open(printed)?.take(MESSAGE_BYTES_MAX).read_to_end(&mut message)?;
    Ok(String::from_utf8_lossy(&message).trim().to_owned())
}
