//! The errors of a host's files and of the manager's tasks.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use bessemer_runtime::telemetry::TelemetryError;
use bessemer_runtime::tls::{InvalidTls, InvalidUrl};

use crate::checks::CheckError;
use crate::plan::dnsmasq::Unservable;
use crate::plan::watchdog::Fault;

/// The end of an error in a host's status that may pass without an operator.
pub const SELF_REPAIR: &str = "the manager restarts it until it works";

/// Each message is complete without its source, because `doctor` shows it as one line.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {action} {}: {error}", path.display())]
    File { action: &'static str, path: PathBuf, error: io::Error },
    #[error("{} does not exist", .0.display())]
    Missing(PathBuf),
    /// A file or message with unusable content. `reason` continues the sentence.
    #[error("{subject} {reason}")]
    Invalid { subject: String, reason: String },
    #[error("{} holds other keys; move its files away, and repeat the command", .0.display())]
    OtherKeys(PathBuf),
    #[error("{file} is not updated, because its service would not start with it: {reason}")]
    NotUpdated { file: &'static str, reason: String },
    #[error("{program} would not start again: {reason}")]
    WouldNotStart { program: &'static str, reason: CheckError },
    #[error("the NATS server {0}; {SELF_REPAIR}")]
    Nats(Fault),
    #[error("the NATS server is stopped until the disk of {} has free space", .0.display())]
    DiskFull(PathBuf),
    #[error(
        "this host has been retired: {0}. To use it again, move its configuration and data away, \
             and join as a new host. If that site is a restore drill, stop it, delete the file \
             `retired` beside api.toml, and repeat `bessemer init`"
    )]
    Retired(String),
    #[error(
        "{0}. It may control the same machines: switch it off, or stop and disable its services"
    )]
    RetiredHostAnswers(String),
    #[error("cannot copy the backup to {url}: {reason}")]
    Upload { url: String, reason: String },
    #[error("cannot keep the stream within nats.limit_mib: {0}")]
    Trim(async_nats::Error),
    #[error("the stream is full, and new events wait in the site's history: {0}")]
    StreamFull(String),
    #[error(
        "the site has host {id} at {recorded}, and `init --move` gave {given} here; run it with the \
             same addresses on every host"
    )]
    MoveUnrecorded { id: u64, recorded: IpAddr, given: IpAddr },
    #[error(transparent)]
    Tls(#[from] InvalidTls),
    #[error(transparent)]
    Url(#[from] InvalidUrl),
    #[error(transparent)]
    Endpoint(#[from] bessemer_client::InvalidEndpoint),
    #[error(transparent)]
    NetworkBoot(#[from] Unservable),
    #[error(transparent)]
    Cluster(#[from] bessemer_client::Error),
    #[error("no certificate was made: {0}")]
    Signing(rcgen::Error),
    #[error(
        "the authority is valid only from {0}; if the clock is right, run `bessemer host rotate-authority`"
    )]
    AuthorityStarts(String),
    #[error(
        "the authority expires at {0}; if the clock is right, run `bessemer host rotate-authority`"
    )]
    AuthorityExpires(String),
    #[error("no other host hands over {0}; open port 6384, or rotate again")]
    CredentialUnavailable(String),
    #[error(
        "a restore or recovery has interrupted the rotation of the authority, so the old one is \
         still trusted; run `bessemer host rotate-authority` again"
    )]
    RotationAbandoned,
    #[error("the backup is incomplete: {0}")]
    Backup(String),
    #[error("{command}: {reason}")]
    Program { command: String, reason: String },
    #[error("{program} does not stay up; see {log}")]
    Exits { program: &'static str, log: String },
    #[error("cannot listen on {address}: {error}")]
    Listen { address: SocketAddr, error: io::Error },
    #[error("cannot handle signals: {0}")]
    Signals(io::Error),
    #[error(transparent)]
    Telemetry(#[from] TelemetryError),
}

impl Error {
    /// For `map_err`.
    pub fn file(action: &'static str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |error| Self::File { action, path: path.to_owned(), error }
    }

    pub(crate) fn invalid(subject: impl ToString, reason: impl Into<String>) -> Self {
        Self::Invalid { subject: subject.to_string(), reason: reason.into() }
    }

    /// Whether the host's files or the caller's input are at fault, so that a retry cannot help.
    #[must_use]
    pub const fn is_refusal(&self) -> bool {
        !matches!(
            self,
            Self::Signing(_)
                | Self::Program { .. }
                | Self::Listen { .. }
                | Self::Signals(_)
                | Self::Telemetry(_)
        )
    }
}
