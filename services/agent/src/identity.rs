//! State that survives an agent restart: its authentication token and the highest accepted epoch.

use std::io;
use std::path::{Path, PathBuf};

use bessemer_runtime::private_file;
use bessemer_wire::format_version::FormatVersion;
use serde::{Deserialize, Serialize};

const FILE_NAME: &str = "agent.json";

/// The state file cannot be read or written.
#[derive(Debug, thiserror::Error)]
#[error("cannot {action} agent state {path}")]
pub struct StateError {
    action: &'static str,
    path: PathBuf,
    #[source]
    source: io::Error,
}

/// The agent's identity since the machine's boot.
#[derive(Debug)]
pub(crate) struct Identity {
    path: PathBuf,
    kept: Kept,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Kept {
    /// Files without it are of version 1.
    #[serde(default)]
    version: FormatVersion<1>,
    token: String,
    epoch: u64,
}

impl Identity {
    /// Loads the identity from `state_dir`, or generates one. It is stored before first use, so
    /// that a lookup whose response was lost can be retried with the same token.
    pub(crate) fn load_or_generate(state_dir: &Path) -> Result<Self, StateError> {
        let path = state_dir.join(FILE_NAME);
        let fault = |action, source| StateError { action, path: path.clone(), source };
        match std::fs::read(&path) {
            Ok(bytes) => {
                let kept = serde_json::from_slice(&bytes)
                    .map_err(|error| fault("parse", io::Error::other(error)))?;
                Ok(Self { path, kept })
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                std::fs::create_dir_all(state_dir).map_err(|source| fault("create", source))?;
                let identity = Self {
                    path,
                    kept: Kept { version: FormatVersion, token: draw_token(), epoch: 0 },
                };
                identity.keep()?;
                Ok(identity)
            }
            Err(error) => Err(fault("read", error)),
        }
    }

    pub(crate) fn token(&self) -> &str {
        &self.kept.token
    }

    /// Highest epoch seen; 0 before the first.
    pub(crate) fn epoch(&self) -> u64 {
        self.kept.epoch
    }

    /// Stores `epoch` if it is higher than the current one.
    pub(crate) fn raise_epoch(&mut self, epoch: u64) -> Result<(), StateError> {
        if epoch <= self.kept.epoch {
            return Ok(());
        }
        self.kept.epoch = epoch;
        self.keep()
    }

    /// Replaces the file atomically.
    fn keep(&self) -> Result<(), StateError> {
        let replace = || private_file::replace(&self.path, &serde_json::to_vec(&self.kept)?);
        replace().map_err(|source| StateError { action: "write", path: self.path.clone(), source })
    }
}

fn draw_token() -> String {
    bessemer_random::hex::<32>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_survives_restart() {
        let directory = tempfile::tempdir().unwrap();
        let state_dir = directory.path().join("state");
        let mut first = Identity::load_or_generate(&state_dir).unwrap();
        assert_eq!((first.token().len(), first.epoch()), (64, 0));
        first.raise_epoch(7).unwrap();
        first.raise_epoch(5).unwrap();

        let second = Identity::load_or_generate(&state_dir).unwrap();
        assert_eq!((second.token(), second.epoch()), (first.token(), 7));
    }

    #[test]
    fn load_error_names_corrupt_file() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join(FILE_NAME), "{").unwrap();
        let error = Identity::load_or_generate(directory.path()).unwrap_err();
        assert!(error.to_string().starts_with("cannot parse agent state /"), "{error}");
    }
}
