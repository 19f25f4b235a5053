//! Reads a backup, and verifies its digest, its hash chain and the state's tip.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use bessemer_domain::migrate::Reader;
use bessemer_domain::{ChainVerifier, Revision, SealedEvent, State, Tip};
use sha2::{Digest, Sha256};

use super::{COMPRESSED_VERSION, FORMAT, Header, Trailer, VERSION, parse_hash};

const BUFFER_BYTES: usize = 1 << 20;

/// Far above the largest event.
const EVENT_BYTES_MAX: usize = 256 << 20;

/// The batch size in which the caller receives events.
const EVENTS_AT_ONCE_MAX: usize = 1024;

/// Hexadecimal digits of a hash.
const HASH_DIGITS: usize = 64;

/// A backup that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{}: {damage}", path.display())]
pub struct DamagedBackup {
    pub path: PathBuf,
    pub damage: Damage,
}

/// The ways in which a backup can be invalid.
#[derive(Debug, thiserror::Error)]
pub enum Damage {
    #[error("it cannot be read: {0}")]
    Unreadable(#[from] io::Error),
    /// The file is not a backup, or has a newer format.
    #[error("line 1 is not the header of a backup: {reason}")]
    Header { reason: String },
    /// The file is truncated.
    #[error("it ends before {missing}; the file is incomplete or truncated")]
    Short { missing: String },
    /// An event is corrupt.
    #[error("event {revision} (line {line}) is damaged: {reason}")]
    Event { revision: Revision, line: u64, reason: String },
    /// The state is corrupt, or does not match the events.
    #[error("the state (line {line}) is damaged: {reason}")]
    State { line: u64, reason: String },
    /// The file's checksum does not match.
    #[error("its SHA-256 is {found}, but its trailer has {expected}")]
    Digest {
        /// The digest in the trailer.
        expected: String,
        /// The computed digest.
        found: String,
    },
    #[error("something follows its last line")]
    Trailing,
}

/// Reads and verifies a whole backup. Blocking.
///
/// # Errors
/// If the backup is unreadable or damaged.
pub fn verify(path: &Path) -> Result<Header, DamagedBackup> {
    read(path, |_| Ok::<_, DamagedBackup>(())).map(|(header, _)| header)
}

/// As [`verify`], and also returns the state.
///
/// # Errors
/// As [`verify`].
pub fn read_state(path: &Path) -> Result<(Header, State), DamagedBackup> {
    read(path, |_| Ok(())).map(|(header, reader)| (header, reader.into_state()))
}

/// The header alone, which only [`read`] verifies.
pub(super) fn unverified_header(path: &Path) -> Result<Header, DamagedBackup> {
    let damaged = |damage| DamagedBackup { path: path.to_owned(), damage };
    Ok(open(path).map_err(damaged)?.0)
}

/// Verifies a backup, and passes its events to `take` in order. They can be trusted only once this
/// returns `Ok`.
pub(super) fn read<E: From<DamagedBackup>>(
    path: &Path,
    mut take: impl FnMut(Vec<SealedEvent>) -> Result<(), E>,
) -> Result<(Header, Reader), E> {
    let damaged = |damage| DamagedBackup { path: path.to_owned(), damage };
    let (header, mut lines) = open(path).map_err(damaged)?;
    let mut chain = ChainVerifier::after(header.after.unwrap_or_default());
    while chain.tip().revision < header.revision {
        let mut events = Vec::new();
        while chain.tip().revision < header.revision && events.len() < EVENTS_AT_ONCE_MAX {
            events.push(lines.event(&mut chain).map_err(damaged)?);
        }
        take(events)?;
    }
    let tip = Tip { revision: header.revision, hash: header.hash };
    if chain.tip() != tip {
        let reason = format!("its hash does not match the header's, {}", header.hash);
        let (revision, line) = (header.revision, lines.line);
        return Err(damaged(Damage::Event { revision, line, reason }).into());
    }
    let state = lines.state(tip).map_err(damaged)?;
    lines.end().map_err(damaged)?;
    Ok((header, state))
}

/// The header, and the decompressed lines after it.
fn open(path: &Path) -> Result<(Header, Lines<impl BufRead + use<>>), Damage> {
    let lines_of = |from: Box<dyn Read>| Lines::new(BufReader::with_capacity(BUFFER_BYTES, from));
    let mut lines = lines_of(Box::new(File::open(path)?));
    let mut header = lines.header()?;
    if header.version == COMPRESSED_VERSION {
        lines = lines_of(Box::new(zstd::Decoder::with_buffer(lines.from)?));
        header.version = VERSION;
        if lines.header()? != header {
            return Err(Damage::Header { reason: "it differs from the compressed one".to_owned() });
        }
    }
    Ok((header, lines))
}

/// The lines of a backup, digested as they are read.
struct Lines<R> {
    from: R,
    sha256: Sha256,
    /// Number of the line that was read last, from 1.
    line: u64,
}

impl<R: BufRead> Lines<R> {
    fn new(from: R) -> Self {
        Self { from, sha256: Sha256::new(), line: 0 }
    }

    /// The next line, without its newline.
    fn next(
        &mut self,
        limit_bytes: usize,
        missing: impl FnOnce() -> String,
    ) -> Result<Vec<u8>, Damage> {
        let mut line = Vec::new();
        while line.last() != Some(&b'\n') && line.len() < limit_bytes {
            let start = line.len();
            let read = (&mut self.from).take(BUFFER_BYTES as u64).read_until(b'\n', &mut line)?;
            // A file that was not fully written can end in zeros.
            if read == 0 || line[start..].contains(&0) {
                break;
            }
        }
        if line.pop() != Some(b'\n') {
            return Err(Damage::Short { missing: missing() });
        }
        self.line += 1;
        Ok(line)
    }

    fn digest(&mut self, line: &[u8]) {
        self.sha256.update(line);
        self.sha256.update(b"\n");
    }

    fn header(&mut self) -> Result<Header, Damage> {
        let refuse = |reason: String| Damage::Header { reason };
        if self.from.fill_buf()?.first().is_some_and(|first| *first != b'{') {
            return Err(refuse("it is not JSON; unpack a compressed backup first".to_owned()));
        }
        let line = self.next(BUFFER_BYTES, || "the end of its first line".to_owned())?;
        self.digest(&line);
        let header: Header =
            serde_json::from_slice(&line).map_err(|error| refuse(error.to_string()))?;
        if header.format != FORMAT {
            return Err(refuse(format!("its format is `{}`, not `{FORMAT}`", header.format)));
        }
        if ![VERSION, COMPRESSED_VERSION].contains(&header.version) {
            let version = header.version;
            return Err(refuse(format!(
                "version {version} is unknown, {COMPRESSED_VERSION} is the newest known; use the version of Bessemer that wrote it"
            )));
        }
        Ok(header)
    }

    fn event(&mut self, chain: &mut ChainVerifier) -> Result<SealedEvent, Damage> {
        let revision = chain.tip().revision.next();
        let line = self.next(EVENT_BYTES_MAX, || format!("event {revision}"))?;
        self.digest(&line);
        let refuse = |reason: String| Damage::Event { revision, line: self.line, reason };
        let (hash, record) = line
            .split_at_checked(HASH_DIGITS)
            .and_then(|(hash, rest)| Some((parse_hash(hash)?, rest.strip_prefix(b" ")?)))
            .ok_or_else(|| refuse("it is not a hash and a record".to_owned()))?;
        let decoded = chain.take(record, hash).map_err(|error| refuse(error.to_string()))?;
        Ok(SealedEvent { record: decoded, bytes: record.to_vec(), hash })
    }

    fn state(&mut self, tip: Tip) -> Result<Reader, Damage> {
        // Only a real backup gets here, and its state grows with the fleet.
        let line = self.next(usize::MAX, || "the state".to_owned())?;
        self.digest(&line);
        let refuse = |reason: String| Damage::State { line: self.line, reason };
        let state = Reader::decode(&line).map_err(|error| refuse(error.to_string()))?;
        if state.tip() != tip {
            return Err(refuse("it does not match the last event".to_owned()));
        }
        Ok(state)
    }

    fn end(&mut self) -> Result<(), Damage> {
        let missing = || "its digest".to_owned();
        let line = self.next(BUFFER_BYTES, missing)?;
        let trailer: Trailer =
            serde_json::from_slice(&line).map_err(|_| Damage::Short { missing: missing() })?;
        let found = hex::encode(self.sha256.clone().finalize());
        if trailer.sha256 != found {
            return Err(Damage::Digest { expected: trailer.sha256, found });
        }
        if self.from.fill_buf()?.is_empty() { Ok(()) } else { Err(Damage::Trailing) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_endless_line() {
        for byte in [0, b'{', b'x'] {
            Lines::new(BufReader::new(io::repeat(byte))).header().unwrap_err();
        }
        Lines::new(BufReader::new(io::repeat(0))).state(Tip::default()).map(drop).unwrap_err();
    }
}
