//! Loads and reloads the key file.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use bessemer_wire::format_version::TextFormat;
use parking_lot::Mutex;
use ring::aead::{CHACHA20_POLY1305, LessSafeKey, UnboundKey};
use ring::hmac;

const FORMAT: TextFormat = TextFormat { name: "bessemer-keys", version: 1 };

/// Bytes of a key of ChaCha20-Poly1305 (RFC 8439).
const KEY_BYTES: usize = 32;

/// The minimum interval between reloads, which happen on use. A missing key forces a reload.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Permissions of users who are neither the file's owner nor in its group.
const OTHERS: u32 = 0o007;

/// A key, and the name by which sealed secrets refer to it.
pub(crate) struct Key {
    pub(crate) id: String,
    pub(crate) key: LessSafeKey,
    /// Derives the nonces of the values that must stay equal when they are sealed.
    pub(crate) nonces: hmac::Key,
    /// Derives the passwords of BMCs.
    pub(crate) passwords: hmac::Key,
    digest: String,
}

/// A file of keys that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("secret_keys_file {} {reason}", path.display())]
pub struct InvalidKeyRing {
    pub path: PathBuf,
    /// All problems, as the rest of the message after the path. Never quotes a key.
    pub reason: String,
}

/// A key file that is reloaded when it changes. The first key seals, and any key unseals. An
/// invalid update is logged and ignored.
#[derive(Clone)]
pub struct KeyRing(Arc<File>);

struct File {
    path: PathBuf,
    held: Mutex<Held>,
}

struct Held {
    text: String,
    checked_at: Instant,
    keys: Arc<[Key]>,
}

impl std::fmt::Debug for KeyRing {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("KeyRing").field("path", &self.0.path).finish_non_exhaustive()
    }
}

impl KeyRing {
    /// Reads the file: `NAME BASE64` in each line, as [`generate_key`] writes them, the newest first. Empty lines and those that
    /// begin with `#` do not count.
    ///
    /// # Errors
    /// [`InvalidKeyRing`] with every line that is wrong.
    pub fn open(path: &Path) -> Result<Self, InvalidKeyRing> {
        let invalid = |reason| InvalidKeyRing { path: path.to_owned(), reason };
        let text = bessemer_text::read(path)
            .map_err(|error| invalid(format!("cannot be read: {error}")))?;
        let keys = parse(&text).map_err(invalid)?.into();
        if std::fs::metadata(path).is_ok_and(|file| file.permissions().mode() & OTHERS != 0) {
            let file = path.display();
            tracing::warn!(%file, "every user of this host may use the keys; restrict the file with `chmod o= FILE`");
        }
        let held = Mutex::new(Held { text, checked_at: Instant::now(), keys });
        Ok(Self(Arc::new(File { path: path.to_owned(), held })))
    }

    /// The names of the keys, the one that seals first.
    #[must_use]
    pub fn names(&self) -> Vec<String> {
        self.keys().iter().map(|key| key.id.clone()).collect()
    }

    /// The name and SHA-256 of each key, by which two processes can compare their keys.
    #[must_use]
    pub fn digests(&self) -> Vec<(String, String)> {
        self.keys().iter().map(|key| (key.id.clone(), key.digest.clone())).collect()
    }

    pub(crate) fn keys(&self) -> Arc<[Key]> {
        let mut held = self.0.held.lock();
        if held.checked_at.elapsed() >= RELOAD_INTERVAL {
            held.reload(&self.0.path);
        }
        Arc::clone(&held.keys)
    }

    /// The keys, reloaded first if `name` is missing: another process may have just sealed a secret
    /// with a new key.
    pub(crate) fn keys_with(&self, name: &str) -> Arc<[Key]> {
        let keys = self.keys();
        if keys.iter().any(|key| key.id == name) {
            return keys;
        }
        let mut held = self.0.held.lock();
        held.reload(&self.0.path);
        Arc::clone(&held.keys)
    }
}

impl Held {
    fn reload(&mut self, path: &Path) {
        self.checked_at = Instant::now();
        let file = path.display();
        match bessemer_text::read(path) {
            Ok(text) if text == self.text => {}
            Ok(text) => {
                match parse(&text) {
                    Ok(keys) => self.keys = keys.into(),
                    Err(reason) => tracing::error!(
                        %file, reason, "the keys cannot be used; keeping the previous ones"
                    ),
                }
                self.text = text;
            }
            Err(error) => {
                tracing::error!(%file, %error, "the keys cannot be read; keeping the previous ones");
            }
        }
    }
}

fn parse(text: &str) -> Result<Vec<Key>, String> {
    FORMAT.check(text)?;
    let (mut keys, mut problems) = (Vec::<Key>::new(), Vec::new());
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        match key(line) {
            Some(new) if keys.iter().any(|key| key.id == new.id) => {
                problems.push(format!("has a duplicate key name in line {number}"));
            }
            Some(new) => keys.push(new),
            None => problems.push(format!(
                "is not of the form NAME BASE64 of {KEY_BYTES} bytes in line {number}; `bessemer secrets key` makes one"
            )),
        }
    }
    if keys.is_empty() && problems.is_empty() {
        problems.push("holds no key; `bessemer secrets key` makes one".to_owned());
    }
    if problems.is_empty() { Ok(keys) } else { Err(problems.join("; ")) }
}

fn key(line: &str) -> Option<Key> {
    let (id, encoded) = line.split_once(char::is_whitespace)?;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
    let bytes = BASE64.decode(encoded.trim().trim_end_matches('=')).ok()?;
    if bytes.len() != KEY_BYTES || !id.chars().all(is_plain) {
        return None;
    }
    let key = UnboundKey::new(&CHACHA20_POLY1305, &bytes).ok()?;
    let digest = BASE64.encode(ring::digest::digest(&ring::digest::SHA256, &bytes));
    let derived = |purpose| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &bytes), purpose);
    let nonces = hmac::Key::new(hmac::HMAC_SHA256, derived(&b"bessemer nonces"[..]).as_ref());
    let passwords = hmac::Key::new(hmac::HMAC_SHA256, derived(b"bessemer passwords").as_ref());
    Some(Key { id: id.to_owned(), key: LessSafeKey::new(key), nonces, passwords, digest })
}

/// A new key as a line of the file, with a name of its own.
#[must_use]
pub fn generate_key() -> String {
    let key = BASE64.encode(bessemer_random::bytes::<KEY_BYTES>());
    format!("k{} {key}", bessemer_random::hex::<4>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reloads_immediately_for_unknown_key() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (old, new) = (generate_key(), generate_key());
        let name = |line: &str| line.split_whitespace().next().unwrap().to_owned();
        std::fs::write(file.path(), &old).unwrap();
        let ring = KeyRing::open(file.path()).unwrap();
        std::fs::write(file.path(), format!("{new}\n{old}")).unwrap();
        assert_eq!(ring.keys_with(&name(&old)).len(), 1, "nothing is missing");
        assert_eq!(ring.keys_with(&name(&new))[0].id, name(&new));
        assert_eq!(ring.keys().len(), 2);
    }

    #[test]
    fn reports_errors_without_quoting_keys() {
        let good = generate_key();
        assert_eq!(parse(&format!("# newest first\n\n{good}\n")).unwrap().len(), 1);
        for wrong in ["", "k1", "k1 c2hvcnQ", &format!("{good}\n{good}"), "k_1 AAAA"] {
            let error = parse(wrong).err().unwrap();
            assert!(!error.contains("c2hvcnQ"), "{error}");
        }
    }
}
