//! Reads parts of an image before it is written.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use bessemer_image::ReadAt;
use bessemer_image::pack::{CHUNK_BYTES, ChunkIndex, Manifest};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

use super::source::Sources;
use super::{pack, unless_stopped};
use crate::disk::AlignedBuffer;
use crate::task::TaskError;

/// The most chunks that are kept. A file system's reader returns to a few of them.
const CHUNKS_KEPT: usize = 8;

/// An image of which the start is known. The rest can be read only from a pack.
pub(super) struct ImageView {
    image_bytes: u64,
    start: Vec<u8>,
    pack: Option<Mutex<Pack>>,
    /// The reason why a read has failed, if that was not the image's own fault.
    gap: Mutex<Option<Gap>>,
}

/// A part of the image that could not be read.
pub(super) enum Gap {
    /// The source can only be streamed.
    NotSeekable,
    Failed(TaskError),
}

struct Pack {
    sources: Sources,
    manifest: Arc<Manifest>,
    chunks: VecDeque<(u64, AlignedBuffer)>,
    runtime: Handle,
    stop: CancellationToken,
}

impl ImageView {
    pub(super) fn of_start(image_bytes: u64, start: &[u8]) -> Self {
        Self { image_bytes, start: start.to_vec(), pack: None, gap: Mutex::default() }
    }

    /// The same image, whose other chunks are fetched as they are read. Reads then block.
    pub(super) fn with_pack(
        self,
        sources: Sources,
        manifest: Arc<Manifest>,
        stop: &CancellationToken,
    ) -> Self {
        let runtime = Handle::current();
        let pack = Pack { sources, manifest, chunks: VecDeque::new(), runtime, stop: stop.clone() };
        Self { pack: Some(Mutex::new(pack)), ..self }
    }

    pub(super) fn start(&self) -> &[u8] {
        &self.start
    }

    pub(super) fn take_gap(&self) -> Option<Gap> {
        self.gap.lock().take()
    }

    /// Fills the start of `into`, and returns the length.
    fn read_some(&self, offset_bytes: u64, into: &mut [u8]) -> Result<usize, Gap> {
        let copy = |from: &[u8], into: &mut [u8]| {
            let length = from.len().min(into.len());
            into[..length].copy_from_slice(&from[..length]);
            length
        };
        if offset_bytes < self.start.len() as u64 {
            return Ok(copy(&self.start[offset_bytes as usize..], into));
        }
        let pack = self.pack.as_ref().ok_or(Gap::NotSeekable)?;
        let mut pack = pack.lock();
        let chunk = pack.chunk(offset_bytes / CHUNK_BYTES as u64).map_err(Gap::Failed)?;
        match chunk.get((offset_bytes % CHUNK_BYTES as u64) as usize..) {
            Some(rest) if !rest.is_empty() => Ok(copy(rest, into)),
            Some(_) | None => Err(Gap::NotSeekable),
        }
    }
}

impl Pack {
    fn chunk(&mut self, index: u64) -> Result<&[u8], TaskError> {
        if let Some(at) = self.chunks.iter().position(|(kept, _)| *kept == index) {
            return Ok(&self.chunks[at].1);
        }
        let fetch = pack::fetch_chunk(&mut self.sources, &self.manifest, ChunkIndex(index));
        let chunk = self.runtime.block_on(unless_stopped(&self.stop, fetch))?;
        self.chunks.truncate(CHUNKS_KEPT - 1);
        self.chunks.push_front((index, chunk));
        Ok(&self.chunks[0].1)
    }
}

/// The image reads as if it were on a blank disk, so zeros follow its end.
impl ReadAt for ImageView {
    fn source_bytes(&self) -> u64 {
        self.image_bytes
    }

    fn read_exact_at(&self, mut offset_bytes: u64, mut into: &mut [u8]) -> io::Result<()> {
        while !into.is_empty() && offset_bytes < self.image_bytes {
            let length = self.read_some(offset_bytes, into).map_err(|gap| {
                *self.gap.lock() = Some(gap);
                io::Error::other("this part of the image is not available")
            })?;
            offset_bytes += length as u64;
            into = &mut into[length..];
        }
        into.fill(0);
        Ok(())
    }
}
