//! The keys that all hosts of a site share. `join.json` is a copy of them in one file.

use std::net::IpAddr;
use std::path::Path;

use bessemer_access::{Identity, NewToken, Role};
use serde::{Deserialize, Serialize};

use super::record::{from_json, to_json};
use super::{Access, HostDirs, Snapshot};
use crate::Error;
use crate::pki::Authority;

pub const FILE: &str = "join.json";

const VERSION: u32 = 1;

/// The files that are never valid when they are empty.
const KEY_FILES: [&str; 4] = ["ca.pem", "ca-key.pem", "secret-keys", "url-key"];

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_debug_implementations, reason = "it holds keys")]
pub struct Secrets {
    version: u32,
    /// Members to ask for the others.
    pub hosts: Vec<IpAddr>,
    pub ca_certificate: String,
    pub ca_key: String,
    pub secret_keys: String,
    url_key: String,
    pub tokens: String,
    dashboard_token: String,
}

/// The keys in the text of a `secret-keys` file: each one's name and line.
pub fn key_lines(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| Some((line.split_whitespace().next()?, line)))
}

/// The token with which the first admin signs in.
pub(crate) fn first_token(random: [u8; 32]) -> NewToken {
    let admin = Identity { role: Role::Admin, name: "admin".to_owned(), project: None };
    NewToken::issue(&admin, None, random).expect("an admin can have a token")
}

fn is_empty_key(name: &str, text: &str) -> bool {
    KEY_FILES.contains(&name) && text.trim().is_empty()
}

/// Fails if a key file is empty, which stops the services at their next start.
pub(crate) fn check_key_files(files: &Snapshot) -> Result<(), Error> {
    for name in KEY_FILES {
        if files.get(name)?.is_some_and(|text| is_empty_key(name, text)) {
            let reason =
                format!("is empty; restore it from another host, or from its copy in {FILE}");
            return Err(Error::invalid(files.path(name).display(), reason));
        }
    }
    Ok(())
}

impl Secrets {
    pub fn generate(host: IpAddr) -> Result<Self, Error> {
        let authority = Authority::for_site()?;
        let token = first_token(bessemer_random::bytes());
        let key = bessemer_secrets::generate_key();
        Ok(Self {
            version: VERSION,
            hosts: vec![host],
            ca_certificate: authority.certificate_pem().to_owned(),
            ca_key: authority.key_pem(),
            secret_keys: format!("{key}\n"),
            url_key: format!("{}\n", bessemer_random::hex::<32>()),
            tokens: format!("{}\n", token.line),
            dashboard_token: format!("{}\n", token.token),
        })
    }

    pub fn parse(text: &str, origin: &Path) -> Result<Self, Error> {
        let what = format!("the join file {}", origin.display());
        let secrets: Self = from_json(text, &what)?;
        if secrets.version != VERSION {
            return Err(Error::invalid(
                what,
                format!("has the unknown version {}", secrets.version),
            ));
        }
        Ok(secrets)
    }

    /// Reads a join file, or a host's directory.
    pub fn read(path: &Path) -> Result<Self, Error> {
        if path.is_dir() {
            return Self::of(&Snapshot::read(path));
        }
        Self::parse(&super::read(path)?.ok_or_else(|| Error::Missing(path.to_owned()))?, path)
    }

    pub(crate) fn of(files: &Snapshot) -> Result<Self, Error> {
        let mut secrets = match files.get(FILE)?.filter(|it| !it.trim().is_empty()) {
            Some(copy) => Self::parse(copy, &files.path(FILE))?,
            None => Self { version: VERSION, ..Self::default() },
        };
        secrets.take(files)?;
        Ok(secrets)
    }

    fn files(&mut self) -> [(&'static str, &mut String, Access); 6] {
        [
            ("ca.pem", &mut self.ca_certificate, Access::Public),
            ("ca-key.pem", &mut self.ca_key, Access::Secret),
            ("secret-keys", &mut self.secret_keys, Access::Secret),
            ("url-key", &mut self.url_key, Access::Secret),
            ("tokens", &mut self.tokens, Access::Secret),
            ("dashboard-token", &mut self.dashboard_token, Access::Secret),
        ]
    }

    /// Takes the content of the files that exist, because keys are rotated there. An emptied key
    /// file does not replace its copy.
    pub fn take_files(&mut self, directory: &Path) -> Result<(), Error> {
        self.take(&Snapshot::read(directory))
    }

    fn take(&mut self, files: &Snapshot) -> Result<(), Error> {
        for (name, content, _) in self.files() {
            if let Some(text) = files.get(name)?
                && !is_empty_key(name, text)
            {
                text.clone_into(content);
            }
        }
        Ok(())
    }

    /// Refuses to replace another site's authority, or to drop a sealing key.
    pub fn check_replaces(&self, dirs: &HostDirs) -> Result<(), Error> {
        let present = Self::read(&dirs.etc())?;
        let is_kept = |key| key_lines(&self.secret_keys).any(|other| other == key);
        if ["", self.ca_key.as_str()].contains(&present.ca_key.as_str())
            && key_lines(&present.secret_keys).all(is_kept)
        {
            return Ok(());
        }
        Err(Error::OtherKeys(dirs.etc()))
    }

    pub fn write(&mut self, dirs: &HostDirs) -> Result<(), Error> {
        for (name, content, kind) in self.files() {
            dirs.update(name, content, kind)?;
        }
        let copy = self.to_copy(&dirs.read(FILE)?.unwrap_or_default());
        dirs.update(FILE, &copy, Access::Secret).map(drop)
    }

    /// The text that replaces `old` as the join file. It keeps the sealing keys that only `old`
    /// has: backups need them, and this may be their last copy.
    pub(crate) fn to_copy(&self, old: &str) -> String {
        let old = Self::parse(old, Path::new(FILE)).unwrap_or_default();
        let mut copy = self.clone();
        for (name, line) in key_lines(&old.secret_keys) {
            if key_lines(&self.secret_keys).all(|(other, _)| other != name) {
                copy.secret_keys = format!("{}\n{line}\n", copy.secret_keys.trim_end());
            }
        }
        to_json(&copy)
    }

    pub fn authority(&self) -> Result<Authority, Error> {
        Authority::read(&self.ca_certificate, &self.ca_key)
    }
}
