//! `bessemer pki`: an authority and certificates for clusters whose owners have none.

mod authority;
mod certificate;

use std::io::{ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_access::{Identity, Role};
use clap::{Args, Subcommand};
use time::OffsetDateTime;

pub(crate) use authority::{Authority, Issued};
pub(crate) use certificate::Certificate;

use crate::arguments::duration;
use crate::failure::Failure;
use crate::output::print;

/// The files of the authority within its directory.
pub(crate) const CA_FILE: &str = "ca.pem";
pub(crate) const CA_KEY_FILE: &str = "ca-key.pem";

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
    /// Role: member, conductor, image-cache, agent, admin, operator or reader.
    role: String,
    /// The name: a conductor's id, a member's number, or a person's name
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

/// How long a certificate holds, whose dates have four digits for the year.
fn validity(text: &str) -> Result<Duration, String> {
    let valid_for = duration(text)?;
    let end = time::Duration::try_from(valid_for)
        .ok()
        .and_then(|valid_for| OffsetDateTime::now_utc().checked_add(valid_for));
    end.map(|_| valid_for).ok_or_else(|| "ends after the year 9999".to_owned())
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
            Failure::refused(format!("cannot make {}: {error}", self.dir.display()))
        })?;
        write(&self.dir.join(CA_KEY_FILE), &authority.key_pem(), Kind::Secret, false)?;
        write(&self.dir.join(CA_FILE), authority.certificate_pem(), Kind::Public, false)?;
        print(&format!(
            "{}\n{}\nSHA-256 {}\n",
            self.dir.join(CA_FILE).display(),
            self.dir.join(CA_KEY_FILE).display(),
            authority.fingerprint()?
        ))
    }
}

impl Issue {
    fn run(self) -> Result<(), Failure> {
        let refused = |error: &dyn std::fmt::Display| Failure::refused(error.to_string());
        let role: Role = self.role.parse().map_err(|error| refused(&error))?;
        let identity = Identity::try_new(role, &self.name, self.project.as_deref());
        let identity = identity.map_err(|error| refused(&error))?;
        let listens = matches!(role, Role::Member | Role::Conductor | Role::ImageCache);
        if listens && self.hosts.is_empty() {
            return Err(Failure::refused(format!(
                "a {role} listens, so others must know it by its host"
            ))
            .hint("--host NAME-OR-ADDRESS, once for each by which it is reached"));
        }
        if !listens && !self.hosts.is_empty() {
            return Err(Failure::refused(format!(
                "--host is for services that listen, which a {role} does not"
            )));
        }
        let authority = Authority::open(&self.dir)?.ok_or_else(|| {
            Failure::refused(format!("{} holds no authority", self.dir.display()))
                .hint("`bessemer pki init` makes one")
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
        let (certificate, key) = issued.write(&self.dir, &stem, self.force)?;
        print(&format!("{}\n{}\n", certificate.display(), key.display()))
    }
}

impl Authority {
    /// The one whose files a directory holds, if it holds any.
    pub(crate) fn open(dir: &Path) -> Result<Option<Self>, Failure> {
        let read = |name: &str| {
            let path = dir.join(name);
            crate::files::input::value(&path).map_err(|error| {
                Failure::refused(format!("cannot read {}: {error}", path.display()))
            })
        };
        if !dir.join(CA_FILE).exists() {
            return Ok(None);
        }
        Self::read(read(CA_FILE)?, &read(CA_KEY_FILE)?).map(Some)
    }
}

impl Issued {
    /// Writes `STEM.pem` and `STEM-key.pem`; each is whole or not there.
    pub(crate) fn write(
        &self,
        dir: &Path,
        stem: &str,
        replace: bool,
    ) -> Result<(PathBuf, PathBuf), Failure> {
        let certificate = dir.join(format!("{stem}.pem"));
        let key = dir.join(format!("{stem}-key.pem"));
        write(&key, &self.key_pem, Kind::Secret, replace)?;
        write(&certificate, &self.chain_pem, Kind::Public, replace)?;
        Ok((certificate, key))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Read by its owner alone.
    Secret,
    /// Read by everybody.
    Public,
}

/// Writes a file that is whole or not there. One that takes the place of another has its owner and permissions.
pub(crate) fn write(path: &Path, content: &str, kind: Kind, replace: bool) -> Result<(), Failure> {
    let failed = |error: std::io::Error| {
        Failure::refused(format!("cannot write {}: {error}", path.display()))
    };
    if !replace && path.exists() {
        return Err(Failure::refused(format!("{} is there already", path.display()))
            .hint("another --dir, or --force to replace a certificate"));
    }
    let mode = if kind == Kind::Secret { 0o600 } else { 0o644 };
    // `init` and the host manager may write at the same time.
    let new = path.with_extension(format!("new{}", std::process::id()));
    // One that was left behind may have another mode.
    std::fs::remove_file(&new).ok();
    let opened = std::fs::OpenOptions::new().write(true).create_new(true).mode(mode).open(&new);
    let mut file = opened.map_err(failed)?;
    if let Ok(old) = path.metadata() {
        // Root renews the keys of services that are not root. Who may give nothing away runs them himself.
        let given = fchown(&file, Some(old.uid()), Some(old.gid()))
            .and_then(|()| file.set_permissions(old.permissions()));
        match given {
            Err(error) if error.kind() != ErrorKind::PermissionDenied => return Err(failed(error)),
            Ok(()) | Err(_) => {}
        }
    }
    let written = file.write_all(content.as_bytes()).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(std::fs::remove_file(&new))).map_err(failed)?;
    std::fs::rename(&new, path).map_err(failed)?;
    // A key that seals secrets must survive a power failure.
    std::fs::File::open(path.with_file_name(".")).and_then(|it| it.sync_all()).map_err(failed)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, chown};

    use super::*;

    #[test]
    fn who_could_read_a_key_can_read_the_one_that_replaces_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("member-1-key.pem");
        let may_read = || {
            let file = path.metadata().unwrap();
            (file.uid(), file.gid(), file.mode() & 0o777)
        };
        write(&path, "old", Kind::Secret, false).unwrap();
        assert_eq!(may_read().2, 0o600);
        // Only root can.
        chown(&path, Some(1), Some(1)).ok();
        std::fs::set_permissions(&path, PermissionsExt::from_mode(0o640)).unwrap();
        let before = may_read();
        write(&path, "new", Kind::Secret, true).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "new");
        assert_eq!(may_read(), before);
    }
}
