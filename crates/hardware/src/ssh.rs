//! A serial console by SSH to the BMC, through the program `ssh`.
//!
//! A user of this console can escape to the BMC's own shell, so it is for operators only.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use serde_json::{Map, Value};
use tempfile::TempDir;
use tokio::io::{
    AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, DuplexStream, copy, copy_buf, split,
};
use tokio::process::{Child, ChildStdin, ChildStdout, Command};
use tokio::time::{sleep, timeout};

use crate::driver_info::{number, text, wrong};
use crate::error::{LOGIN_ADVICE, Reaction};
use crate::{HardwareError, SerialConsole};

const PROGRAM: &str = "ssh";

/// The name under which the pinned key is known to `ssh`.
const ALIAS: &str = "bmc";

/// `ssh` prints this line once it has logged in.
const LOGGED_IN: &str = "bessemer-logged-in";

/// The password goes by the environment, because anyone can read a command line.
const ASK_PASSWORD: &str = r#"#!/bin/sh
# A second method would send a rejected password again, which counts towards a lockout.
if [ -e "$0.asked" ]; then
    echo 'Permission denied' >&2
    kill -KILL "$PPID"
    exit 1
fi
: >"$0.asked"
printf '%s\n' "$BESSEMER_BMC_PASSWORD"
"#;

/// A BMC's shell drops what is typed before its prompt. It is ready after this much silence.
const PROMPT_SILENCE: Duration = Duration::from_secs(1);

/// The time for the last typed bytes to reach the machine, and for its response.
const LINGER: Duration = Duration::from_secs(1);

const ERROR_BYTES_MAX: u64 = 4096;

/// The node's keys for a console by SSH.
#[derive(Debug, Clone, Default)]
pub(crate) struct Keys {
    /// The type and the Base64 text.
    pub(crate) host_key: Option<(String, String)>,
    pub(crate) port: Option<u64>,
    pub(crate) command: Option<String>,
}

impl Keys {
    pub(crate) fn read(info: &Map<String, Value>) -> Result<Self, HardwareError> {
        let given = text(info, "console_ssh_hostkey")?;
        let reason =
            "is not one public key such as `ssh-ed25519 AAAA…`, as `ssh-keyscan` prints it";
        let parse = |given| {
            host_key(given).ok_or_else(|| wrong("console_ssh_hostkey", &given.into(), reason))
        };
        Ok(Self {
            host_key: given.map(parse).transpose()?,
            port: number(info, "console_ssh_port", u16::MAX.into())?,
            command: text(info, "console_ssh_command")?.map(str::to_owned),
        })
    }
}

/// Accepts a line of a public key file or of `known_hosts`.
fn host_key(line: &str) -> Option<(String, String)> {
    let words: Vec<_> = line.split_whitespace().collect();
    let is_key = |pair: &&[&str]| {
        ["ssh-", "ecdsa-"].iter().any(|prefix| pair[0].starts_with(prefix))
            && pair[0].bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-')
            && pair[1].starts_with("AAAA")
    };
    match words.windows(2).filter(is_key).collect::<Vec<_>>()[..] {
        [pair] => Some((pair[0].to_owned(), pair[1].to_owned())),
        _ => None,
    }
}

/// The way to one console.
pub(crate) struct Target {
    pub(crate) host: String,
    pub(crate) port: u64,
    pub(crate) username: String,
    pub(crate) password: String,
    pub(crate) host_key: (String, String),
    /// Typed at the BMC's prompt. Empty if the port leads straight to the console.
    pub(crate) command: String,
    pub(crate) timeout: Duration,
}

/// A running `ssh`, which is killed when this is dropped.
struct Session {
    child: Child,
    stdin: ChildStdin,
    stdout: BufReader<ChildStdout>,
    _files: TempDir,
}

impl Target {
    pub(crate) async fn open(self) -> Result<SerialConsole, HardwareError> {
        let mut session = self.spawn()?;
        let greeting = match timeout(self.timeout, self.attach(&mut session)).await {
            Ok(Ok(greeting)) => greeting,
            Ok(Err(_)) => return Err(self.failure(&mut session.child).await),
            Err(_) => {
                let seconds = self.timeout.as_secs();
                return Err(self.error(format!("no login and prompt within {seconds} s"), true));
            }
        };
        Ok(SerialConsole::carried_by(|line| self.carry(session, greeting, line)))
    }

    fn spawn(&self) -> Result<Session, HardwareError> {
        let failed = |source| HardwareError::Io {
            action: "prepare a console by SSH in",
            path: std::env::temp_dir(),
            source,
        };
        let files = tempfile::tempdir().map_err(failed)?;
        let mut child = self.command(files.path()).map_err(failed)?.spawn().map_err(|error| {
            self.error(
                format!("cannot run `{PROGRAM}`, which is in openssh-client: {error}"),
                false,
            )
        })?;
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (stdin, stdout) = pipes.ok_or_else(|| failed(io::ErrorKind::BrokenPipe.into()))?;
        Ok(Session { child, stdin, stdout: BufReader::new(stdout), _files: files })
    }

    fn command(&self, dir: &Path) -> io::Result<Command> {
        let write = |name: &str, content: &str| {
            let path = dir.join(name);
            let mut file =
                OpenOptions::new().write(true).create_new(true).mode(0o700).open(&path)?;
            file.write_all(content.as_bytes()).map(|()| path)
        };
        let (kind, key) = &self.host_key;
        let known_hosts = write("known_hosts", &format!("{ALIAS} {kind} {key}\n"))?;
        // Many BMCs sign with SHA-1 only.
        let algorithms = if kind == "ssh-rsa" { "rsa-sha2-512,rsa-sha2-256,ssh-rsa" } else { kind };
        let options = [
            &format!("UserKnownHostsFile=\"{}\"", known_hosts.display()),
            &format!("HostKeyAlias={ALIAS}"),
            &format!("HostKeyAlgorithms={algorithms}"),
            &format!("LocalCommand=echo {LOGGED_IN}"),
            "GlobalKnownHostsFile=/dev/null",
            "StrictHostKeyChecking=yes",
            "UpdateHostKeys=no",
            "PreferredAuthentications=password,keyboard-interactive",
            "NumberOfPasswordPrompts=1",
            "PermitLocalCommand=yes",
            "ServerAliveInterval=15",
            "LogLevel=ERROR",
        ];
        let mut command = Command::new(PROGRAM);
        command
            .args(["-F", "none", "-tt", "-e", "none", "-p", &self.port.to_string()])
            .args(options.into_iter().flat_map(|option| ["-o", option]))
            .args(["-l", &self.username, "--", &self.host])
            .env("SSH_ASKPASS", write("ask-password", ASK_PASSWORD)?)
            .env("SSH_ASKPASS_REQUIRE", "force")
            .env("BESSEMER_BMC_PASSWORD", &self.password)
            // A service's user has no shell that would run the local command.
            .env("SHELL", "/bin/sh")
            .env("TERM", "vt100")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true);
        Ok(command)
    }

    /// Waits for the login and the prompt, and types the command. Returns the BMC's greeting.
    async fn attach(&self, session: &mut Session) -> io::Result<Vec<u8>> {
        let mut line = String::new();
        session.stdout.read_line(&mut line).await?;
        if line.trim() != LOGGED_IN {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let mut greeting = Vec::new();
        if self.command.is_empty() {
            return Ok(greeting);
        }
        let mut silence = self.timeout;
        while let Ok(count) = timeout(silence, session.stdout.read_buf(&mut greeting)).await {
            if count? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            greeting.drain(..greeting.len().saturating_sub(ERROR_BYTES_MAX as usize));
            silence = PROMPT_SILENCE;
        }
        session.stdin.write_all(format!("{}\r", self.command).as_bytes()).await?;
        Ok(greeting)
    }

    async fn carry(
        self,
        session: Session,
        greeting: Vec<u8>,
        line: DuplexStream,
    ) -> Result<(), HardwareError> {
        let Session { mut child, mut stdin, mut stdout, _files } = session;
        let (mut typed, mut printed) = split(line);
        let forward_input = async {
            copy(&mut typed, &mut stdin).await.ok();
            sleep(LINGER).await;
        };
        let show = async {
            printed.write_all(&greeting).await?;
            copy_buf(&mut stdout, &mut printed).await
        };
        let has_bmc_left = tokio::select! {
            () = forward_input => false,
            shown = show => shown.is_ok(),
        };
        if has_bmc_left {
            return Err(self.failure(&mut child).await);
        }
        child.kill().await.ok();
        Ok(())
    }

    /// The error for an `ssh` that has ended by itself.
    async fn failure(&self, child: &mut Child) -> HardwareError {
        let mut said = Vec::new();
        if let Some(stderr) = child.stderr.take() {
            timeout(LINGER, stderr.take(ERROR_BYTES_MAX).read_to_end(&mut said)).await.ok();
        }
        let said = String::from_utf8_lossy(&said);
        let last = crate::health::printable(said.trim().lines().last().unwrap_or_default());
        if last.contains("Host key verification failed") || last.contains("no matching host key") {
            let text = "the BMC does not have the host key in driver_info.console_ssh_hostkey; if \
                        its key was replaced, pin the new one";
            self.error(text.to_owned(), false)
        } else if last.contains("Permission denied") {
            self.error(format!("{LOGIN_ADVICE} by SSH; check that its account may use SSH"), false)
                .after(Reaction::RejectsLogin)
        } else if last.is_empty() {
            self.error("the BMC has closed the connection".to_owned(), true)
        } else {
            self.error(last, true)
        }
    }

    fn error(&self, answer: String, retryable: bool) -> HardwareError {
        let address = format!("{}:{}", self.host, self.port);
        HardwareError::Bmc {
            address,
            request: PROGRAM.to_owned(),
            answer,
            retryable,
            reaction: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_key_is_one_key_in_any_usual_form() {
        let key = Some(("ssh-ed25519".to_owned(), "AAAAC3".to_owned()));
        for line in
            ["ssh-ed25519 AAAAC3", "10.0.0.1 ssh-ed25519 AAAAC3\n", "ssh-ed25519 AAAAC3 root@bmc"]
        {
            assert_eq!(host_key(line), key, "{line}");
        }
        for line in ["SHA256:abc", "", "ssh-rsa AAAAB3\nssh-ed25519 AAAAC3", "ssh-a,b AAAA"] {
            assert_eq!(host_key(line), None, "{line}");
        }
    }
}
