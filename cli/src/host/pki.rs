//! `bessemer pki`: a certificate authority for sites that have none.

use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_access::{Identity, Role};
use bessemer_host::files::{Access, write};
use bessemer_host::pki::{Authority, CA_FILE, CA_KEY_FILE, Certificate};
use clap::{Args, Subcommand};
use time::OffsetDateTime;

use crate::arguments::{ArgumentError, duration};
use crate::failure::Failure;
use crate::output::print;

/// `bessemer pki`.
#[derive(Debug, Subcommand)]
pub(crate) enum PkiCommand {
    /// Create a certificate authority: ca.pem (public) and ca-key.pem (secret).
    Init(Init),
    /// Issue a certificate and key for a service, an agent or a user.
    Issue(Issue),
}

/// `bessemer pki init`.
#[derive(Debug, Args)]
pub(crate) struct Init {
    /// Directory of the certificate authority.
    #[arg(long, value_name = "DIR", default_value = "pki")]
    dir: PathBuf,
    /// Validity period.
    #[arg(long, value_name = "DURATION", value_parser = validity, default_value = "3650d")]
    valid_for: Duration,
}

/// `bessemer pki issue`.
#[derive(Debug, Args)]
pub(crate) struct Issue {
    /// Role: member, conductor, image-cache, agent, admin, operator, auditor or reader.
    role: String,
    /// The name: a conductor's id, a `member_id`, or a person's name
    name: String,
    /// Directory of the certificate authority.
    #[arg(long, value_name = "DIR", default_value = "pki")]
    dir: PathBuf,
    /// A host name or address by which others reach the service; repeatable
    #[arg(long = "host", value_name = "HOST")]
    hosts: Vec<String>,
    /// Limit a user to the nodes that this project owns or leases.
    #[arg(long, value_name = "NAME")]
    project: Option<String>,
    /// Validity period.
    #[arg(long, value_name = "DURATION", value_parser = validity, default_value = "365d")]
    valid_for: Duration,
    /// Overwrite existing files, to renew a certificate; services reload it within a second.
    #[arg(long)]
    force: bool,
}

/// Parses a validity period. It must end by the year 9999, the limit of X.509 dates.
fn validity(text: &str) -> Result<Duration, ArgumentError> {
    let valid_for = duration(text)?;
    let end = time::Duration::try_from(valid_for)
        .ok()
        .and_then(|valid_for| OffsetDateTime::now_utc().checked_add(valid_for));
    end.map(|_| valid_for).ok_or(ArgumentError::TooLate)
}

impl PkiCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self {
            Self::Init(init) => init.run(),
            Self::Issue(issue) => issue.run(),
        }
    }
}

impl Init {
    fn run(self) -> Result<(), Failure> {
        let authority = Authority::make(self.valid_for)?;
        std::fs::create_dir_all(&self.dir).map_err(|error| {
            Failure::refused(format!("cannot create {}: {error}", self.dir.display()))
        })?;
        check_absent(&self.dir, [CA_KEY_FILE, CA_FILE])?;
        write(&self.dir.join(CA_KEY_FILE), &authority.key_pem(), Access::Secret)?;
        write(&self.dir.join(CA_FILE), authority.certificate_pem(), Access::Public)?;
        print(&format!(
            "{}\n{}\nSHA-256 {}\n",
            self.dir.join(CA_FILE).display(),
            self.dir.join(CA_KEY_FILE).display(),
            authority.fingerprint()
        ))
    }
}

impl Issue {
    fn run(self) -> Result<(), Failure> {
        let refused = |error: &dyn std::fmt::Display| Failure::refused(error.to_string());
        let role = self.role.as_str();
        let identity = Identity::parse(role, &self.name, self.project.as_deref());
        let identity = identity.map_err(|error| refused(&error))?;
        let listens = matches!(identity.role, Role::Member | Role::Conductor | Role::ImageCache);
        if listens && self.hosts.is_empty() {
            return Err(Failure::refused(format!(
                "a certificate for role {role} needs the host's name or address"
            ))
            .hint("give --host NAME-OR-ADDRESS for each name or address that clients use"));
        }
        if !listens && !self.hosts.is_empty() {
            return Err(Failure::refused(format!(
                "--host applies only to services that listen, not to role {role}"
            )));
        }
        let authority = Authority::open(&self.dir)?.ok_or_else(|| {
            Failure::refused(format!("{} has no certificate authority", self.dir.display()))
                .hint("`bessemer pki init` creates one")
        })?;
        // The services of a host that `init` has set up read ROLE.pem.
        let current =
            crate::files::input::value(self.dir.join(format!("{role}.pem"))).unwrap_or_default();
        let current = Certificate::all(&current)
            .next()
            .filter(|it| listens && it.uris.contains(&identity.uri()));
        let stem =
            if current.is_some() { role.to_string() } else { format!("{role}-{}", self.name) };
        // Other hosts keep reaching it by its address.
        let mut hosts = self.hosts;
        for address in current.into_iter().flat_map(|it| it.hosts) {
            if address.parse::<std::net::IpAddr>().is_ok() && !hosts.contains(&address) {
                hosts.push(address);
            }
        }
        let issued = authority.issue(&identity, &hosts, self.valid_for)?;
        if !self.force {
            check_absent(&self.dir, [&format!("{stem}-key.pem"), &format!("{stem}.pem")])?;
        }
        let (certificate, key) = issued.write(&self.dir, &stem)?;
        print(&format!("{}\n{}\n", certificate.display(), key.display()))
    }
}

fn check_absent(dir: &Path, names: [&str; 2]) -> Result<(), Failure> {
    names.iter().map(|name| dir.join(name)).find(|it| it.exists()).map_or(Ok(()), |path| {
        Err(Failure::refused(format!("{} already exists", path.display()))
            .hint("use another --dir, or --force to replace a certificate"))
    })
}
