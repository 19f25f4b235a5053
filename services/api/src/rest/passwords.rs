//! User names and passwords in an Apache htpasswd file, as Ironic's `http_basic` has them.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use bessemer_access::Refusal;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

/// bcrypt is slow by design, so concurrent checks must not take all cores.
const CHECKS_AT_ONCE: usize = 2;

/// The capacity of the cache of verified passwords. An entry is valid until the user's hash
/// changes.
const CACHED_MAX: usize = 1024;

/// A digest of a verified password and its htpasswd entry.
type Proof = [u8; 32];

/// An unusable password file. The text follows its path.
#[derive(Debug, thiserror::Error)]
pub(super) enum FileError {
    #[error("cannot be read: {error}")]
    Read { error: io::Error },
    #[error("has no user with a bcrypt hash in line {number}; `htpasswd -nB USER` makes one")]
    Line { number: usize },
    #[error("holds no user")]
    Empty,
}

/// An htpasswd file.
#[derive(Debug)]
pub(super) struct Passwords {
    file: PathBuf,
    checks: Arc<Semaphore>,
    /// Keyed by user. Salted against precomputed tables.
    proven: Mutex<HashMap<String, Proof>>,
    salt: [u8; 16],
}

impl Passwords {
    /// # Errors
    /// If the file is unreadable or invalid.
    pub(super) fn open(file: &Path) -> Result<Self, FileError> {
        let text = bessemer_runtime::text::read(file).map_err(|error| FileError::Read { error })?;
        check_file(&text)?;
        Ok(Self {
            file: file.to_owned(),
            checks: Arc::new(Semaphore::new(CHECKS_AT_ONCE)),
            proven: Mutex::default(),
            salt: bessemer_random::bytes(),
        })
    }

    /// Returns the user if the password is correct. An uncached password first calls `attempt`,
    /// which applies the rate limit.
    pub(super) async fn user(
        &self,
        authorization: Option<&str>,
        attempt: impl FnOnce() -> Result<(), Refusal>,
    ) -> Result<Option<String>, Refusal> {
        let Some((user, password)) = authorization.and_then(basic) else { return Ok(None) };
        let hash = self.hash(&user).await;
        let proof = hash.as_deref().map(|hash| self.proof(hash, &password));
        let known = self.proven.lock().get(&user).copied();
        if proof.is_some() && proof == known {
            return Ok(Some(user));
        }
        attempt()?;
        let Some((hash, proof)) = hash.zip(proof) else { return Ok(None) };
        if !self.is_right(password, hash).await {
            return Ok(None);
        }
        let mut proven = self.proven.lock();
        if proven.len() >= CACHED_MAX {
            proven.clear();
        }
        proven.insert(user.clone(), proof);
        Ok(Some(user))
    }

    /// A user's password hash. The file is read each time, so that a removal takes effect at once.
    async fn hash(&self, user: &str) -> Option<String> {
        let text = tokio::fs::read(&self.file)
            .await
            .and_then(|bytes| bessemer_runtime::text::decode(&bytes))
            .inspect_err(|error| {
                tracing::error!(file = %self.file.display(), %error, "htpasswd file cannot be read");
            })
            .ok()?;
        let mut entries =
            bessemer_runtime::text::entries(&text).filter_map(|(_, line)| line.split_once(':'));
        entries.find(|(name, _)| *name == user).map(|(_, hash)| hash.to_owned())
    }

    async fn is_right(&self, password: String, hash: String) -> bool {
        let Ok(permit) = Arc::clone(&self.checks).acquire_owned().await else { return false };
        let check = move || {
            let is_right = bcrypt::verify(password.as_bytes(), &hash).unwrap_or(false);
            drop(permit);
            is_right
        };
        tokio::task::spawn_blocking(check).await.unwrap_or(false)
    }

    fn proof(&self, hash: &str, password: &str) -> Proof {
        let mut digest = Sha256::new();
        digest.update(self.salt);
        digest.update(hash);
        digest.update([0]);
        digest.update(password);
        digest.finalize().into()
    }
}

/// Checks that every line has a user and a bcrypt hash, as Ironic requires.
fn check_file(text: &str) -> Result<(), FileError> {
    let lines = bessemer_runtime::text::entries(text);
    let mut users = 0;
    for (number, line) in lines {
        users += 1;
        let hash = line.split_once(':').map(|(_, hash)| hash.trim());
        if !hash.is_some_and(|it| it.len() == 60 && it.starts_with("$2")) {
            return Err(FileError::Line { number });
        }
    }
    if users == 0 { Err(FileError::Empty) } else { Ok(()) }
}

/// User and password of `Basic …`.
fn basic(authorization: &str) -> Option<(String, String)> {
    let (scheme, encoded) = authorization.split_once(' ')?;
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let decoded = String::from_utf8(BASE64.decode(encoded.trim()).ok()?).ok()?;
    let (user, password) = decoded.split_once(':')?;
    Some((user.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn accepts_only_correct_password() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let line = |password: &str| format!("admin:{}\n", bcrypt::hash(password, 4).unwrap());
        std::fs::write(file.path(), line("a:b")).unwrap();
        let passwords = Passwords::open(file.path()).unwrap();
        let user = async |text: &str| {
            let header = format!("Basic {}", BASE64.encode(text));
            passwords.user(Some(&header), || Ok(())).await.unwrap()
        };
        // The second check uses the cache.
        for _ in 0..2 {
            assert_eq!(user("admin:a:b").await.as_deref(), Some("admin"));
        }
        for wrong in ["admin:a", "root:a:b", "admin", "", "admin:"] {
            assert_eq!(user(wrong).await, None, "{wrong}");
        }
        for wrong in ["Bearer x", "Basic", "Basic !", ""] {
            assert_eq!(passwords.user(Some(wrong), || Ok(())).await, Ok(None), "{wrong}");
        }
        assert_eq!(passwords.user(None, || Ok(())).await, Ok(None));
        // A new password invalidates the old one at once.
        std::fs::write(file.path(), line("new")).unwrap();
        assert_eq!(user("admin:a:b").await, None);
        assert_eq!(user("admin:new").await.as_deref(), Some("admin"));
        // Over the rate limit, a guess is not checked, but a cached password is still accepted.
        let too_often = async |text: &str| {
            let (what, allowed) = ("x".to_owned(), "few".to_owned());
            let refusal = Refusal::TooMany {
                who: "x".to_owned(),
                what,
                allowed,
                retry_after: Duration::ZERO,
            };
            passwords.user(Some(&format!("Basic {}", BASE64.encode(text))), || Err(refusal)).await
        };
        assert_eq!(too_often("admin:new").await.unwrap().as_deref(), Some("admin"));
        too_often("admin:a:b").await.unwrap_err();
        too_often("root:new").await.unwrap_err();
    }
}
