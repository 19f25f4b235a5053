//! The certificate authority of a development cluster. It is created at the first start;
//! certificates are reissued at every start.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bessemer_access::{Identity, NewToken, Role};
use bessemer_host::files::{Access, write};
use bessemer_host::pki::{Authority, CA_FILE, CA_KEY_FILE};
use bessemer_runtime::tls::{self, Transport};

use crate::failure::Failure;

/// Longer than a development cluster runs without a restart.
const VALID_FOR: Duration = Duration::from_secs(3650 * 24 * 3600);

/// The administrator's name.
const NAME: &str = "dev";

#[derive(Debug)]
pub(crate) struct Pki {
    directory: PathBuf,
    authority: Authority,
    hosts: Vec<String>,
    admin: tls::Config,
    /// The administrator's token, for the dashboard.
    secret_file: PathBuf,
    /// The keys that seal node secrets.
    pub(crate) secret_keys_file: PathBuf,
    /// The key that signs the URLs of images.
    pub(crate) url_key_file: PathBuf,
    /// The members' token file, with the hash of the administrator's token.
    pub(super) token_file: PathBuf,
}

impl Pki {
    /// Loads or creates the authority, and issues the administrator's credentials. Service
    /// certificates cover loopback and `addresses`.
    pub(crate) fn make(data_dir: &Path, addresses: &[SocketAddr]) -> Result<Self, Failure> {
        let directory = data_dir.join("pki");
        std::fs::create_dir_all(&directory).map_err(|error| {
            Failure::refused(format!("cannot create {}: {error}", directory.display()))
        })?;
        let authority = match Authority::open(&directory)? {
            Some(authority) => authority,
            None => {
                let authority = Authority::make(VALID_FOR)?;
                write(&directory.join(CA_KEY_FILE), &authority.key_pem(), Access::Secret)?;
                write(&directory.join(CA_FILE), authority.certificate_pem(), Access::Public)?;
                authority
            }
        };
        let mut hosts = ["127.0.0.1", "::1", "localhost"].map(str::to_owned).to_vec();
        hosts.extend(addresses.iter().map(|address| address.ip().to_string()));
        let (secret_file, token_file) = (directory.join("token"), directory.join("tokens"));
        let secret_keys_file = directory.join("secret-keys");
        if !secret_keys_file.exists() {
            let key = bessemer_secrets::generate_key();
            write(&secret_keys_file, &(key + "\n"), Access::Secret)?;
        }
        let url_key_file = directory.join("url-key");
        if !url_key_file.exists() {
            write(&url_key_file, &bessemer_random::hex::<32>(), Access::Secret)?;
        }
        let mut pki = Self {
            url_key_file,
            directory,
            authority,
            hosts,
            admin: tls::Config::default(),
            secret_file,
            secret_keys_file,
            token_file,
        };
        pki.admin = pki.issue(Role::Admin, NAME, &[])?;
        let admin = identity(Role::Admin, NAME)?;
        let token = NewToken::issue(&admin, None, bessemer_random::bytes())
            .ok_or_else(|| Failure::failed("an admin has no token"))?;
        write(&pki.secret_file, &token.token, Access::Secret)?;
        write(&pki.token_file, &(token.line + "\n"), Access::Public)?;
        Ok(pki)
    }

    /// Issues a service's certificate, and returns its TLS configuration.
    pub(crate) fn service(&self, role: Role, name: &str) -> Result<tls::Config, Failure> {
        self.issue(role, name, &self.hosts)
    }

    /// The administrator's client transport.
    pub(crate) fn transport(&self) -> Result<Transport, Failure> {
        self.admin.client(None).map_err(|error| Failure::failed(error.to_string()))
    }

    /// The shell exports of the administrator's credentials.
    pub(super) fn exports(&self) -> String {
        let paths = [&self.admin.ca_file, &self.admin.certificate_file, &self.admin.key_file];
        let names = ["BESSEMER_CA_FILE", "BESSEMER_CERTIFICATE_FILE", "BESSEMER_KEY_FILE"];
        let exports = names.iter().zip(paths).filter_map(|(name, path)| {
            Some(format!("  export {name}={}\n", path.as_ref()?.display()))
        });
        let secret = self.secret_file.display();
        exports.chain([format!("  # The dashboard asks for the token in {secret}\n")]).collect()
    }

    fn issue(&self, role: Role, name: &str, hosts: &[String]) -> Result<tls::Config, Failure> {
        let issued = self.authority.issue(&identity(role, name)?, hosts, VALID_FOR)?;
        let (certificate, key) = issued.write(&self.directory, &format!("{role}-{name}"))?;
        Ok(tls::Config {
            certificate_file: Some(certificate),
            key_file: Some(key),
            ca_file: Some(self.directory.join(CA_FILE)),
            insecure: false,
        })
    }
}

fn identity(role: Role, name: &str) -> Result<Identity, Failure> {
    Identity::try_new(role, name, None).map_err(|error| Failure::failed(error.to_string()))
}
