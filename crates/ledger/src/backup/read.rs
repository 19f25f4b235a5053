//! Reads a backup, and verifies its digest, its hash chain and the state's tip.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::mpsc::sync_channel;

use bessemer_domain::migrate::Reader;
use bessemer_domain::{ChainVerifier, Revision, SealedEvent, State, Tip};
use ring::digest::{Context, SHA256};

use super::{COMPRESSED_VERSION, FORMAT, Header, Trailer, VERSION, parse_hash};

const BUFFER_BYTES: usize = 1 << 20;

/// Far above the largest event.
const EVENT_BYTES_MAX: usize = 256 << 20;

/// The batch size in which the caller receives events.
const EVENTS_AT_ONCE_MAX: usize = 1024;

/// The batches of lines that are read ahead of their verification.
const BATCHES_AHEAD: usize = 2;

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
    verify_from(path, file(path)?)
}

/// As [`verify`], but reads `content`, which may follow a file that is still being written.
///
/// # Errors
/// As [`verify`].
pub fn verify_from(path: &Path, content: impl Read + Send) -> Result<Header, DamagedBackup> {
    read(path, content, |_| Ok::<_, DamagedBackup>(())).map(|(header, _)| header)
}

/// The state in a backup whose digest is right. Unlike [`verify`] and a restore, this does not
/// decode the events. Blocking.
///
/// # Errors
/// As [`verify`].
pub fn read_state(path: &Path) -> Result<(Header, State), DamagedBackup> {
    let skip_events = |content| {
        let (header, mut lines) = open(content)?;
        header.revisions().try_for_each(|revision| lines.event(revision).map(drop))?;
        let state = lines.rest(&header)?.into_state();
        Ok((header, state))
    };
    // Only the events can tell where the damage is.
    skip_events(file(path)?)
        .or_else(|damage| verify(path).and(Err(DamagedBackup { path: path.to_owned(), damage })))
}

pub(super) fn file(path: &Path) -> Result<File, DamagedBackup> {
    File::open(path).map_err(|error| DamagedBackup { path: path.to_owned(), damage: error.into() })
}

/// The header alone, which only [`read`] verifies.
pub(super) fn unverified_header(path: &Path) -> Result<Header, DamagedBackup> {
    let damaged = |damage| DamagedBackup { path: path.to_owned(), damage };
    Ok(open(file(path)?).map_err(damaged)?.0)
}

/// Verifies a backup, and passes its events to `take` in order. They can be trusted only once this
/// returns `Ok`. A second thread decompresses and digests the lines meanwhile.
pub(super) fn read<E: From<DamagedBackup>>(
    path: &Path,
    content: impl Read + Send,
    mut take: impl FnMut(Vec<SealedEvent>) -> Result<(), E>,
) -> Result<(Header, Reader), E> {
    let damaged = |damage| DamagedBackup { path: path.to_owned(), damage };
    let (header, mut lines) = open(content).map_err(damaged)?;
    let mut chain = ChainVerifier::after(header.after.unwrap_or_default());
    std::thread::scope(|scope| {
        let (ahead, batches) = sync_channel(BATCHES_AHEAD);
        let (mut revisions, lines) = (header.revisions(), &mut lines);
        scope.spawn(move || {
            loop {
                let mut batch = Vec::new();
                let mut next = revisions.by_ref().take(EVENTS_AT_ONCE_MAX);
                let read = next.try_for_each(|it| lines.event(it).map(|line| batch.push(line)));
                let is_last = batch.is_empty() || read.is_err();
                if ahead.send((batch, read)).is_err() || is_last {
                    return;
                }
            }
        });
        batches.into_iter().try_for_each(|(batch, read)| {
            let events = batch.into_iter().map(|line| line.verify(&mut chain));
            let events = events.collect::<Result<_, _>>().map_err(damaged)?;
            read.map_err(damaged)?;
            take(events)
        })
    })?;
    if chain.tip() != header.tip() {
        let reason = format!("its hash does not match the header's, {}", header.hash);
        let (revision, line) = (header.revision, lines.line);
        return Err(damaged(Damage::Event { revision, line, reason }).into());
    }
    let state = lines.rest(&header).map_err(damaged)?;
    Ok((header, state))
}

type Content<'a> = BufReader<Box<dyn Read + Send + 'a>>;

/// The header, and the decompressed lines after it.
fn open<'a>(content: impl Read + Send + 'a) -> Result<(Header, Lines<Content<'a>>), Damage> {
    let lines_of =
        |from: Box<dyn Read + Send + 'a>| Lines::new(BufReader::with_capacity(BUFFER_BYTES, from));
    let mut lines = lines_of(Box::new(content));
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

/// The line of an event, before its verification.
struct EventLine {
    number: u64,
    bytes: Vec<u8>,
}

impl EventLine {
    fn verify(self, chain: &mut ChainVerifier) -> Result<SealedEvent, Damage> {
        let Self { number: line, mut bytes } = self;
        let revision = chain.tip().revision.next();
        let refuse = |reason: String| Damage::Event { revision, line, reason };
        let (hash, record) = bytes
            .split_at_checked(HASH_DIGITS)
            .and_then(|(hash, rest)| Some((parse_hash(hash)?, rest.strip_prefix(b" ")?)))
            .ok_or_else(|| refuse("it is not a hash and a record".to_owned()))?;
        let record = chain.take(record, hash).map_err(|error| refuse(error.to_string()))?;
        bytes.drain(..=HASH_DIGITS);
        Ok(SealedEvent { record, bytes, hash })
    }
}

/// The lines of a backup, digested as they are read.
struct Lines<R> {
    from: R,
    sha256: Context,
    /// Number of the line that was read last, from 1.
    line: u64,
}

impl<R: BufRead> Lines<R> {
    fn new(from: R) -> Self {
        Self { from, sha256: Context::new(&SHA256), line: 0 }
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

    fn event(&mut self, revision: Revision) -> Result<EventLine, Damage> {
        let bytes = self.next(EVENT_BYTES_MAX, || format!("event {revision}"))?;
        self.digest(&bytes);
        Ok(EventLine { number: self.line, bytes })
    }

    /// The state and the digest, which follow the events.
    fn rest(&mut self, header: &Header) -> Result<Reader, Damage> {
        let state = self.state(header.tip())?;
        self.end().map(|()| state)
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
        let found = hex::encode(self.sha256.clone().finish());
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
