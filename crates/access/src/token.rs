//! Bearer tokens: their generation, and the file that lists their hashes.
//!
//! A token is 32 random bytes, so plain SHA-256 is enough, without salt or key stretching.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bessemer_wire::format_version::TextFormat;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use crate::identity::InvalidIdentity;
use crate::{Identity, Role};

const FORMAT: TextFormat = TextFormat { name: "bessemer-tokens", version: 1 };

/// Lets secret scanners recognize a leaked token.
const PREFIX: &str = "bsm_";

/// The minimum interval between reloads of the file, which happen when a token is presented.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// An invalid line of a token file.
#[derive(Debug, thiserror::Error)]
enum LineError {
    #[error("`{role}` is a service role, which requires a certificate")]
    ServiceRole { role: String },
    #[error("`{word}` is not in seconds since 1970")]
    Expiry { word: String },
    #[error("the value after `sha256:` is not 64 hexadecimal digits")]
    Digest,
    #[error("it holds a word that is not one of project=, expires= and sha256:")]
    UnknownWord,
    #[error("it has no `sha256:`; `bessemer token issue` makes such lines")]
    NoDigest,
    #[error(transparent)]
    Identity(#[from] InvalidIdentity),
}

/// The holder of a token, and its expiry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenEntry {
    /// The holder.
    pub identity: Identity,
    /// The expiry, in seconds since 1970.
    pub expires_unix_seconds: Option<u64>,
}

impl TokenEntry {
    /// An entry with these fields.
    #[must_use]
    pub const fn new(identity: Identity, expires_unix_seconds: Option<u64>) -> Self {
        Self { identity, expires_unix_seconds }
    }

    pub(crate) fn holder_now(&self) -> Option<Identity> {
        let now =
            bessemer_runtime::clock::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        self.expires_unix_seconds.is_none_or(|expires| now < expires).then(|| self.identity.clone())
    }
}

/// The SHA-256 of a token, in hexadecimal.
#[must_use]
pub fn token_hash(token: &str) -> String {
    hex::encode(digest(token))
}

type Entries = HashMap<[u8; 32], TokenEntry>;

/// A token file that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("token_file {} {reason}", path.display())]
pub struct InvalidTokenFile {
    pub path: PathBuf,
    /// All problems, as the rest of the message after the path.
    pub reason: String,
}

/// A token file that is reloaded when it changes. An invalid update is logged and ignored.
#[derive(Debug)]
pub struct Tokens {
    path: PathBuf,
    held: Mutex<Held>,
}

#[derive(Debug)]
struct Held {
    text: String,
    checked_at: Instant,
    entries: Arc<Entries>,
}

impl Tokens {
    /// Reads the file: `NAME ROLE [project=PROJECT] [expires=UNIX_SECONDS] sha256:HEX` in each line, as
    /// [`NewToken::line`] writes them. Empty lines and those that begin with `#` do not count.
    ///
    /// # Errors
    /// [`InvalidTokenFile`] with every line that is wrong.
    pub fn open(path: &Path) -> Result<Self, InvalidTokenFile> {
        let invalid = |reason| InvalidTokenFile { path: path.to_owned(), reason };
        let text = bessemer_runtime::text::read(path)
            .map_err(|error| invalid(format!("cannot be read: {error}")))?;
        let entries = Arc::new(parse(&text).map_err(invalid)?);
        let held = Held { text, checked_at: Instant::now(), entries };
        Ok(Self { path: path.to_owned(), held: Mutex::new(held) })
    }

    /// The identity of a known, unexpired token.
    pub(crate) fn identity(&self, token: &str) -> Option<Identity> {
        self.entries().get(&digest(token))?.holder_now()
    }

    pub(crate) fn list(&self) -> Vec<(String, TokenEntry)> {
        self.entries().iter().map(|(digest, entry)| (hex::encode(digest), entry.clone())).collect()
    }

    fn entries(&self) -> Arc<Entries> {
        let mut held = self.held.lock();
        if held.checked_at.elapsed() >= RELOAD_INTERVAL {
            held.checked_at = Instant::now();
            match bessemer_runtime::text::read(&self.path) {
                Ok(text) if text == held.text => {}
                Ok(text) => {
                    match parse(&text) {
                        Ok(entries) => held.entries = Arc::new(entries),
                        Err(reason) => tracing::error!(
                            file = %self.path.display(), reason,
                            "the token file cannot be used; keeping its previous contents"
                        ),
                    }
                    held.text = text;
                }
                Err(error) => tracing::error!(
                    file = %self.path.display(), %error,
                    "the token file cannot be read; keeping its previous contents"
                ),
            }
        }
        Arc::clone(&held.entries)
    }
}

fn digest(token: &str) -> [u8; 32] {
    Sha256::digest(token).into()
}

fn parse(text: &str) -> Result<Entries, String> {
    FORMAT.check(text)?;
    let mut entries = Entries::new();
    let mut problems = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        match entry(line) {
            Ok((digest, entry)) => {
                if entries.insert(digest, entry).is_some() {
                    problems.push(format!("has a duplicate token in line {number}"));
                }
            }
            Err(reason) => problems.push(format!("is invalid in line {number}: {reason}")),
        }
    }
    if problems.is_empty() { Ok(entries) } else { Err(problems.join("; ")) }
}

fn entry(line: &str) -> Result<([u8; 32], TokenEntry), LineError> {
    let mut words = line.split_whitespace();
    let (name, role) = (words.next().unwrap_or_default(), words.next().unwrap_or_default());
    if !role.parse::<Role>()?.is_of_a_person() {
        return Err(LineError::ServiceRole { role: role.to_string() });
    }
    let (mut project, mut expires_unix_seconds, mut hash) = (None, None, None);
    for word in words {
        if let Some(value) = word.strip_prefix("project=") {
            project = Some(value);
        } else if let Some(value) = word.strip_prefix("expires=") {
            let seconds =
                value.parse().map_err(|_| LineError::Expiry { word: word.to_string() })?;
            expires_unix_seconds = Some(seconds);
        } else if let Some(value) = word.strip_prefix("sha256:") {
            let mut digest = [0; 32];
            hex::decode_to_slice(value, &mut digest).map_err(|_| LineError::Digest)?;
            hash = Some(digest);
        } else {
            // Do not quote the word: it may be a token that was pasted by mistake.
            return Err(LineError::UnknownWord);
        }
    }
    let hash = hash.ok_or(LineError::NoDigest)?;
    let identity = Identity::parse(role, name, project)?;
    Ok((hash, TokenEntry { identity, expires_unix_seconds }))
}

/// A newly generated token.
#[derive(Clone)]
pub struct NewToken {
    /// The secret that the holder presents. It is never stored.
    pub token: String,
    /// The line for the token file.
    pub line: String,
}

impl std::fmt::Debug for NewToken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewToken").field("line", &self.line).finish_non_exhaustive()
    }
}

impl NewToken {
    /// Creates a token from 32 `random` bytes; `None` for a service role.
    #[must_use]
    pub fn issue(
        identity: &Identity,
        expires_unix_seconds: Option<u64>,
        random: [u8; 32],
    ) -> Option<Self> {
        if !identity.role.is_of_a_person() {
            return None;
        }
        let token = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(random));
        let Identity { role, name, .. } = identity;
        let mut line = format!("{name} {role}");
        if let Some(project) = &identity.project {
            line.push_str(&format!(" project={project}"));
        }
        if let Some(expires) = expires_unix_seconds {
            line.push_str(&format!(" expires={expires}"));
        }
        line.push_str(&format!(" sha256:{}", hex::encode(digest(&token))));
        Some(Self { token, line })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn issue(role: Role, expires: Option<u64>, random: u8) -> NewToken {
        let identity = Identity::try_new(role, "bob", Some("team-a")).unwrap();
        NewToken::issue(&identity, expires, [random; 32]).unwrap()
    }

    #[test]
    fn resolves_token_to_its_identity() {
        let (good, old) = (issue(Role::Operator, None, 1), issue(Role::Reader, Some(1), 2));
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), format!("# people\n\n{}\n{}\n", good.line, old.line)).unwrap();
        let tokens = Tokens::open(file.path()).unwrap();
        let bob = tokens.identity(&good.token).unwrap();
        assert_eq!(bob.to_string(), "operator bob of project team-a");
        assert_eq!(tokens.identity(&old.token), None, "expired");
        for wrong in ["", "bsm_", &good.token.to_uppercase(), &good.line] {
            assert_eq!(tokens.identity(wrong), None, "{wrong}");
        }
        assert!(!good.line.contains(&good.token));
    }

    #[test]
    fn reports_all_errors_without_quoting_secrets() {
        let text =
            "bob\nbob root sha256:00\nbob reader\nbob reader bsm_secret\nbob conductor sha256:00\n";
        let error = parse(text).unwrap_err();
        for number in 1..=5 {
            assert!(error.contains(&format!("line {number}")), "{error}");
        }
        assert!(!error.contains("bsm_secret"), "{error}");
    }

    #[test]
    fn services_have_no_tokens() {
        let conductor = Identity::try_new(Role::Conductor, "c1", None).unwrap();
        assert!(NewToken::issue(&conductor, None, [0; 32]).is_none());
    }
}
