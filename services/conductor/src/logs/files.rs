//! The directory of the logs. Every function blocks.

use std::fs::{self, DirBuilder};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::UNIX_EPOCH;

use super::index::{Entry, Index, Key};
use super::lines::{self, Line};

/// The start of the name of a file that is being written.
const UNFINISHED: &str = ".unfinished-log";

/// Creates the directory if needed, checks that it can be written, and lists its logs.
pub(super) fn open(dir: &Path) -> io::Result<Index> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    tempfile::tempfile_in(dir)?;
    let mut index = Index::default();
    for file in fs::read_dir(dir)? {
        let file = file?;
        let name = file.file_name().to_string_lossy().into_owned();
        if name.starts_with(UNFINISHED) {
            fs::remove_file(file.path())?;
        }
        let Some((key, has_failed)) = Key::of_file(&name) else { continue };
        let metadata = file.metadata()?;
        let written = metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default();
        let entry: &mut Entry = index.0.entry(key).or_default();
        entry.bytes = usize::try_from(metadata.len()).unwrap_or(usize::MAX);
        entry.has_failed |= has_failed;
        entry.written_micros = u64::try_from(written.as_micros()).unwrap_or(u64::MAX);
    }
    Ok(index)
}

/// Replaces a log's file, which only its owner can read. That of a failure is made durable.
pub(super) fn write(dir: &Path, key: &Key, has_failed: bool, lines: &[Line]) -> io::Result<()> {
    let mut file = tempfile::Builder::new().prefix(UNFINISHED).tempfile_in(dir)?;
    file.write_all(lines::encode(lines).as_bytes())?;
    if has_failed {
        file.as_file().sync_data()?;
    }
    file.persist(dir.join(key.file_name(has_failed)))?;
    fs::remove_file(dir.join(key.file_name(!has_failed))).ok();
    Ok(())
}

pub(super) fn read(dir: &Path, key: &Key, has_failed: bool) -> io::Result<Vec<Line>> {
    Ok(lines::decode(&String::from_utf8_lossy(&fs::read(dir.join(key.file_name(has_failed)))?)))
}

pub(super) fn remove(dir: &Path, key: &Key) {
    for has_failed in [false, true] {
        fs::remove_file(dir.join(key.file_name(has_failed))).ok();
    }
}
