//! The three services of a host, and the keys of their files that the manager reads.

use std::path::{Path, PathBuf};

use bessemer_access::Role;
use serde::Deserialize;
use serde::de::IgnoredAny;
use uuid::Uuid;

use crate::Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    ImageCache,
    Member,
    Conductor,
}

impl Service {
    /// In the order in which they start.
    pub const ALL: [Self; 3] = [Self::ImageCache, Self::Member, Self::Conductor];

    pub const fn file(self) -> &'static str {
        match self {
            Self::ImageCache => "image-cache.toml",
            Self::Member => "api.toml",
            Self::Conductor => "conductor.toml",
        }
    }

    /// Also the name of its systemd unit.
    pub const fn program(self) -> &'static str {
        match self {
            Self::ImageCache => "bessemer-image-cache",
            Self::Member => "bessemer-api",
            Self::Conductor => "bessemer-conductor",
        }
    }

    pub(crate) const fn role(self) -> Role {
        match self {
            Self::ImageCache => Role::ImageCache,
            Self::Member => Role::Member,
            Self::Conductor => Role::Conductor,
        }
    }
}

/// Other keys are ignored, so that the manager can start and report a wrong one.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct ServiceConfig {
    pub(crate) member_id: u64,
    pub(crate) members: Vec<Member>,
    pub(crate) members_moved: bool,
    pub(crate) data_dir: Option<PathBuf>,
    pub(crate) cluster_id: Option<Uuid>,
    pub(crate) secret_keys_file: Option<PathBuf>,
    pub(crate) nats: Option<IgnoredAny>,
    pub(crate) tls: Tls,
    pub(crate) telemetry: Telemetry,
}

#[derive(Deserialize)]
pub(crate) struct Member {
    pub(crate) id: u64,
    pub(crate) address: String,
}

#[derive(Default, Deserialize)]
pub(crate) struct Tls {
    pub(crate) certificate_file: Option<PathBuf>,
}

#[derive(Default, Deserialize)]
pub(crate) struct Telemetry {
    pub(crate) filter: Option<String>,
}

impl ServiceConfig {
    pub(crate) fn read(path: &Path) -> Result<Self, Error> {
        let missing = || Error::invalid(path.display(), "is missing; `bessemer init` writes it");
        let text = super::read(path)?.ok_or_else(missing)?;
        toml::from_str(&text)
            .map_err(|it| syntax_error(path.display(), &text, it.span(), it.message()))
    }
}

/// Names the line, and does not quote it: it may hold a password.
pub(crate) fn syntax_error(
    file: impl ToString,
    text: &str,
    span: Option<std::ops::Range<usize>>,
    message: &str,
) -> Error {
    let before = span.and_then(|span| text.get(..span.start)).unwrap_or_default();
    let line = before.matches('\n').count() + 1;
    let message = bessemer_runtime::without_value(&message);
    Error::invalid(file, format!("is invalid in line {line}: {message}"))
}
