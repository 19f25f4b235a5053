//! Supervised child processes. Each runs in its own process group, has its output read by line, and
//! is killed with its descendants when the run ends. The agent uses them for plug-ins, and the
//! conductor for playbooks and health commands.
//!
//! This crate is internal; programs should use `bessemer-client` and `bessemer-proto`.

use std::collections::{HashSet, VecDeque};
use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader};
use tokio::process::{Child, Command};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

/// The grace period between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(5);

/// Longer lines of output are truncated.
const LINE_BYTES_MAX: usize = 64 * 1024;

/// The number of lines of standard error that an error message quotes.
const LINES_KEPT: usize = 10;

/// The length limit of each quoted line.
const KEPT_CHARACTERS_MAX: usize = 400;

/// The environment variable that identifies a run's processes, even if they leave the group.
const MARK: &str = "BESSEMER_RUN";

/// The interval of the parent's heartbeats to the watchdog.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// A watchdog that runs its arguments as a command. It kills the run's processes if standard input
/// closes or is silent for three seconds, which means that the parent has died or stalled.
const WATCH: &str = r#"
exec 3<&0
"$@" 3<&- </dev/null &
work=$!
(
    while [ "$(timeout --foreground 3 head -c 1 <&3 | wc -c)" -eq 1 ]; do :; done
    # First, so that it does not pass on what the others' end leads to.
    kill -s KILL $$
    # A process can fork between a scan and its death, so scan until none is left. The new shell
    # has no mark, and does not find itself.
    mark=BESSEMER_RUN=$BESSEMER_RUN
    unset BESSEMER_RUN
    exec /bin/sh -c '
        scans=0
        while [ $((scans += 1)) -le 20 ]; do
            found=$(grep -lF "$1" /proc/[0-9]*/environ | cut -d / -f 3)
            [ -n "$found" ] || break
            kill -s KILL $found
        done
        kill -s KILL 0
    ' sh "$mark"
) 2>/dev/null &
watch=$!
exec 3<&-
wait "$work"
status=$?
kill "$watch"
exit "$status"
"#;

/// A running child process.
#[derive(Debug)]
pub struct Process {
    child: Child,
    group: Group,
    is_watched: bool,
    secrets: Vec<String>,
}

/// A line of output without these secrets.
#[must_use]
pub fn masked(line: &[u8], secrets: &[String]) -> String {
    let line = String::from_utf8_lossy(line).into_owned();
    secrets.iter().fold(line, |line, secret| line.replace(secret, "******"))
}

/// On drop, kills a process group and the descendants that have left it.
#[derive(Debug)]
struct Group {
    id: Option<Pid>,
    mark: String,
}

impl Group {
    fn signal(&self, signal: Signal) {
        if let Some(group) = self.id {
            // The group may have exited already.
            kill_process_group(group, signal).ok();
        }
    }

    /// Kills the group, and descendants that have their own groups, such as Ansible's workers.
    fn kill(&self) {
        self.signal(Signal::KILL);
        // A process can fork between a scan and its death.
        let mut killed = HashSet::new();
        loop {
            let count = killed.len();
            killed.extend(self.marked().filter(|pid| kill_process(*pid, Signal::KILL).is_ok()));
            if killed.len() == count {
                return;
            }
        }
    }

    fn marked(&self) -> impl Iterator<Item = Pid> {
        std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(|entry| {
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            let environment = std::fs::read(entry.path().join("environ")).ok()?;
            environment.split(|byte| *byte == 0).any(|it| it == self.mark.as_bytes()).then_some(pid)
        })
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.kill();
    }
}

/// The reason that a run was interrupted.
#[derive(Debug)]
pub enum Cut {
    /// The caller cancelled it.
    Stopped,
    TimedOut,
    /// Waiting for the process failed.
    Io(io::Error),
}

/// The last lines of standard error.
#[derive(Debug, Default)]
pub struct LastWords(VecDeque<String>);

impl LastWords {
    fn push(&mut self, line: &[u8]) {
        let line = String::from_utf8_lossy(line);
        let line = line.trim_end();
        if line.is_empty() {
            return;
        }
        if self.0.len() == LINES_KEPT {
            self.0.pop_front();
        }
        self.0.push_back(line.chars().take(KEPT_CHARACTERS_MAX).collect());
    }

    /// The last line, if there is one.
    #[must_use]
    pub fn last(&self) -> Option<&str> {
        self.0.back().map(String::as_str)
    }

    /// The lines as a suffix for an error message; empty if there are none.
    #[must_use]
    pub fn as_reason(&self) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        let lines: Vec<_> = self.0.iter().map(String::as_str).collect();
        format!(": {}", lines.join("\n"))
    }
}

impl Process {
    /// Starts a program.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn spawn(command: Command) -> io::Result<Self> {
        Self::start(command, false)
    }

    /// Starts a program under a watchdog, which kills it and its descendants if this process dies
    /// or stalls for three seconds. Its standard input is empty.
    ///
    /// # Errors
    /// If there is no `/bin/sh`. A program that cannot be started exits with status 127.
    pub fn spawn_watched(command: Command) -> io::Result<Self> {
        let program = command.as_std();
        let mut watch = Command::new("/bin/sh");
        watch.args(["-c", WATCH, "sh"]).arg(program.get_program()).args(program.get_args());
        for (name, value) in program.get_envs() {
            match value {
                Some(value) => watch.env(name, value),
                None => watch.env_remove(name),
            };
        }
        if let Some(directory) = program.get_current_dir() {
            watch.current_dir(directory);
        }
        Self::start(watch, true)
    }

    fn start(mut command: Command, is_watched: bool) -> io::Result<Self> {
        let run = Uuid::new_v4().to_string();
        let child = command
            .env(MARK, &run)
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let pid = child.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        let group = Group { id: pid, mark: format!("{MARK}={run}") };
        Ok(Self { child, group, is_watched, secrets: Vec::new() })
    }

    /// The same process, whose standard error is logged and quoted without these secrets.
    #[must_use]
    pub fn masking(mut self, secrets: Vec<String>) -> Self {
        self.secrets = secrets;
        self
    }

    /// The id of the process, and of its group.
    #[must_use]
    pub fn id(&self) -> Option<u32> {
        self.child.id()
    }

    /// Writes `input`, passes each line of output to `on_line`, and waits for the exit. Remaining
    /// descendants are killed. Dropping the future kills the program too.
    ///
    /// # Errors
    /// [`Cut`] if the program did not exit by itself.
    pub async fn finish(
        mut self,
        input: Vec<u8>,
        limit: Duration,
        stop: &CancellationToken,
        mut on_line: impl FnMut(&[u8]),
    ) -> Result<(ExitStatus, LastWords), Cut> {
        let secrets = std::mem::take(&mut self.secrets);
        let group = &self.group;
        let (stdin, stdout, stderr) =
            (self.child.stdin.take(), self.child.stdout.take(), self.child.stderr.take());
        let mut last_words = LastWords::default();
        let (child, is_watched) = (&mut self.child, self.is_watched);
        let run = async {
            let write = async {
                let Some(mut stdin) = stdin else { return };
                if !is_watched {
                    // The program may exit without reading its input.
                    stdin.write_all(&input).await.ok();
                    return;
                }
                // The write fails once the watchdog has exited.
                while stdin.write_all(b"\n").await.is_ok() {
                    tokio::time::sleep(HEARTBEAT_INTERVAL).await;
                }
            };
            let print = for_each_line(stdout, &mut on_line);
            let read_stderr = for_each_line(stderr, |line| {
                let line = masked(line, &secrets);
                tracing::info!(%line, "child process wrote to stderr");
                last_words.push(line.as_bytes());
            });
            let end = async {
                let status = child.wait().await;
                group.kill();
                status
            };
            let rest = async { tokio::join!(print, read_stderr, end).2 };
            tokio::pin!(write, rest);
            let mut is_written = false;
            loop {
                tokio::select! {
                    status = &mut rest => break status,
                    () = &mut write, if !is_written => is_written = true,
                }
            }
        };
        let mut run = Box::pin(run);
        let cut = tokio::select! {
            ended = &mut run => Ok(ended),
            () = stop.cancelled() => Err(Cut::Stopped),
            () = tokio::time::sleep(limit) => Err(Cut::TimedOut),
        };
        if cut.is_err() {
            group.signal(Signal::TERM);
            if tokio::time::timeout(GRACE, &mut run).await.is_err() {
                group.kill();
                (&mut run).await.ok();
            }
        }
        drop(run);
        let status = cut?.map_err(Cut::Io)?;
        Ok((status, last_words))
    }
}

/// Calls `on_line` with each line, without its newline.
async fn for_each_line(from: Option<impl AsyncRead + Unpin>, mut on_line: impl FnMut(&[u8])) {
    let Some(from) = from else { return };
    let mut reader = BufReader::new(from);
    let mut line = Vec::new();
    loop {
        let (taken, is_whole) = match reader.fill_buf().await {
            Ok([]) | Err(_) => break,
            Ok(bytes) => {
                let end = bytes.iter().position(|byte| *byte == b'\n');
                let part = &bytes[..end.unwrap_or(bytes.len())];
                let room = LINE_BYTES_MAX.saturating_sub(line.len()).min(part.len());
                line.extend_from_slice(&part[..room]);
                (end.map_or(bytes.len(), |end| end + 1), end.is_some())
            }
        };
        reader.consume(taken);
        if is_whole {
            on_line(&line);
            line.clear();
        }
    }
    if !line.is_empty() {
        on_line(&line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn run(
        script: &str,
        limit: Duration,
        stop: &CancellationToken,
    ) -> (Result<(ExitStatus, LastWords), Cut>, Vec<String>) {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", script]);
        let mut heard = Vec::new();
        let on_line = |line: &[u8]| heard.push(String::from_utf8_lossy(line).into_owned());
        let ended =
            Process::spawn(command).unwrap().finish(b"told\n".to_vec(), limit, stop, on_line);
        (ended.await, heard)
    }

    const LONG: Duration = Duration::from_secs(60);

    /// Polls, because a killed process closes its files before it disappears.
    async fn until_gone(pid: &str) {
        let is_gone = || {
            let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"));
            stat.map_or(true, |stat| stat.contains(") Z "))
        };
        let deadline = std::time::Instant::now() + LONG;
        while !is_gone() {
            assert!(std::time::Instant::now() < deadline, "{pid} still runs");
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn passes_input_and_captures_output_and_status() {
        let stop = CancellationToken::new();
        let script = "cat; printf unfinished; echo trouble >&2; exit 4";
        let (ended, heard) = run(script, LONG, &stop).await;
        let (status, last_words) = ended.unwrap();
        assert_eq!(status.code(), Some(4));
        assert_eq!(heard, ["told", "unfinished"]);
        assert_eq!(last_words.as_reason(), ": trouble");
    }

    #[tokio::test]
    async fn kills_background_processes_on_exit() {
        let stop = CancellationToken::new();
        // The background process holds standard output open, so EOF requires its death.
        let (ended, heard) = run("sleep 1000 & echo $!", LONG, &stop).await;
        assert!(ended.unwrap().0.success());
        until_gone(&heard[0]).await;
    }

    #[tokio::test]
    async fn terminates_then_kills_on_cancel_or_timeout() {
        let stop = CancellationToken::new();
        let (ended, heard) = run(
            "trap 'echo bye; exit' TERM; while :; do sleep 0.01; done",
            Duration::from_millis(200),
            &stop,
        )
        .await;
        assert!(matches!(ended, Err(Cut::TimedOut)), "{ended:?}");
        assert_eq!(heard, ["bye"]);
        stop.cancel();
        let (ended, _) = run("trap '' TERM; while :; do sleep 0.01; done", LONG, &stop).await;
        assert!(matches!(ended, Err(Cut::Stopped)), "{ended:?}");
    }

    #[tokio::test]
    async fn kills_descendants_outside_group() {
        let stop = CancellationToken::new();
        let (ended, heard) = run("setsid sleep 1000 & echo $!; sleep 0.1", LONG, &stop).await;
        assert!(ended.unwrap().0.success());
        until_gone(&heard[0]).await;
    }

    #[tokio::test]
    async fn drop_kills_child() {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "sleep 1000 & echo $!; wait"]);
        let (told, mut first) = tokio::sync::mpsc::unbounded_channel();
        let on_line = |line: &[u8]| told.send(String::from_utf8_lossy(line).into_owned()).unwrap();
        let stop = CancellationToken::new();
        let run = Process::spawn(command).unwrap().finish(Vec::new(), LONG, &stop, on_line);
        let pid = tokio::select! {
            ended = run => panic!("{ended:?}"),
            pid = first.recv() => pid.unwrap(),
        };
        until_gone(&pid).await;
    }

    #[tokio::test]
    async fn watched_child_keeps_exit_status_and_has_no_input() {
        let stop = CancellationToken::new();
        let mut command = Command::new("/bin/sh");
        command
            .args(["-c", "cat; echo \"$WORD $(pwd)\"; exit 9"])
            .env("WORD", "a b")
            .current_dir("/");
        let mut heard = Vec::new();
        let on_line = |line: &[u8]| heard.push(String::from_utf8_lossy(line).into_owned());
        let run = Process::spawn_watched(command).unwrap();
        let (status, _) = run.finish(b"told\n".to_vec(), LONG, &stop, on_line).await.unwrap();
        assert_eq!((status.code(), heard), (Some(9), vec!["a b /".to_owned()]));

        let missing = Process::spawn_watched(Command::new("/no/such/program")).unwrap();
        let (status, said) = missing.finish(Vec::new(), LONG, &stop, |_| ()).await.unwrap();
        assert_eq!(status.code(), Some(127));
        assert!(said.as_reason().contains("/no/such/program"), "{}", said.as_reason());
    }

    #[tokio::test]
    async fn watched_child_dies_with_parent() {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "sleep 1000 & echo $!; wait"]);
        let mut process = Process::spawn_watched(command).unwrap();
        let mut lines = BufReader::new(process.child.stdout.take().unwrap()).lines();
        let pid = lines.next_line().await.unwrap().unwrap();
        // Simulate the parent's death: the pipe closes, and no signal is sent.
        drop(process.child.stdin.take());
        until_gone(&pid).await;
    }

    #[tokio::test]
    async fn watchdog_kills_workers_that_start_while_it_scans() {
        let mut command = Command::new("/bin/sh");
        command.args([
            "-c",
            "for i in $(seq 200); do setsid sleep 1000 & echo $!; sleep 0.002; done; wait",
        ]);
        let mut process = Process::spawn_watched(command).unwrap();
        let mut lines = BufReader::new(process.child.stdout.take().unwrap()).lines();
        let first = lines.next_line().await.unwrap().unwrap();
        drop(process.child.stdin.take());
        until_gone(&first).await;
        // The output ends when the last worker is gone.
        let drained = async { while lines.next_line().await.unwrap().is_some() {} };
        tokio::time::timeout(LONG, drained).await.expect("a worker survived");
    }

    #[tokio::test]
    async fn watched_child_dies_if_parent_stalls() {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "setsid sleep 1000 & echo $!; wait"]);
        let mut process = Process::spawn_watched(command).unwrap();
        let mut lines = BufReader::new(process.child.stdout.take().unwrap()).lines();
        let pid = lines.next_line().await.unwrap().unwrap();
        // Without `finish` there are no heartbeats, though the pipe stays open.
        until_gone(&pid).await;
        assert!(process.child.wait().await.unwrap().code().is_none());
    }

    #[tokio::test]
    async fn watched_child_runs_while_parent_lives() {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", "sleep 5; echo done"]);
        let mut heard = Vec::new();
        let on_line = |line: &[u8]| heard.push(String::from_utf8_lossy(line).into_owned());
        let run = Process::spawn_watched(command).unwrap();
        let stop = CancellationToken::new();
        let (status, _) = run.finish(Vec::new(), LONG, &stop, on_line).await.unwrap();
        assert_eq!((status.code(), heard), (Some(0), vec!["done".to_owned()]));
    }
}
