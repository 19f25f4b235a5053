//! Loads and reloads certificates, keys and CAs.

use std::fmt;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, Error, RootCertStore};
use sha2::{Digest, Sha256};

use super::config::InvalidTls;
use super::provider;

/// The minimum interval between reloads, which happen when a connection is made.
const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// A certificate, key or authority that cannot be used.
#[derive(Debug, thiserror::Error)]
enum PemError {
    #[error("{path} holds no private key: {error}")]
    NoKey { path: PathBuf, error: rustls::pki_types::pem::Error },
    #[error("{certificate} and {key} cannot be used together: {error}")]
    Mismatch { certificate: PathBuf, key: PathBuf, error: rustls::Error },
    #[error("{path} holds no certificate")]
    NoCertificate { path: PathBuf },
    #[error("{path} is not PEM: {error}")]
    NotPem { path: PathBuf, error: rustls::pki_types::pem::Error },
    #[error("{path} holds no authority that can be used: {error}")]
    NoAuthority { path: PathBuf, error: String },
}

/// The SHA-256 of a certificate in DER. Identifies the CA to a machine that has no room for the
/// certificate itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Fingerprint([u8; 32]);

impl Fingerprint {
    #[must_use]
    pub fn of(certificate: &[u8]) -> Self {
        Self(Sha256::digest(certificate).into())
    }
}

impl fmt::Display for Fingerprint {
    /// 64 hexadecimal digits.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for Fingerprint {
    type Err = String;

    /// Parses 64 hexadecimal digits. Colons, as OpenSSL prints them, are ignored.
    fn from_str(text: &str) -> Result<Self, String> {
        let wrong =
            || format!("`{text}` is not the SHA-256 of a certificate: 64 hexadecimal digits");
        let digits: Vec<u8> = text.bytes().filter(|byte| *byte != b':').collect();
        let mut fingerprint = [0; 32];
        if digits.len() != 64 || !digits.iter().all(u8::is_ascii_hexdigit) {
            return Err(wrong());
        }
        for (byte, pair) in fingerprint.iter_mut().zip(digits.chunks(2)) {
            let pair = std::str::from_utf8(pair).map_err(|_| wrong())?;
            *byte = u8::from_str_radix(pair, 16).map_err(|_| wrong())?;
        }
        Ok(Self(fingerprint))
    }
}

#[derive(Debug)]
pub(super) struct Paths {
    /// Certificate and key.
    pub(super) own: Option<(PathBuf, PathBuf)>,
    pub(super) ca: Option<PathBuf>,
    pub(super) pinned: Option<Fingerprint>,
}

/// The parsed contents of the files.
#[derive(Debug)]
pub(super) struct Credentials {
    pub(super) own: Option<Arc<CertifiedKey>>,
    /// `None` if servers are verified by a pinned CA fingerprint.
    pub(super) servers: Option<Arc<dyn ServerCertVerifier>>,
    pub(super) callers: Option<Arc<dyn ClientCertVerifier>>,
    pub(super) pinned: Option<Fingerprint>,
}

impl Credentials {
    /// The expiry of this process's certificate, if it has one.
    pub(super) fn expires_at(&self) -> Option<SystemTime> {
        let (certificate, others) = self.own.as_ref()?.cert.split_first()?;
        // rustls exposes `not_after` only in its expiry error, so verify at a time in the far
        // future.
        let checked = self.callers.as_ref()?.verify_client_cert(
            certificate,
            others,
            UnixTime::since_unix_epoch(Duration::from_secs(u64::MAX)),
        );
        match checked {
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext {
                not_after, ..
            })) => SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(not_after.as_secs())),
            _ => None,
        }
    }
}

/// The files, read again when they change.
#[derive(Debug)]
pub(super) struct Files {
    paths: Paths,
    held: Mutex<Held>,
}

struct Held {
    /// The last contents read, even if invalid.
    read: Vec<Vec<u8>>,
    checked_at: Instant,
    credentials: Arc<Credentials>,
}

impl fmt::Debug for Held {
    /// Omits the raw contents, which include the private key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Held").field("credentials", &self.credentials).finish_non_exhaustive()
    }
}

impl Files {
    pub(super) fn open(paths: Paths) -> Result<Self, InvalidTls> {
        let read = paths.read().map_err(|problems| InvalidTls { problems })?;
        let credentials = paths.parse(&read).map_err(|problems| InvalidTls { problems })?;
        let held = Held { read, checked_at: Instant::now(), credentials: Arc::new(credentials) };
        Ok(Self { paths, held: Mutex::new(held) })
    }

    /// The current credentials, reloaded if due.
    pub(super) fn now(&self) -> Arc<Credentials> {
        let mut held = self.held.lock();
        if held.checked_at.elapsed() >= RELOAD_INTERVAL {
            held.checked_at = Instant::now();
            self.reload(&mut held);
        }
        Arc::clone(&held.credentials)
    }

    fn reload(&self, held: &mut Held) {
        let refused = |problems: Vec<String>| {
            let problems = problems.join("; ");
            tracing::error!(problems, "new certificates cannot be used; keeping the previous ones");
        };
        let read = match self.paths.read() {
            Ok(read) if read == held.read => return,
            Ok(read) => read,
            // The file may be in the middle of a replacement. The next reload retries.
            Err(problems) => return refused(problems),
        };
        match self.paths.parse(&read) {
            Ok(credentials) => {
                held.credentials = Arc::new(credentials);
                tracing::info!("reloaded the certificates");
            }
            Err(problems) => refused(problems),
        }
        held.read = read;
    }
}

impl Paths {
    fn all(&self) -> impl Iterator<Item = &Path> {
        let own = self.own.iter().flat_map(|(certificate, key)| [certificate, key]);
        own.chain(&self.ca).map(PathBuf::as_path)
    }

    fn read(&self) -> Result<Vec<Vec<u8>>, Vec<String>> {
        let mut problems = Vec::new();
        let mut contents = Vec::new();
        for path in self.all() {
            match read_limited(path) {
                Ok(content) => contents.push(content),
                Err(error) => problems.push(format!("cannot read {}: {error}", path.display())),
            }
        }
        if problems.is_empty() { Ok(contents) } else { Err(problems) }
    }

    /// Parses the output of [`Self::read`].
    fn parse(&self, contents: &[Vec<u8>]) -> Result<Credentials, Vec<String>> {
        let mut problems = Vec::new();
        let mut contents = contents.iter();
        let own = self.own.as_ref().and_then(|(certificate_file, key_file)| {
            let (certificate, key) = (contents.next()?, contents.next()?);
            certified(certificate_file, certificate, key_file, key)
                .map_err(|problem| problems.push(problem))
                .ok()
        });
        let trusted = self.ca.as_ref().zip(contents.next()).and_then(|(path, content)| {
            authorities(path, content).map_err(|problem| problems.push(problem)).ok()
        });
        if !problems.is_empty() {
            return Err(problems.iter().map(PemError::to_string).collect());
        }
        let (servers, callers) = trusted.unzip();
        Ok(Credentials { own: own.map(Arc::new), servers, callers, pinned: self.pinned })
    }
}

fn certified(
    certificate_file: &Path,
    certificate: &[u8],
    key_file: &Path,
    key: &[u8],
) -> Result<CertifiedKey, PemError> {
    let chain = certificates(certificate_file, certificate)?;
    let key = super::pem::key(key)
        .map_err(|error| PemError::NoKey { path: key_file.to_path_buf(), error })?;
    CertifiedKey::from_der(chain, key, &provider()).map_err(|error| PemError::Mismatch {
        certificate: certificate_file.into(),
        key: key_file.into(),
        error,
    })
}

fn certificates(path: &Path, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemError> {
    let read = super::pem::certificates(pem);
    match read {
        Ok(chain) if chain.is_empty() => Err(PemError::NoCertificate { path: path.to_path_buf() }),
        Ok(chain) => Ok(chain),
        Err(error) => Err(PemError::NotPem { path: path.to_path_buf(), error }),
    }
}

type Verifiers = (Arc<dyn ServerCertVerifier>, Arc<dyn ClientCertVerifier>);

fn authorities(path: &Path, pem: &[u8]) -> Result<Verifiers, PemError> {
    let wrong = |error: &dyn fmt::Display| PemError::NoAuthority {
        path: path.to_path_buf(),
        error: error.to_string(),
    };
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path, pem)? {
        roots.add(certificate).map_err(|error| wrong(&error))?;
    }
    let (roots, provider) = (Arc::new(roots), Arc::new(provider()));
    let servers =
        WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
    let callers = WebPkiClientVerifier::builder_with_provider(roots, provider);
    Ok((
        servers.build().map_err(|error| wrong(&error))?,
        callers.build().map_err(|error| wrong(&error))?,
    ))
}

/// Reads a PEM file. The largest bundles of authorities are a quarter of the limit.
fn read_limited(path: &Path) -> std::io::Result<Vec<u8>> {
    const BYTES_MAX: u64 = 1 << 20;
    let mut content = Vec::new();
    if std::fs::File::open(path)?.take(BYTES_MAX + 1).read_to_end(&mut content)? as u64 > BYTES_MAX
    {
        return Err(std::io::Error::other("it is larger than 1 MiB"));
    }
    Ok(content)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_file_is_refused() {
        assert!(read_limited(Path::new("/dev/zero")).unwrap_err().to_string().contains("1 MiB"));
    }
}
