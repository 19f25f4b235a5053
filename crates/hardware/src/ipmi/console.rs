//! The serial console over Serial-over-LAN (IPMI 2.0, 15), which a BMC grants to one session at a
//! time. A killed `ipmitool` does not release the session, so it is stopped by closing its input.

use std::pin::pin;
use std::process::{ExitStatus, Stdio};

use tokio::io::{
    AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream, ReadHalf, WriteHalf,
    copy_buf, sink, split,
};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::tool::{COMMAND_LIMIT, Tool};
use crate::{HardwareError, SerialConsole};

const ACTIVATE: [&str; 2] = ["sol", "activate"];

/// `ipmitool` prints this when the console is open.
const OPENED: &[u8] = b"[SOL Session operational";

/// The prefix of a harmless warning that the input is not a terminal.
const NO_TERMINAL: &str = "tcgetattr: ";

/// `ipmitool`'s escape character at the start of a line. Doubling it sends it to the machine.
const ESCAPE: u8 = b'~';

/// Maximum number of bytes read from `ipmitool`'s standard error.
const STDERR_BYTES_MAX: u64 = 64 * 1024;

impl Tool {
    /// Closes any open console session.
    pub(super) async fn free_console(&self) -> Result<(), HardwareError> {
        match self.run(&["sol", "deactivate"]).await {
            // A permanent error means that no session is open, or will recur when one is opened.
            Err(error) if error.is_retryable() => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    pub(super) async fn open_console(&self) -> Result<SerialConsole, HardwareError> {
        // Without line buffering, the first message would be held until the machine prints
        // something.
        let mut by_lines = Command::new("stdbuf");
        by_lines.arg("-oL").arg(&self.program);
        let child = self
            .with_arguments(by_lines, &ACTIVATE)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            // A Ctrl-C that is meant for the conductor would kill it.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| {
                let answer = format!("cannot run `stdbuf`, which is in coreutils: {error}");
                self.failed(&ACTIVATE, answer, false)
            })?;
        let (opened_in, opened) = oneshot::channel();
        let tool = self.clone();
        let console = SerialConsole::carried_by(|line| tool.carry(child, line, opened_in));
        if opened.await.is_ok() {
            return Ok(console);
        }
        match console.end.await {
            Ok(Err(error)) => Err(error),
            Ok(Ok(())) | Err(_) => {
                Err(self.failed(&ACTIVATE, "it exited immediately".to_owned(), true))
            }
        }
    }

    /// Relays between `ipmitool` and `line` until the process exits.
    async fn carry(
        self,
        mut child: Child,
        line: DuplexStream,
        opened: oneshot::Sender<()>,
    ) -> Result<(), HardwareError> {
        let (typed, printed) = split(line);
        let (stdin, stdout, stderr) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let ended = {
            let mut run = pin!(async {
                tokio::join!(print(stdout, printed, opened), complaints(stderr), child.wait())
            });
            tokio::select! {
                ended = &mut run => Ok(ended),
                () = forward_input(typed, stdin) => timeout(COMMAND_LIMIT, &mut run).await,
            }
        };
        match ended {
            Ok(((), said, Ok(status))) => self.end_of_console(status, &said),
            Ok((.., Err(source))) => {
                Err(HardwareError::Program { program: self.program.clone(), source })
            }
            Err(_) => {
                // A killed process does not release the session.
                child.kill().await.ok();
                self.free_console().await.ok();
                let answer =
                    format!("it ignored the stop signal for {} s", COMMAND_LIMIT.as_secs());
                Err(self.failed(&ACTIVATE, answer, true))
            }
        }
    }

    fn end_of_console(&self, status: ExitStatus, said: &str) -> Result<(), HardwareError> {
        if status.success() {
            return Ok(());
        }
        let lines = said.lines().filter(|line| !line.starts_with(NO_TERMINAL));
        Err(self.refused(&ACTIVATE, status, &lines.collect::<Vec<_>>().join(" ")))
    }
}

/// Forwards input until it ends.
async fn forward_input(mut typed: ReadHalf<DuplexStream>, stdin: Option<ChildStdin>) {
    let Some(mut stdin) = stdin else { return };
    let mut is_new_line = true;
    let mut bytes = [0; 1024];
    while let Ok(count @ 1..) = typed.read(&mut bytes).await {
        let input = escaped(&bytes[..count], &mut is_new_line);
        // A machine that stops reading must not keep the console from closing.
        if !matches!(timeout(COMMAND_LIMIT, stdin.write_all(&input)).await, Ok(Ok(()))) {
            return;
        }
    }
}

/// Escapes input, so that `ipmitool` passes it to the machine unchanged.
fn escaped(typed: &[u8], is_new_line: &mut bool) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(typed.len() + 1);
    for byte in typed {
        if *is_new_line && *byte == ESCAPE {
            escaped.push(ESCAPE);
        }
        escaped.push(*byte);
        *is_new_line = matches!(byte, b'\r' | b'\n');
    }
    escaped
}

/// Forwards output. Discards it once the client has gone, so that `ipmitool` can exit.
async fn print(
    stdout: Option<ChildStdout>,
    mut printed: WriteHalf<DuplexStream>,
    opened: oneshot::Sender<()>,
) {
    let Some(stdout) = stdout else { return };
    let mut stdout = BufReader::new(stdout);
    let mut line = Vec::new();
    while !line.starts_with(OPENED) {
        line.clear();
        if !matches!(stdout.read_until(b'\n', &mut line).await, Ok(1..)) {
            return;
        }
    }
    // The receiver may have been dropped.
    opened.send(()).ok();
    if copy_buf(&mut stdout, &mut printed).await.is_err() {
        copy_buf(&mut stdout, &mut sink()).await.ok();
    }
}

async fn complaints(stderr: Option<ChildStderr>) -> String {
    let mut said = Vec::new();
    if let Some(stderr) = stderr {
        // After a read error, report the partial output.
        stderr.take(STDERR_BYTES_MAX).read_to_end(&mut said).await.ok();
    }
    String::from_utf8_lossy(&said).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses input as `ipmitool` 1.8.19 does, and panics on an escape command.
    fn heard(input: &[u8]) -> Vec<u8> {
        let (mut heard, mut was_line_end, mut is_escaped) = (Vec::new(), true, false);
        for byte in input {
            if !is_escaped && was_line_end && *byte == ESCAPE {
                is_escaped = true;
                continue;
            }
            assert!(!is_escaped || *byte == ESCAPE, "~{byte} was an order to ipmitool");
            is_escaped = false;
            heard.push(*byte);
            was_line_end = matches!(byte, b'\r' | b'\n');
        }
        assert!(!is_escaped, "it waits for what follows ~");
        heard
    }

    #[test]
    fn escapes_ipmitool_commands_in_input() {
        for typed in ["~", "~.", "~~.", "ls ~/a\r~.\r~?\n~~~", "\r\n~B", ""] {
            for cut in 0..=typed.len() {
                let mut is_new_line = true;
                let (first, rest) = typed.as_bytes().split_at(cut);
                let mut input = escaped(first, &mut is_new_line);
                input.extend(escaped(rest, &mut is_new_line));
                assert_eq!(heard(&input), typed.as_bytes(), "{typed:?} cut at {cut}");
            }
        }
    }
}
