//! Running `ipmitool`.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::process::{ExitStatus, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::process::Command;
use tokio::time::timeout;

use crate::HardwareError;
use crate::error::LOGIN_ADVICE;

/// The suite that every IPMI 2.0 BMC has.
const FALLBACK_CIPHER_SUITE: u64 = 3;

const CIPHER_ADVICE: &str = "; another driver_info.ipmi_cipher_suite may work";

/// Seconds until `ipmitool` sends a request again, and how often it does.
const RESEND: (&str, &str) = ("2", "4");

/// The same for an NMI, which must not come twice: only its answer may have been lost.
const SENT_ONCE: (&str, &str) = ("10", "1");

/// How long one command may take. `ipmitool` opens and closes a session around it, each by several requests.
pub(super) const COMMAND_LIMIT: Duration = Duration::from_secs(30);

/// Most of `ipmitool`'s complaints that is passed on, in characters.
const COMPLAINT_CHARS_MAX: usize = 400;

/// What `ipmitool` says when the same command will fail again, and what the operator may do about it. Everything else may
/// be transient.
const FINAL: &[(&str, Cause)] = &[
    ("authentication algorithm", Cause::CipherSuite),
    ("no matching cipher suite", Cause::CipherSuite),
    ("integrity algorithm", Cause::CipherSuite),
    ("unsupported cipher suite", Cause::CipherSuite),
    // Supermicro's answer to a suite that it lacks.
    ("open session response message : invalid role", Cause::CipherSuite),
    ("rakp 2 hmac is invalid", Cause::Login("ipmi_password")),
    ("rakp 4 message has invalid integrity check value", Cause::Login("ipmi_hex_kg_key")),
    ("invalid user name", Cause::Login("ipmi_username")),
    ("insufficient privilege", Cause::Other("; see driver_info.ipmi_priv_level")),
    ("unauthorized name", Cause::Login("ipmi_username")),
    ("invalid command", Cause::Other("")),
    ("invalid data field in request", Cause::Other("; the BMC cannot do that")),
    ("sol payload disabled", Cause::Other("; Serial-over-LAN is switched off in the BMC")),
    (
        "sol payload already active",
        Cause::Other("; another program has it open; taking over disconnects that program"),
    ),
    ("sol payload already de-activated", Cause::Other("")),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    CipherSuite,
    /// With the key of `driver_info` to check.
    Login(&'static str),
    /// With the advice.
    Other(&'static str),
}

impl Cause {
    fn of(complaint: &str) -> Option<Self> {
        let complaint = complaint.to_ascii_lowercase();
        FINAL.iter().find(|(words, _)| complaint.contains(words)).map(|(_, cause)| *cause)
    }

    fn advice(self) -> String {
        match self {
            Self::CipherSuite => CIPHER_ADVICE.to_owned(),
            Self::Login(key) => format!("; {LOGIN_ADVICE}; see driver_info.{key}"),
            Self::Other(advice) => advice.to_owned(),
        }
    }
}

/// `ipmitool` for one BMC.
#[derive(Clone)]
pub(super) struct Tool {
    pub(super) program: PathBuf,
    pub(super) address: String,
    pub(super) port: u64,
    pub(super) username: String,
    pub(super) password: String,
    /// IPMI 1.5, which has no cipher suites.
    pub(super) is_legacy: bool,
    /// The BMC key of two-key authentication.
    pub(super) kg_key: Option<Vec<u8>>,
    pub(super) cipher_suite: u64,
    /// No suite was configured, so the one that old BMCs have is tried too.
    pub(super) has_fallback: bool,
    pub(super) uses_fallback: Arc<AtomicBool>,
    pub(super) priv_level: String,
    /// The options that route commands to a controller behind the BMC.
    pub(super) bridging: Vec<String>,
}

impl std::fmt::Debug for Tool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tool").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Tool {
    /// Runs one command and returns what it printed. Dropped, it kills the process.
    ///
    /// # Errors
    /// [`HardwareError::Bmc`] with what `ipmitool` says, [`HardwareError::Program`] when there is none.
    pub(super) async fn run(&self, command: &[&str]) -> Result<String, HardwareError> {
        match self.run_once(command).await {
            Err(HardwareError::Bmc { answer, .. })
                if self.has_fallback
                    && Cause::of(&answer) == Some(Cause::CipherSuite)
                    && !self.uses_fallback.swap(true, Relaxed) =>
            {
                self.run_once(command).await
            }
            result => result,
        }
    }

    async fn run_once(&self, command: &[&str]) -> Result<String, HardwareError> {
        let failed_to_run =
            |source| HardwareError::Program { program: self.program.clone(), source };
        let mut program = Command::new(&self.program);
        // Only the verbose output tells a wrong password from a BMC that is unreachable. It changes the format of lists.
        if !command.contains(&"elist") {
            program.arg("-v");
        }
        let child = self
            .told(program, command)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .map_err(failed_to_run)?;
        match timeout(COMMAND_LIMIT, child.wait_with_output()).await {
            Ok(Ok(Output { status, stdout, .. })) if status.success() => {
                Ok(String::from_utf8_lossy(&stdout).into_owned())
            }
            Ok(Ok(Output { status, stderr, .. })) => {
                Err(self.refused(command, status, &String::from_utf8_lossy(&stderr)))
            }
            Ok(Err(source)) => Err(failed_to_run(source)),
            Err(_) => {
                let answer = format!("no answer within {} s", COMMAND_LIMIT.as_secs());
                Err(self.failed(command, answer, true))
            }
        }
    }

    /// The program, told which BMC it is for, and what to do there.
    pub(super) fn told(&self, mut program: Command, command: &[&str]) -> Command {
        let (seconds, times) =
            if command == ["chassis", "power", "diag"] { SENT_ONCE } else { RESEND };
        let cipher_suite = if self.uses_fallback.load(Relaxed) {
            FALLBACK_CIPHER_SUITE
        } else {
            self.cipher_suite
        };
        if let Some(key) = &self.kg_key {
            program.arg("-K").env("IPMI_KGKEY", OsStr::from_bytes(key));
        }
        program
            .args([
                "-I",
                if self.is_legacy { "lan" } else { "lanplus" },
                "-H",
                &self.address,
                "-p",
                &self.port.to_string(),
            ])
            .args(["-U", &self.username, "-L", &self.priv_level])
            .args(["-C", &cipher_suite.to_string(), "-N", seconds, "-R", times])
            .args(&self.bridging)
            // The password by the environment: command lines are for everybody to read.
            .arg("-E")
            .args(command)
            .env("IPMI_PASSWORD", &self.password)
            .env_remove("IPMITOOL_PASSWORD")
            .env("LC_ALL", "C");
        program
    }

    /// The error for a command that ended with `status`, and `said` why.
    pub(super) fn refused(
        &self,
        command: &[&str],
        status: ExitStatus,
        said: &str,
    ) -> HardwareError {
        // In verbose mode, probes that most BMCs refuse come before the command.
        let said = said
            .rsplit_once("Discovered IPMB address")
            .map_or(said, |(_, rest)| rest.split_once('\n').unwrap_or_default().1);
        let lines = said.lines().filter(|line| {
            !["Loading IANA", "RAW REQ", "RAW RSP"].iter().any(|noise| line.starts_with(noise))
        });
        let said = lines.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ");
        let said = said.chars().filter(|char| !char.is_control()).take(COMPLAINT_CHARS_MAX);
        let said: String = said.collect();
        match Cause::of(&said) {
            Some(cause) => self.failed(command, format!("{said}{}", cause.advice()), false),
            None if said.is_empty() => self.failed(command, status.to_string(), true),
            None => self.failed(command, said, true),
        }
    }

    /// The error for a command that came to nothing.
    pub(super) fn failed(
        &self,
        command: &[&str],
        answer: String,
        retryable: bool,
    ) -> HardwareError {
        HardwareError::Bmc {
            address: format!("{}:{}", self.address, self.port),
            request: format!("ipmitool {}", command.join(" ")),
            answer,
            retryable,
        }
    }
}
