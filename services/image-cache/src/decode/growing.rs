//! A file that is read while it is downloaded or unpacked.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use bessemer_image::ReadAt;
use parking_lot::{Condvar, Mutex};

use super::Growth;

/// A file with a growing readable prefix. Reads block until their data arrives, so a qcow2 with
/// leading tables is decoded during the download, and one with trailing tables afterwards.
#[derive(Debug)]
pub(super) struct GrowingFile {
    file: File,
    state: Mutex<State>,
    grown: Condvar,
}

#[derive(Debug)]
struct State {
    growth: Growth,
    /// Whether all readers have stopped.
    abandoned: bool,
}

impl GrowingFile {
    /// A file that is empty still and will have `total_bytes`, if that is known.
    pub(super) fn new(file: File, total_bytes: Option<u64>) -> Self {
        let growth = Growth { total_bytes, ..Growth::default() };
        let state = State { growth, abandoned: false };
        Self { file, state: Mutex::new(state), grown: Condvar::new() }
    }

    /// Writes the next bytes. Returns whether there is still a reader.
    pub(super) fn append(&self, bytes: &[u8]) -> io::Result<bool> {
        let offset = self.state.lock().growth.available_bytes;
        self.file.write_all_at(bytes, offset)?;
        let mut state = self.state.lock();
        state.growth.available_bytes += bytes.len() as u64;
        let is_wanted = !state.abandoned;
        drop(state);
        self.grown.notify_all();
        Ok(is_wanted)
    }

    /// Applies a length update from the process that writes the file.
    pub(super) fn grow(&self, growth: Growth) {
        self.state.lock().growth = growth;
        self.grown.notify_all();
    }

    /// Marks the end of the data.
    pub(super) fn end(&self) {
        self.state.lock().growth.end();
        self.grown.notify_all();
    }

    /// Signals the writer that there are no more readers.
    pub(super) fn abandon(&self) {
        self.state.lock().abandoned = true;
    }

    /// The first `wanted` bytes, or all of a shorter file. Waits for them.
    pub(super) fn start(&self, wanted: usize) -> io::Result<Vec<u8>> {
        let growth =
            self.wait_while(|growth| !growth.ended && growth.available_bytes < wanted as u64);
        let mut start = vec![0; growth.available_bytes.min(wanted as u64) as usize];
        self.file.read_exact_at(&mut start, 0)?;
        Ok(start)
    }

    /// Blocks while `condition` holds, and returns the new state.
    fn wait_while(&self, condition: impl Fn(&Growth) -> bool) -> Growth {
        let mut state = self.state.lock();
        self.grown.wait_while(&mut state, |state| condition(&state.growth));
        state.growth
    }
}

impl ReadAt for GrowingFile {
    /// Waits for the end when the length was not announced.
    fn source_bytes(&self) -> u64 {
        self.wait_while(|growth| growth.total_bytes.is_none()).total_bytes.unwrap_or_default()
    }

    fn arrived_bytes(&self) -> u64 {
        self.state.lock().growth.available_bytes
    }

    fn read_exact_at(&self, offset_bytes: u64, into: &mut [u8]) -> io::Result<()> {
        let end = offset_bytes.saturating_add(into.len() as u64);
        let growth = self.wait_while(|growth| !growth.ended && growth.available_bytes < end);
        if growth.available_bytes < end {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.file.read_exact_at(into, offset_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads wait for pending bytes and fail for bytes that never arrive, with or without an
    /// announced length.
    #[test]
    fn read_waits_for_pending_data() {
        for total_bytes in [Some(8), None] {
            let file = GrowingFile::new(tempfile::tempfile().unwrap(), total_bytes);
            std::thread::scope(|scope| {
                let end = scope.spawn(|| {
                    let mut last = [0; 4];
                    file.read_exact_at(4, &mut last).map(|()| last)
                });
                let beyond = scope.spawn(|| file.read_exact_at(6, &mut [0; 4]));
                let length = scope.spawn(|| file.source_bytes());
                for piece in [b"abc".as_slice(), b"defgh"] {
                    assert!(file.append(piece).unwrap());
                }
                assert_eq!(end.join().unwrap().unwrap(), *b"efgh");
                file.end();
                let error = beyond.join().unwrap().unwrap_err();
                assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
                assert_eq!(length.join().unwrap(), 8);
            });
            file.abandon();
            assert!(!file.append(b"i").unwrap());
        }
    }
}
