//! Small JSON files with a checksum, replaced atomically.
//!
//! A file is one line of JSON, then the CRC-32 of that line as eight hexadecimal digits.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

/// The content of a file for `value`.
pub(crate) fn encode(value: &impl Serialize) -> io::Result<Vec<u8>> {
    let mut bytes = serde_json::to_vec(value)?;
    let checksum = crc32fast::hash(&bytes);
    writeln!(bytes, "\n{checksum:08x}")?;
    Ok(bytes)
}

/// The value in a file; `None` if the file is missing or damaged. Bytes after the checksum are ignored.
pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<T>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    let mut lines = bytes.split(|byte| *byte == b'\n');
    let (json, checksum) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    if checksum != format!("{:08x}", crc32fast::hash(json)).as_bytes() {
        tracing::warn!(path = %path.display(), "the file is damaged, and will be rewritten");
        return Ok(None);
    }
    let unknown = |error| {
        io::Error::other(format!(
            "{} has an unknown format ({error}); upgrade this API service",
            path.display()
        ))
    };
    serde_json::from_slice(json).map(Some).map_err(unknown)
}

/// Replaces a file atomically and durably.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}
