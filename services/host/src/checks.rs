//! The checks that need the code of another service.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::process::Command;

use crate::files::{HostDirs, Service};
use crate::{Error, systemd};

const CONFIG_TIMEOUT: Duration = Duration::from_secs(30);

/// A configuration or a backup that has failed its check.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error("the check has no result after {CONFIG_TIMEOUT:?}")]
    TimedOut,
    #[error("cannot run {program}: {error}")]
    Spawn { program: String, error: io::Error },
    #[error("{program} has ended with {status}")]
    Ended { program: String, status: std::process::ExitStatus },
    #[error("cluster_id is not that of this site, {id}")]
    OtherCluster { id: String },
    #[error("member_id is not that of this host, {id}")]
    OtherMember { id: u64 },
    #[error("data_dir {dir} {finding}")]
    DataLost { dir: PathBuf, finding: &'static str },
    /// The error of the service or of the file.
    #[error("{}", bessemer_runtime::chain(&**.0))]
    Refused(Box<dyn std::error::Error + Send + Sync>),
}

/// An error is the service's own message.
#[tonic::async_trait]
pub trait Checks: Send + Sync {
    /// Checks a configuration, and the files that it names, as the service's start would.
    async fn config(&self, service: Service, path: &Path) -> Result<(), CheckError>;

    /// Reads a backup as a restore would.
    async fn backup(&self, path: &Path) -> Result<(), CheckError>;
}

/// Asks the services' programs.
#[derive(Debug)]
pub struct Programs {
    directory: PathBuf,
    /// Root can read files that the services cannot.
    as_service_user: bool,
}

impl Programs {
    /// The programs in the directory of the running one.
    pub fn beside_own(dirs: &HostDirs) -> Result<Self, Error> {
        let own =
            std::env::current_exe().map_err(Error::file("read", "/proc/self/exe".as_ref()))?;
        Ok(Self { directory: own.with_file_name(""), as_service_user: systemd::runs(dirs) })
    }
}

#[tonic::async_trait]
impl Checks for Programs {
    async fn config(&self, service: Service, path: &Path) -> Result<(), CheckError> {
        let program = self.directory.join(service.program());
        let mut command = Command::new(&program);
        if self.as_service_user {
            command = Command::new("setpriv");
            command.args(["--reuid", systemd::USER, "--regid", systemd::USER, "--init-groups"]);
            command.arg(program);
        }
        let check = run(command.args(["--check-config", "--config"]).arg(path));
        let timed_out = |_| CheckError::TimedOut;
        tokio::time::timeout(CONFIG_TIMEOUT, check).await.map_err(timed_out)?
    }

    async fn backup(&self, path: &Path) -> Result<(), CheckError> {
        let program = self.directory.join(Service::Member.program());
        run(Command::new(program).arg("--check-backup").arg(path)).await
    }
}

async fn run(command: &mut Command) -> Result<(), CheckError> {
    let output = command.env("RUST_BACKTRACE", "0").kill_on_drop(true).output().await;
    let program = command.as_std().get_program().display();
    let output =
        output.map_err(|error| CheckError::Spawn { program: program.to_string(), error })?;
    match String::from_utf8_lossy(&output.stderr).trim() {
        _ if output.status.success() => Ok(()),
        "" => Err(CheckError::Ended { program: program.to_string(), status: output.status }),
        message => Err(CheckError::Refused(message.trim_start_matches("Error: ").into())),
    }
}
