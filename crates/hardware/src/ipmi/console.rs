//! The serial console, by Serial-over-LAN (IPMI 2.0, 15): a BMC gives it to one session at a time. `ipmitool` tells the BMC when
//! it is over, unless it is killed; so it is asked to end, by the end of its input.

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

/// What `ipmitool` says when the BMC has opened the console.
const OPENED: &[u8] = b"[SOL Session operational";

/// What it says, and need not be told, of an input that is no terminal.
const NO_TERMINAL: &str = "tcgetattr: ";

/// By this, at the beginning of a line, `ipmitool` is told something itself. Twice, it is for the machine.
const ESCAPE: u8 = b'~';

/// Most that is read of `ipmitool`'s complaints.
const COMPLAINTS_BYTES_MAX: u64 = 64 * 1024;

impl Tool {
    /// Ends the console of whoever has it open, if anybody has.
    pub(super) async fn free_console(&self) -> Result<(), HardwareError> {
        match self.run(&["sol", "deactivate"]).await {
            // A BMC that refuses for good has none open, or says why when it is to open one.
            Err(error) if error.is_retryable() => Err(error),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    pub(super) async fn open_console(&self) -> Result<SerialConsole, HardwareError> {
        // Else what it says first would wait for what the machine prints.
        let mut by_lines = Command::new("stdbuf");
        by_lines.arg("-oL").arg(&self.program);
        let child = self
            .told(by_lines, &ACTIVATE)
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
            Ok(Ok(())) | Err(_) => Err(self.failed(&ACTIVATE, "it ended at once".to_owned(), true)),
        }
    }

    /// Stands between a running `ipmitool` and whoever holds the other end of `line`, until it has ended.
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
                () = type_in(typed, stdin) => timeout(COMMAND_LIMIT, &mut run).await,
            }
        };
        match ended {
            Ok(((), said, Ok(status))) => self.end_of_console(status, &said),
            Ok((.., Err(source))) => {
                Err(HardwareError::Program { program: self.program.clone(), source })
            }
            Err(_) => {
                // Killed, it tells the BMC nothing.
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

/// Passes on what is typed, until no more comes.
async fn type_in(mut typed: ReadHalf<DuplexStream>, stdin: Option<ChildStdin>) {
    let Some(mut stdin) = stdin else { return };
    let mut is_new_line = true;
    let mut bytes = [0; 1024];
    while let Ok(count @ 1..) = typed.read(&mut bytes).await {
        let input = escaped(&bytes[..count], &mut is_new_line);
        // A machine that takes nothing for so long must not keep its console from ending.
        if !matches!(timeout(COMMAND_LIMIT, stdin.write_all(&input)).await, Ok(Ok(()))) {
            return;
        }
    }
}

/// The same bytes as `ipmitool` passes them on to the machine.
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

/// Passes on what the machine prints. When nobody reads it any more it goes nowhere: `ipmitool` must not be kept from ending.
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
    // Who waited for it may have gone.
    opened.send(()).ok();
    if copy_buf(&mut stdout, &mut printed).await.is_err() {
        copy_buf(&mut stdout, &mut sink()).await.ok();
    }
}

async fn complaints(stderr: Option<ChildStderr>) -> String {
    let mut said = Vec::new();
    if let Some(stderr) = stderr {
        // What came until then is told.
        stderr.take(COMPLAINTS_BYTES_MAX).read_to_end(&mut said).await.ok();
    }
    String::from_utf8_lossy(&said).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As `ipmitool` 1.8.19 reads its input, but for what it is told itself: that ends the test.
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
    fn nothing_that_is_typed_is_an_order_to_ipmitool() {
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
