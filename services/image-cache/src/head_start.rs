//! Begins a deferred raw digest while the pack is still being written.
//!
//! A thread of the lowest priority reads the growing pack, so it uses only a processor that the
//! preparation leaves free. Its work counts only if the finished manifest has the same chunks.

use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use bessemer_image::digest::{Algorithm, Hasher};
use bessemer_image::pack::{CHUNK_BYTES, Manifest};

const NICENESS: i32 = 19;

/// The interval in which the end of the pack is read again.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A frame holds one chunk, and so needs no larger window.
const WINDOW_LOG_MAX: u32 = 23;

/// A computation in progress. Dropping it ends the thread.
#[derive(Debug)]
pub(crate) struct HeadStart {
    algorithm: Algorithm,
    stop: Stop,
    thread: JoinHandle<Prefix>,
}

#[derive(Debug, Default)]
struct Stop(Arc<AtomicBool>);

impl Drop for Stop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The first chunks of a raw image.
pub(crate) struct Prefix {
    pub(crate) hasher: Hasher,
    pub(crate) chunk_count: usize,
    /// Has received the BLAKE3 digest of each chunk.
    chunk_digests: blake3::Hasher,
}

impl Prefix {
    pub(crate) fn empty(algorithm: Algorithm) -> Self {
        Self {
            hasher: Hasher::new(algorithm),
            chunk_count: 0,
            chunk_digests: blake3::Hasher::new(),
        }
    }

    fn is_start_of(&self, manifest: &Manifest) -> bool {
        let mut listed = blake3::Hasher::new();
        for chunk in manifest.chunks().take(self.chunk_count) {
            listed.update(&chunk.raw_digest);
        }
        listed.finalize() == self.chunk_digests.finalize()
    }
}

impl HeadStart {
    /// `None` if no thread can be started.
    pub(crate) fn begin(pack: PathBuf, algorithm: Algorithm) -> Option<Self> {
        let stop = Stop::default();
        let is_stopped = Arc::clone(&stop.0);
        let thread = std::thread::Builder::new().spawn(move || {
            // On Linux this applies to the calling thread alone.
            rustix::process::nice(NICENESS).ok();
            let mut prefix = Prefix::empty(algorithm);
            // Whatever ends it, the rest is hashed from the finished pack.
            let _ = File::open(pack).and_then(|file| follow(file, &is_stopped, &mut prefix));
            prefix
        });
        Some(Self { algorithm, stop, thread: thread.ok()? })
    }

    /// Ends the computation. `None` if it was not one of this image.
    pub(crate) fn finish(self, manifest: &Manifest, algorithm: Algorithm) -> Option<Prefix> {
        drop(self.stop);
        let prefix = self.thread.join().ok()?;
        (self.algorithm == algorithm && prefix.is_start_of(manifest)).then_some(prefix)
    }
}

/// Hashes full chunks until it is stopped.
fn follow(file: File, is_stopped: &AtomicBool, prefix: &mut Prefix) -> io::Result<()> {
    let mut decoder = zstd::Decoder::new(Growing { file, is_stopped })?;
    decoder.window_log_max(WINDOW_LOG_MAX)?;
    let mut raw = vec![0; CHUNK_BYTES];
    let zeros = raw.clone();
    let zero_digest = blake3::hash(&zeros);
    while !is_stopped.load(Ordering::Relaxed) {
        decoder.read_exact(&mut raw)?;
        let digest = if raw == zeros { zero_digest } else { blake3::hash(&raw) };
        prefix.hasher.update(&raw);
        prefix.chunk_digests.update(digest.as_bytes());
        prefix.chunk_count += 1;
    }
    Ok(())
}

/// A file that ends only once the computation is stopped.
struct Growing<'a> {
    file: File,
    is_stopped: &'a AtomicBool,
}

impl Read for Growing<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        loop {
            let length = self.file.read(bytes)?;
            if length > 0 || self.is_stopped.load(Ordering::Relaxed) {
                return Ok(length);
            }
            std::thread::park_timeout(POLL_INTERVAL);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::num::NonZeroUsize;

    use bessemer_image::pack::{PackOptions, Packed, SequentialSource, write_pack};

    use super::*;

    /// Data, zeros, data, and a short chunk.
    fn image(seed: u8) -> Vec<u8> {
        [vec![seed; CHUNK_BYTES], vec![0; CHUNK_BYTES], vec![7; CHUNK_BYTES + 100]].concat()
    }

    fn packed(raw: &[u8]) -> (Vec<u8>, Packed) {
        let options =
            PackOptions { level: 1, raw_algorithm: Algorithm::Sha256, workers: NonZeroUsize::MIN };
        let mut pack = Vec::new();
        let source = SequentialSource::new(raw, Some(raw.len() as u64));
        let packed = write_pack(&source, &mut pack, &options, |_| {}).unwrap();
        (pack, packed)
    }

    /// Follows a pack that is written in two parts, and is followed by bytes that are no frame.
    fn followed(pack: &[u8]) -> HeadStart {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(&pack[..10]).unwrap();
        let head_start = HeadStart::begin(file.path().to_owned(), Algorithm::Sha256).unwrap();
        std::thread::park_timeout(POLL_INTERVAL);
        file.write_all(&[&pack[10..], b"not a frame"].concat()).unwrap();
        while !head_start.thread.is_finished() {
            std::thread::park_timeout(POLL_INTERVAL);
        }
        head_start
    }

    #[test]
    fn digest_continues_from_the_full_chunks_of_a_growing_pack() {
        let raw = image(1);
        let (pack, packed) = packed(&raw);
        let mut prefix = followed(&pack).finish(&packed.manifest, Algorithm::Sha256).unwrap();
        assert_eq!(prefix.chunk_count, 3);
        prefix.hasher.update(&raw[3 * CHUNK_BYTES..]);
        assert_eq!(prefix.hasher.finish(), packed.raw_digest);
    }

    #[test]
    fn work_on_another_pack_or_digest_is_discarded() {
        let (pack, own) = packed(&image(1));
        let (_, other) = packed(&image(2));
        assert!(followed(&pack).finish(&other.manifest, Algorithm::Sha256).is_none());
        assert!(followed(&pack).finish(&own.manifest, Algorithm::Sha512).is_none());
    }
}
