//! A host's files at one moment, as the input of [`crate::plan`].

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use crate::Error;

const NAMES: [&str; 20] = [
    "api.toml",
    "conductor.toml",
    "image-cache.toml",
    "nats.conf",
    "dnsmasq.conf",
    "join.json",
    "ca.pem",
    "ca-key.pem",
    "secret-keys",
    "url-key",
    "tokens",
    "dashboard-token",
    "admin.pem",
    "admin-key.pem",
    "member.pem",
    "member-key.pem",
    "conductor.pem",
    "conductor-key.pem",
    "image-cache.pem",
    "image-cache-key.pem",
];

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Snapshot {
    directory: PathBuf,
    /// The text or the read error of each file that exists.
    texts: BTreeMap<String, Result<String, String>>,
}

impl Snapshot {
    pub(crate) fn read(directory: &Path) -> Self {
        let read = |name: &str| {
            let text = super::read_text(&directory.join(name)).transpose()?;
            Some((name.to_owned(), text.map_err(|error| error.to_string())))
        };
        Self {
            directory: directory.to_owned(),
            texts: NAMES.into_iter().filter_map(read).collect(),
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    /// `None` only if there is no such file. An unreadable file must never be overwritten.
    pub(crate) fn get(&self, name: &str) -> Result<Option<&str>, Error> {
        debug_assert!(NAMES.contains(&name), "{name}");
        let text = self.texts.get(name).map(Result::as_deref).transpose();
        text.map_err(|error| Error::file("read", &self.path(name))(io::Error::other(error.clone())))
    }

    /// Empty if there is no such file.
    pub(crate) fn text(&self, name: &str) -> Result<&str, Error> {
        self.get(name).map(Option::unwrap_or_default)
    }

    #[cfg(test)]
    pub(crate) fn set(&mut self, name: &str, text: &str) {
        self.texts.insert(name.to_owned(), Ok(text.to_owned()));
    }
}
