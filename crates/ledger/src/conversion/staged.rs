//! The result of a conversion as a file beside the old data.
//!
//! The file is one zstd frame with two lines of JSON: an [`Additions`], and the state.

use std::fs;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use bessemer_domain::{FeatureLevel, State};
use bessemer_runtime::chain;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::local::Converted;
use crate::entry::Conversion;
use crate::store::{Store, StoredEvent};
use crate::{StoreError, checked_file};

/// Holds the results until the log no longer has their entries.
pub(crate) const DIR: &str = "conversion";

/// The file in a data directory with the commands that a conversion could not apply. Each line is a
/// JSON object with a `reason` and a `command`.
pub const UNAPPLIED_FILE: &str = "unapplied-commands.jsonl";

/// The fastest zstd level with a useful ratio.
const COMPRESSION_LEVEL: i32 = 1;

/// A command of the tail that has taken no effect, and may have been acknowledged.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Unapplied {
    pub(super) reason: String,
    pub(super) command: Box<RawValue>,
}

#[derive(Serialize, Deserialize)]
struct Additions {
    /// The records of the events after the earlier release's.
    events: Vec<String>,
    unapplied: Vec<Unapplied>,
}

pub(crate) fn path(dir: &Path, conversion: &Conversion) -> PathBuf {
    // The name comes from another member.
    let name: String = conversion.sha256.chars().filter(char::is_ascii_hexdigit).collect();
    dir.join(DIR).join(name)
}

/// The file's content, and the entry that names it.
pub(super) fn encode(converted: Converted, term: u64) -> io::Result<(Conversion, Vec<u8>)> {
    let Converted { base, events, state, unapplied } = converted;
    let events = events.into_iter().map(|it| String::from_utf8(it.bytes).map_err(io::Error::other));
    let additions = Additions { events: events.collect::<io::Result<_>>()?, unapplied };
    let mut out = BufWriter::new(zstd::Encoder::new(Vec::new(), COMPRESSION_LEVEL)?);
    serde_json::to_writer(&mut out, &additions)?;
    out.write_all(b"\n")?;
    serde_json::to_writer(&mut out, &state)?;
    let content = out.into_inner().map_err(io::IntoInnerError::into_error)?.finish()?;
    let sha256 = hex::encode(digest(&SHA256, &content));
    Ok((Conversion { level: FeatureLevel::CURRENT, term, base, sha256 }, content))
}

/// Stores a result durably, with the events that it follows.
pub(crate) fn write(
    store: &Store,
    conversion: &Conversion,
    content: &[u8],
) -> Result<(), StoreError> {
    store.expect_tip(conversion.base)?;
    store.sync()?;
    let write = || {
        check(conversion, content)?;
        fs::create_dir_all(store.dir().join(DIR))?;
        fs::File::open(store.dir())?.sync_all()?;
        checked_file::replace(&path(store.dir(), conversion), content)
    };
    write().map_err(|error| failed(store, "cannot store the converted data", &error))
}

/// Adds the result's events to the store, and returns its state. It can be repeated.
pub(crate) fn install(store: &Store, conversion: &Conversion) -> Result<State, StoreError> {
    let path = path(store.dir(), conversion);
    let (additions, state) = read(&path, conversion).map_err(|error| StoreError::Corrupt {
        path: store.dir().to_owned(),
        record: path.display().to_string(),
        reason: chain(&error),
    })?;
    let events = additions.events.into_iter().scan(conversion.base, |tip, record| {
        (tip.revision, tip.hash) = (tip.revision.next(), tip.hash.chain(record.as_bytes()));
        Some(StoredEvent { revision: tip.revision, record: record.into(), hash: tip.hash })
    });
    store.add_received(&events.collect::<Vec<_>>())?;
    keep_unapplied(store.dir(), &additions.unapplied)
        .map_err(|error| failed(store, "cannot write the unapplied commands", &error))?;
    Ok(state)
}

pub(crate) fn keep_unapplied(dir: &Path, unapplied: &[Unapplied]) -> io::Result<()> {
    let mut lines = Vec::new();
    for command in unapplied {
        serde_json::to_writer(&mut lines, command)?;
        lines.push(b'\n');
    }
    if lines.is_empty() { Ok(()) } else { checked_file::replace(&dir.join(UNAPPLIED_FILE), &lines) }
}

fn read(path: &Path, conversion: &Conversion) -> io::Result<(Additions, State)> {
    let content = fs::read(path)?;
    check(conversion, &content)?;
    let plain = zstd::decode_all(content.as_slice())?;
    let mut lines = plain.splitn(2, |byte| *byte == b'\n');
    let additions = serde_json::from_slice(lines.next().unwrap_or_default())?;
    Ok((additions, State::decode(lines.next().unwrap_or_default())?))
}

fn check(conversion: &Conversion, content: &[u8]) -> io::Result<()> {
    if hex::encode(digest(&SHA256, content)) == conversion.sha256 {
        return Ok(());
    }
    Err(io::Error::new(io::ErrorKind::InvalidData, "its digest is not the recorded one"))
}

fn failed(store: &Store, action: &'static str, error: &io::Error) -> StoreError {
    StoreError::Io { action, path: store.dir().to_owned(), reason: chain(error) }
}
