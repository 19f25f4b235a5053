//! The directories of a host, and access to the files in them.

pub(crate) mod config;
mod membership;
pub mod record;
pub mod secrets;
mod snapshot;
mod write;

use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_client::Client;
use bessemer_domain::site::ports;
use bessemer_runtime::tls;
use uuid::Uuid;

pub use self::config::Service;
use self::config::ServiceConfig;
pub use self::membership::{Membership, hosts_among, url};
pub(crate) use self::snapshot::Snapshot;
pub(crate) use self::write::Draft;
pub use self::write::{Access, write};
use crate::Error;

/// Long enough to get past a silent member and one that has no leader.
const DEADLINE: Duration = Duration::from_secs(10);

/// The directories of a host's configuration and data.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct HostDirs {
    /// Keep everything below this directory, in place of /etc/bessemer and /var/lib/bessemer
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
}

impl HostDirs {
    fn below(&self, name: &str, default: &str) -> PathBuf {
        let dir =
            self.dir.as_ref().map(|dir| std::path::absolute(dir).unwrap_or_else(|_| dir.clone()));
        dir.map_or_else(|| default.into(), |dir| dir.join(name))
    }

    pub fn etc(&self) -> PathBuf {
        self.below("etc", "/etc/bessemer")
    }

    pub fn var(&self) -> PathBuf {
        self.below("var", "/var/lib/bessemer")
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.etc().join(name)
    }

    pub fn read(&self, name: &str) -> Result<Option<String>, Error> {
        read(&self.file(name))
    }

    pub(crate) fn snapshot(&self) -> Snapshot {
        Snapshot::read(&self.etc())
    }

    /// Writes a file if its content differs, and returns whether it did.
    pub fn update(&self, name: &str, content: &str, access: Access) -> Result<bool, Error> {
        let path = self.file(name);
        let differs = read(&path)?.as_deref() != Some(content);
        if differs {
            write(&path, content, access)?;
        }
        if access == Access::Services {
            self.give_to_services(&path).map_err(Error::file("set the owner of", &path))?;
        }
        Ok(differs)
    }

    fn give_to_services(&self, path: &Path) -> io::Result<()> {
        let owner = self.file("member-key.pem").metadata()?.uid();
        if path.metadata()?.uid() == owner { Ok(()) } else { chown(path, Some(owner), None) }
    }

    pub fn remove(&self, name: &str) -> Result<(), Error> {
        let path = self.file(name);
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result.map_err(Error::file("remove", &path)),
        }
    }

    pub fn check_not_retired(&self) -> Result<(), Error> {
        let reason = self.read(record::RETIRED_FILE)?;
        reason.map_or(Ok(()), |it| Err(Error::Retired(it.trim().to_owned())))
    }

    pub fn membership(&self) -> Result<Membership, Error> {
        Membership::read(&self.file(Service::Member.file()))
    }

    pub(crate) fn config(&self, service: Service) -> Result<ServiceConfig, Error> {
        ServiceConfig::read(&self.file(service.file()))
    }

    /// The administrator's client of the members on these hosts.
    pub fn client(
        &self,
        hosts: impl IntoIterator<Item = IpAddr>,
        cluster_id: Option<Uuid>,
    ) -> Result<Client, Error> {
        let urls: Vec<_> = hosts.into_iter().map(|host| url(host, ports::MEMBER)).collect();
        let client = Client::over(&self.transport("admin")?, &urls)?.with_deadline(DEADLINE);
        Ok(cluster_id.into_iter().fold(client, Client::with_cluster_id))
    }

    /// TLS with the certificate `STEM.pem`.
    pub fn transport(&self, stem: &str) -> Result<tls::Transport, Error> {
        Ok(self.tls(stem).client(None)?)
    }

    pub fn tls(&self, stem: &str) -> tls::Config {
        tls::Config {
            certificate_file: Some(self.file(&format!("{stem}.pem"))),
            key_file: Some(self.file(&format!("{stem}-key.pem"))),
            ca_file: Some(self.file("ca.pem")),
            insecure: false,
        }
    }
}

/// A file's text; `None` only if there is no such file. A dangling link counts as a file.
pub fn read(path: &Path) -> Result<Option<String>, Error> {
    read_text(path).map_err(Error::file("read", path))
}

fn read_text(path: &Path) -> io::Result<Option<String>> {
    match bessemer_runtime::text::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => Ok(None),
        result => result.map(Some),
    }
}
