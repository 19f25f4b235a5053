//! Spools a download to a file that a decoder reads concurrently.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

use tokio::sync::watch;

use crate::decode::Growth;

/// The file in which a source is stored.
#[derive(Debug)]
pub(crate) struct Spool {
    file: File,
    growth: watch::Sender<Growth>,
}

impl Spool {
    /// A file that has `available_bytes` and will have `total_bytes`, if that is known, and a
    /// channel of length updates for its readers.
    pub(crate) fn new(
        file: File,
        available_bytes: u64,
        total_bytes: Option<u64>,
    ) -> (Self, watch::Receiver<Growth>) {
        let growth = Growth { available_bytes, total_bytes, ended: false };
        let (growth, readers) = watch::channel(growth);
        (Self { file, growth }, readers)
    }

    /// Writes the next bytes. Returns whether there is still a reader.
    pub(crate) fn append(&self, bytes: &[u8]) -> io::Result<bool> {
        self.file.write_all_at(bytes, self.available_bytes())?;
        self.growth.send_modify(|growth| growth.available_bytes += bytes.len() as u64);
        Ok(!self.growth.is_closed())
    }

    /// Marks the end of the data and frees unused preallocated space.
    pub(crate) fn end(&self) {
        // If this fails, the space is freed when the file is removed.
        let _ = self.file.set_len(self.available_bytes());
        self.growth.send_modify(Growth::end);
    }

    pub(crate) fn available_bytes(&self) -> u64 {
        self.growth.borrow().available_bytes
    }

    /// The length, if it was announced or the download has ended.
    pub(crate) fn known_total_bytes(&self) -> Option<u64> {
        self.growth.borrow().total_bytes
    }
}

/// The length channel of a complete file.
pub(crate) fn whole(source: &File) -> io::Result<watch::Receiver<Growth>> {
    let bytes = source.metadata()?.len();
    let whole = Growth { available_bytes: bytes, total_bytes: Some(bytes), ended: true };
    Ok(watch::channel(whole).1)
}
