//! Rescue: a person is let in, as user `rescue` with the password whose hash the conductor has.
//!
//! How that is done is the ramdisk's: the program of `--rescue-program` is run with the file that holds the hash as its
//! only argument. What it prints is for that person.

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

/// How much of what it prints is told.
const MESSAGE_BYTES_MAX: u64 = 4096;

/// Lets the person in, and answers what they have to know. Done again, it does the same once more.
pub(crate) async fn admit(
    machine: &Machine,
    task: &RescueTask,
    stop: &CancellationToken,
) -> Result<String, TaskError> {
    let program = machine.rescue_program();
    let failed = |how: String| TaskError::Rescue { program: program.to_owned(), how };
    let hash = machine.keep_secret("rescue-password-hash", &format!("{}\n", task.password_hash))?;
    // What it starts is to stay: a server, a prompt on a console. That may keep the output open, so it is no pipe. Errors are
    // the agent's log's.
    let printed = machine.state_dir().join("rescue-message");
    // A new file: what an earlier run has started still prints to the old one.
    std::fs::remove_file(&printed).ok();
    let output = File::create(&printed)
        .map_err(|error| failed(format!("cannot print to {}: {error}", printed.display())))?;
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
