//! The keys that all hosts of a site share. `join.json` is a copy of them in one file.

use std::net::IpAddr;
use std::path::Path;

use bessemer_access::{NewToken, Role};
use serde::{Deserialize, Serialize};

use super::certificates::{AUTHORITY_VALIDITY, identity};
use super::place::{self, Place};
use super::record::{from_json, to_json};
use crate::failure::Failure;
use crate::host::pki::{Authority, Kind};

pub(super) const FILE: &str = "join.json";

const VERSION: u32 = 1;

/// The files that are never valid when they are empty.
const KEY_FILES: [&str; 4] = ["ca.pem", "ca-key.pem", "secret-keys", "url-key"];

#[derive(Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Secrets {
    version: u32,
    /// Members to ask for the others.
    pub(super) hosts: Vec<IpAddr>,
    pub(super) ca_certificate: String,
    pub(super) ca_key: String,
    pub(super) secret_keys: String,
    url_key: String,
    pub(super) tokens: String,
    dashboard_token: String,
}

pub(super) fn no_randomness() -> Failure {
    Failure::failed("the system's random number generator failed")
}

/// The keys in the text of a `secret-keys` file: each one's name and line.
pub(super) fn key_lines(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| Some((line.split_whitespace().next()?, line)))
}

fn is_empty_key(name: &str, text: &str) -> bool {
    KEY_FILES.contains(&name) && text.trim().is_empty()
}

/// Fails if a key file is empty, which stops the services at their next start.
pub(super) fn check_key_files(place: &Place) -> Result<(), Failure> {
    for name in KEY_FILES {
        if place.read(name)?.is_some_and(|text| is_empty_key(name, &text)) {
            return Err(Failure::failed(format!(
                "{} is empty; restore it from another host, or from its copy in {FILE}",
                place.file(name).display()
            )));
        }
    }
    Ok(())
}

impl Secrets {
    pub(super) fn generate(host: IpAddr) -> Result<Self, Failure> {
        let authority = Authority::make(AUTHORITY_VALIDITY)?;
        let token =
            NewToken::issue(&identity(Role::Admin, "admin"), None, bessemer_random::bytes());
        let (token, key) = token.zip(bessemer_secrets::draw_key()).ok_or_else(no_randomness)?;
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

    pub(super) fn parse(text: &str, origin: &Path) -> Result<Self, Failure> {
        let what = format!("the join file {}", origin.display());
        let secrets: Self = from_json(text, &what)?;
        if secrets.version != VERSION {
            return Err(Failure::refused(format!(
                "{what} has the unknown version {}",
                secrets.version
            )));
        }
        Ok(secrets)
    }

    /// Reads a join file, or a host's directory.
    pub(super) fn read(path: &Path) -> Result<Self, Failure> {
        if !path.is_dir() {
            let missing = || Failure::refused(format!("{} does not exist", path.display()));
            return Self::parse(&place::read(path)?.ok_or_else(missing)?, path);
        }
        let copy = path.join(FILE);
        let mut secrets = if copy.exists() {
            Self::read(&copy)?
        } else {
            Self { version: VERSION, ..Self::default() }
        };
        secrets.take_files(path)?;
        Ok(secrets)
    }

    fn files(&mut self) -> [(&'static str, &mut String, Kind); 6] {
        [
            ("ca.pem", &mut self.ca_certificate, Kind::Public),
            ("ca-key.pem", &mut self.ca_key, Kind::Secret),
            ("secret-keys", &mut self.secret_keys, Kind::Secret),
            ("url-key", &mut self.url_key, Kind::Secret),
            ("tokens", &mut self.tokens, Kind::Secret),
            ("dashboard-token", &mut self.dashboard_token, Kind::Secret),
        ]
    }

    /// Takes the content of the files that exist, because keys are rotated there. An emptied key
    /// file does not replace its copy.
    pub(super) fn take_files(&mut self, directory: &Path) -> Result<(), Failure> {
        for (name, content, _) in self.files() {
            if let Some(text) = place::read(&directory.join(name))?
                && !is_empty_key(name, &text)
            {
                *content = text;
            }
        }
        Ok(())
    }

    /// Refuses to replace another site's authority, or to drop a sealing key.
    pub(super) fn check_replaces(&self, place: &Place) -> Result<(), Failure> {
        let present = Self::read(&place.etc())?;
        let is_kept = |key| key_lines(&self.secret_keys).any(|other| other == key);
        if ["", self.ca_key.as_str()].contains(&present.ca_key.as_str())
            && key_lines(&present.secret_keys).all(is_kept)
        {
            return Ok(());
        }
        Err(Failure::refused(format!("{} holds other keys", place.etc().display()))
            .hint("move its files away, and repeat the command"))
    }

    pub(super) fn write(&mut self, place: &Place) -> Result<(), Failure> {
        for (name, content, kind) in self.files() {
            place.update(name, content, kind)?;
        }
        self.write_copy(place)
    }

    pub(super) fn write_copy(&self, place: &Place) -> Result<(), Failure> {
        place.update(FILE, &to_json(self), Kind::Secret).map(drop)
    }

    pub(super) fn authority(&self) -> Result<Authority, Failure> {
        Authority::read(self.ca_certificate.clone(), &self.ca_key)
    }
}
