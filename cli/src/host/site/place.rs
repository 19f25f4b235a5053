//! The directories of a host, and access to the files in them.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_domain::model::site::ports;
use bessemer_runtime::config::{Binding, ConfigError, Settings};
use bessemer_runtime::{chain, tls};
use uuid::Uuid;

use crate::failure::Failure;
use crate::files::context::Context;
use crate::files::input;
use crate::host::pki::{Kind, write};
use crate::output::Format;
use crate::session::{Credentials, Session};

/// Long enough to get past a silent member and one that has no leader.
const DEADLINE: Duration = Duration::from_secs(10);

/// Where a site's files are.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct Place {
    /// Keep everything below this directory, in place of /etc/bessemer and /var/lib/bessemer
    #[arg(long, value_name = "DIR")]
    pub(super) dir: Option<PathBuf>,
}

/// A host's identity, and how it finds its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Membership {
    pub(super) id: u64,
    pub(super) address: IpAddr,
    /// The other hosts, by member id.
    pub(super) others: BTreeMap<u64, IpAddr>,
    /// Known once the cluster has been founded.
    pub(super) cluster_id: Option<Uuid>,
}

impl Membership {
    pub(super) const fn alone(id: u64, address: IpAddr) -> Self {
        Self { id, address, others: BTreeMap::new(), cluster_id: None }
    }

    fn read(path: &Path) -> Result<Self, Failure> {
        let (config, options) = load(path, bessemer_api::Options::read)?;
        let mut others = hosts_among(config.members.iter().map(|it| (it.id, &it.address)));
        let address = others.remove(&config.member_id).ok_or_else(|| {
            Failure::refused(format!(
                "`members` in {} does not list this host as IP:6385",
                path.display()
            ))
        })?;
        Ok(Self { id: config.member_id, address, others, cluster_id: options.cluster_id })
    }

    /// The same host, with the members that the cluster lists.
    pub(super) fn among(&self, members: &[bessemer_proto::v1::Member]) -> Self {
        let mut others = hosts_among(members.iter().map(|it| (it.id, &it.address)));
        others.remove(&self.id);
        Self { others, ..*self }
    }

    pub(super) fn all(&self) -> BTreeMap<u64, IpAddr> {
        self.others.clone().into_iter().chain([(self.id, self.address)]).collect()
    }

    /// Its own first, which is up whenever a command can be typed here.
    pub(super) fn addresses(&self) -> impl DoubleEndedIterator<Item = IpAddr> {
        std::iter::once(self.address).chain(self.others.values().copied())
    }
}

/// The members that have the address of a host.
pub(super) fn hosts_among<'a>(
    members: impl Iterator<Item = (u64, &'a String)>,
) -> BTreeMap<u64, IpAddr> {
    let members =
        members.filter_map(|(id, address)| Some((id, address.parse::<SocketAddr>().ok()?)));
    members.filter(|(_, it)| it.port() == ports::MEMBER).map(|(id, it)| (id, it.ip())).collect()
}

pub(super) fn url(address: IpAddr, port: u16) -> String {
    format!("https://{}", SocketAddr::new(address, port))
}

/// Gives a context that `init` saved the members and cluster id that its host knows now.
pub(crate) fn refresh_context(mut context: Context) -> Context {
    let admin = context.certificate_file.as_ref().filter(|path| path.ends_with("admin.pem"));
    if let Some(Ok(own)) = admin.map(|path| Membership::read(&path.with_file_name("api.toml")))
        && context.api.contains(&url(own.address, ports::MEMBER))
    {
        context.api = own.addresses().map(|it| url(it, ports::MEMBER)).collect();
        context.cluster_id = context.cluster_id.or(own.cluster_id);
    }
    context
}

impl Place {
    fn below(&self, name: &str, default: &str) -> PathBuf {
        let dir =
            self.dir.as_ref().map(|dir| std::path::absolute(dir).unwrap_or_else(|_| dir.clone()));
        dir.map_or_else(|| default.into(), |dir| dir.join(name))
    }

    pub(super) fn etc(&self) -> PathBuf {
        self.below("etc", "/etc/bessemer")
    }

    pub(super) fn var(&self) -> PathBuf {
        self.below("var", "/var/lib/bessemer")
    }

    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.etc().join(name)
    }

    pub(super) fn read(&self, name: &str) -> Result<Option<String>, Failure> {
        read(&self.file(name))
    }

    /// Writes a file if its content differs, and returns whether it did.
    pub(super) fn update(&self, name: &str, content: &str, kind: Kind) -> Result<bool, Failure> {
        let differs = self.read(name)?.as_deref() != Some(content);
        if differs {
            write(&self.file(name), content, kind, true)?;
        }
        Ok(differs)
    }

    /// Writes a secret that the services read.
    pub(super) fn update_for_services(&self, name: &str, content: &str) -> Result<(), Failure> {
        self.update(name, content, Kind::Secret)?;
        let path = self.file(name);
        let owner = self.file("member-key.pem").metadata().map(|it| it.uid());
        owner
            .and_then(|owner| {
                if path.metadata()?.uid() == owner {
                    Ok(())
                } else {
                    chown(&path, Some(owner), None)
                }
            })
            .map_err(cannot("set the owner of", &path))
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), Failure> {
        let path = self.file(name);
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            result => result.map_err(cannot("remove", &path)),
        }
    }

    pub(super) fn membership(&self) -> Result<Membership, Failure> {
        Membership::read(&self.file("api.toml"))
    }

    pub(super) fn member_config(
        &self,
    ) -> Result<(bessemer_api::Config, bessemer_api::Options), Failure> {
        load(&self.file("api.toml"), bessemer_api::Options::read)
    }

    pub(super) fn conductor_config(
        &self,
    ) -> Result<(bessemer_conductor::Config, bessemer_conductor::Options), Failure> {
        let (config, mut options) =
            load(&self.file("conductor.toml"), bessemer_conductor::Options::read)?;
        options.logs.dir.get_or_insert_with(|| self.var().join("operation-logs"));
        Ok((config, options))
    }

    pub(super) fn cache_config(&self) -> Result<(bessemer_image_cache::Config, Binding), Failure> {
        load(&self.file("image-cache.toml"), |settings| settings.split(Binding::KEYS))
    }

    /// The administrator's context for the members on these hosts.
    pub(super) fn context(&self, hosts: impl IntoIterator<Item = IpAddr>) -> Context {
        let tls::Config { ca_file, certificate_file, key_file, .. } = self.tls("admin");
        let api = hosts.into_iter().map(|host| url(host, ports::MEMBER)).collect();
        Context { api, ca_file, certificate_file, key_file, ..Context::default() }
    }

    pub(super) fn session(
        &self,
        hosts: impl IntoIterator<Item = IpAddr>,
        cluster_id: Option<Uuid>,
    ) -> Result<Session, Failure> {
        let context = Context { cluster_id, ..self.context(hosts) };
        let session = Session::new(
            &context.api.clone(),
            "init",
            Format::Table,
            &Credentials::certificate_of(context),
        )?;
        Ok(Session { client: session.client.with_deadline(DEADLINE), ..session })
    }

    /// TLS with the certificate `STEM.pem`.
    pub(super) fn transport(&self, stem: &str) -> Result<tls::Transport, Failure> {
        self.tls(stem).client(None).map_err(|error| Failure::refused(error.to_string()))
    }

    fn tls(&self, stem: &str) -> tls::Config {
        tls::Config {
            certificate_file: Some(self.file(&format!("{stem}.pem"))),
            key_file: Some(self.file(&format!("{stem}-key.pem"))),
            ca_file: Some(self.file("ca.pem")),
            insecure: false,
        }
    }
}

/// A file's text; `None` only if there is no such file. A dangling link counts as a file.
pub(super) fn read(path: &Path) -> Result<Option<String>, Failure> {
    match input::value(path) {
        Err(error) if error.kind() == ErrorKind::NotFound && !path.is_symlink() => Ok(None),
        result => result.map(Some).map_err(cannot("read", path)),
    }
}

pub(super) fn cannot(action: &str, path: &Path) -> impl Fn(std::io::Error) -> Failure {
    move |error| Failure::refused(format!("cannot {action} {}: {error}", path.display()))
}

fn load<T>(
    path: &Path,
    parse: impl FnOnce(&Settings) -> Result<T, ConfigError>,
) -> Result<T, Failure> {
    Settings::read(Some(path)).and_then(|settings| parse(&settings)).map_err(|error| {
        let failure = Failure::refused(chain(&error));
        if path.exists() { failure } else { failure.hint("`bessemer init` writes it") }
    })
}
