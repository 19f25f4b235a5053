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
use tokio::time::{Instant, timeout};

use crate::error::{LOGIN_ADVICE, Reaction};
use crate::{Exchange, HardwareError, Scope};

/// The suite that every IPMI 2.0 BMC has.
const FALLBACK_CIPHER_SUITE: u64 = 3;

const CIPHER_ADVICE: &str = "; another driver_info.ipmi_cipher_suite may work";

const PASSWORD_ADVICE: &str = "; IPMI 2.0 allows 20 bytes, and 1.5 allows 16; set a shorter password in the BMC and in driver_info";

/// `ipmitool`'s retransmission interval in seconds, and its number of attempts.
const RESEND: (&str, &str) = ("2", "4");

/// An NMI is not retransmitted, because only its response may have been lost.
const SENT_ONCE: (&str, &str) = ("10", "1");

/// How long one command may take. `ipmitool` opens and closes a session around it, each by several
/// requests.
pub(super) const COMMAND_LIMIT: Duration = Duration::from_secs(30);

/// Maximum length of `ipmitool`'s error output in a message.
const STDERR_CHARS_MAX: usize = 400;

/// `ipmitool`'s messages for permanent errors, and their causes. Any other error may be transient.
const PERMANENT_ERRORS: &[(&str, Cause)] = &[
    ("authentication algorithm", Cause::CipherSuite),
    ("authentication payload", Cause::CipherSuite),
    ("no matching cipher suite", Cause::CipherSuite),
    ("integrity algorithm", Cause::CipherSuite),
    ("integrity payload", Cause::CipherSuite),
    ("confidentiality algorithm", Cause::CipherSuite),
    ("unsupported cipher suite", Cause::CipherSuite),
    // Supermicro's answer to a suite that it lacks.
    ("open session response message : invalid role", Cause::CipherSuite),
    ("rakp 2 hmac is invalid", Cause::Login("ipmi_password")),
    ("rakp 4 message has invalid integrity check value", Cause::Login("ipmi_hex_kg_key")),
    ("invalid user name", Cause::Login("ipmi_username")),
    // The program refuses these by itself.
    ("password is longer than", Cause::Other(PASSWORD_ADVICE)),
    ("username is too long", Cause::Other("; IPMI allows 16 bytes; see driver_info.ipmi_username")),
    ("insufficient privilege", Cause::Other("; see driver_info.ipmi_priv_level")),
    ("unauthorized name", Cause::Login("ipmi_username")),
    ("invalid command", Cause::Other("")),
    ("invalid data field in request", Cause::Other("; the BMC does not support this")),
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
        PERMANENT_ERRORS
            .iter()
            .find(|(words, _)| complaint.contains(words))
            .map(|(_, cause)| *cause)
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
    pub(super) scope: Scope,
}

impl std::fmt::Debug for Tool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Tool").field("address", &self.address).finish_non_exhaustive()
    }
}

impl Tool {
    /// Runs one command and returns its output. Dropping the future kills the process.
    ///
    /// # Errors
    /// [`HardwareError::Bmc`] with `ipmitool`'s message, or [`HardwareError::Program`] if it cannot
    /// be started.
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
        let started_at = Instant::now();
        let output = self.execute(command).await;
        let result = match &output {
            Ok(_) => "ok".to_owned(),
            Err(HardwareError::Bmc { answer, .. }) => answer.clone(),
            Err(error) => error.to_string(),
        };
        self.scope.observe(&Exchange {
            request: &format!("ipmitool {}", command.join(" ")),
            result: &result,
            is_success: output.is_ok(),
            elapsed: started_at.elapsed(),
        });
        output
    }

    async fn execute(&self, command: &[&str]) -> Result<String, HardwareError> {
        let failed_to_run =
            |source| HardwareError::Program { program: self.program.clone(), source };
        let mut program = Command::new(&self.program);
        // Only the verbose output tells a wrong password from a BMC that is unreachable. It changes
        // the format of lists.
        if !command.contains(&"elist") {
            program.arg("-v");
        }
        let child = self
            .with_arguments(program, command)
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
                Err(self.failed(command, answer, true).after(Reaction::Silence))
            }
        }
    }

    /// Adds the connection options and `command` to `program`.
    pub(super) fn with_arguments(&self, mut program: Command, command: &[&str]) -> Command {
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
            // Pass the password in the environment, because any user can read a command line.
            .arg("-E")
            .args(command)
            .env("IPMI_PASSWORD", &self.password)
            .env_remove("IPMITOOL_PASSWORD")
            .env("LC_ALL", "C");
        program
    }

    /// The error for a command that exited with `status` and the error output `said`.
    pub(super) fn refused(
        &self,
        command: &[&str],
        status: ExitStatus,
        said: &str,
    ) -> HardwareError {
        let said =
            without_probes(said).flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ");
        let said = said.chars().filter(|char| !char.is_control()).take(STDERR_CHARS_MAX);
        let said: String = said.collect();
        match Cause::of(&said) {
            Some(cause) => {
                let error = self.failed(command, format!("{said}{}", cause.advice()), false);
                if matches!(cause, Cause::Login(_)) {
                    error.after(Reaction::RejectsLogin)
                } else {
                    error
                }
            }
            None if said.is_empty() => self.failed(command, status.to_string(), true),
            None => self.failed(command, said, true),
        }
    }

    /// The error for a failed command.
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
            reaction: None,
        }
    }
}

/// The lines about the command itself. In verbose mode, probes that most BMCs refuse come first.
pub(crate) fn without_probes(said: &str) -> impl Iterator<Item = &str> {
    const NOISE: [&str; 3] = ["Loading IANA", "RAW REQ", "RAW RSP"];
    let lines: Vec<_> = said.lines().collect();
    let last = |text: &str| lines.iter().rposition(|line| line.contains(text));
    // The address is not discovered if the node names one. The last probe then has at most one
    // line of its own after it.
    let after_probe = last("Running Get VSO Capabilities").map(|index| {
        let is_own = |line: &&str| line.starts_with("Invalid completion code received");
        index + usize::from(lines.get(index + 1).is_some_and(is_own))
    });
    let skipped = last("Discovered IPMB address").or(after_probe).map_or(0, |index| index + 1);
    lines.into_iter().skip(skipped).filter(|line| !NOISE.iter().any(|it| line.starts_with(it)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(said: &str) -> Option<Cause> {
        Cause::of(&without_probes(said).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn refused_probe_does_not_make_a_transient_error_final() {
        let probes = "Running Get PICMG Properties my_addr 0x22, transit 0, target 0\n\
                      Error response 0xc1 from Get PICMG Properities\n\
                      Running Get VSO Capabilities my_addr 0x22, transit 0, target 0\n\
                      Invalid completion code received: Invalid command\n";
        for discovery in ["", "Discovered IPMB address 0x0\n"] {
            assert!(
                cause(&format!("{probes}{discovery}Unable to get status: Node busy")).is_none()
            );
            assert!(cause(&format!("{probes}{discovery}failed: Invalid command")).is_some());
        }
    }

    #[test]
    fn every_refusal_of_a_cipher_suite_leads_to_the_fallback() {
        for said in [
            "no matching integrity payload",
            "invalid confidentiality algorithm",
            "invalid integrity algorithm",
            "no matching authentication payload",
        ] {
            assert!(cause(said) == Some(Cause::CipherSuite), "{said}");
        }
    }

    #[test]
    fn login_that_is_too_long_is_final() {
        for said in
            ["lanplus: password is longer than 20 bytes.", "Username is too long (> 16 bytes)"]
        {
            assert!(cause(said).is_some(), "{said}");
        }
    }
}
