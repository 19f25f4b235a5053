//! Writes the slices of a backup to a file, compressed or as they are.

use std::fs::File;
use std::io::{self, BufRead, Write};

const COMPRESSED_VERSION: u32 = 2;
/// zstd's default. Level 7 would take longer than the member needs to send the backup.
const COMPRESSION_LEVEL: i32 = 3;

/// Scripts read the header as a line of text. Python decodes a whole block of this size for that,
/// and would fail on compressed bytes in it.
const HEADER_BLOCK_BYTES: usize = 8192;

/// A backup file that is being written.
pub struct BackupWriter<'a> {
    file: &'a File,
    compresses: bool,
    encoder: Option<zstd::Encoder<'static, &'a File>>,
}

impl std::fmt::Debug for BackupWriter<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BackupWriter").field("compresses", &self.compresses).finish_non_exhaustive()
    }
}

impl<'a> BackupWriter<'a> {
    /// A writer for an empty file.
    #[must_use]
    pub const fn new(file: &'a File, compresses: bool) -> Self {
        Self { file, compresses, encoder: None }
    }

    /// Appends a slice. The first one must have the whole header.
    ///
    /// # Errors
    /// If the file cannot be written, or the header is not valid.
    pub fn write(&mut self, slice: &[u8]) -> io::Result<()> {
        if self.compresses && self.encoder.is_none() {
            self.file.write_all(&compressed_header(slice)?)?;
            self.encoder = Some(zstd::Encoder::new(self.file, COMPRESSION_LEVEL)?);
        }
        match &mut self.encoder {
            Some(encoder) => encoder.write_all(slice),
            None => self.file.write_all(slice),
        }
    }

    /// Writes what is buffered. It does not sync the file.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn finish(self) -> io::Result<()> {
        self.encoder.map(zstd::Encoder::finish).transpose().map(drop)
    }
}

/// The first line of a compressed backup, from the start of the plain one.
fn compressed_header(start: &[u8]) -> io::Result<Vec<u8>> {
    let first = start.lines().next().and_then(Result::ok).unwrap_or_default();
    let mut header: serde_json::Map<_, _> = serde_json::from_str(&first)?;
    header.insert("version".to_owned(), COMPRESSED_VERSION.into());
    let mut line = serde_json::Value::from(header).to_string().into_bytes();
    line.resize((line.len() + 1).next_multiple_of(HEADER_BLOCK_BYTES) - 1, b' ');
    line.push(b'\n');
    Ok(line)
}
