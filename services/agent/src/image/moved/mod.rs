//! Reuses image blocks that the disk holds at other offsets. A new version of an image has most
//! files of the previous one, but a grown file shifts all later data, so most chunks differ
//! although few blocks are new.
//!
//! The image caches list each chunk's blocks. Missing chunks are assembled from the disk, in an
//! order that never overwrites data still to be read, and new blocks come from the image's raw
//! view. Every assembled chunk is verified. This is best effort: the remaining chunks are fetched
//! normally.

mod index;
mod order;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use bessemer_image::pack::{
    BLOCK_BYTES, BLOCK_LIST_BYTES, BlockDigest, CHUNK_BYTES, Chunk, ChunkIndex, Manifest,
};

use self::index::{Index, Recipe};
use super::server::FetchError;
use super::source::Sources;
use crate::disk::{AlignedBuffer, OpenDisk};
use crate::task::{TaskError, blocking};

/// Fewer chunks than these are not worth a search.
const CHUNKS_MIN: usize = 16;

/// The maximum number of chunks to search for. Their index takes 20 MiB.
pub(super) const CHUNKS_MAX: usize = 4096;

/// The number of disk samples that decide whether a search is worthwhile.
const SAMPLES: usize = 32;

const SAMPLE_BYTES: usize = 16 * BLOCK_BYTES;

/// The search proceeds if at least one in this many sampled blocks belongs to the image.
const WANTED_IN: usize = 16;

/// The maximum number of block lists per request, and the longest gap of unneeded lists that a
/// request spans.
const LISTS_AT_ONCE: usize = 256;
const LISTS_BETWEEN: u64 = 8;

/// Threads that read the disk.
const THREADS: usize = 4;

/// Yields the chunks that can be assembled from the disk.
pub(super) struct Moved {
    disk: Arc<OpenDisk>,
    /// `None` after the first failure. Chunks that need new blocks are then left to the normal
    /// download, which retries.
    sources: Option<Sources>,
    index: Index,
    /// In reverse order.
    order: Vec<u64>,
}

impl Moved {
    /// Searches `disk` for blocks of up to [`CHUNKS_MAX`] `missing` chunks. Returns `None` if it
    /// finds nothing or cannot search.
    pub(super) async fn look(
        disk: &Arc<OpenDisk>,
        manifest: &Manifest,
        missing: Vec<Chunk>,
        sources: Sources,
    ) -> Result<Option<Self>, TaskError> {
        if missing.len() < CHUNKS_MIN {
            return Ok(None);
        }
        let places: Arc<[ChunkIndex]> = missing.iter().map(|chunk| chunk.index).collect();
        let (sampled, sampled_places) = (Arc::clone(disk), Arc::clone(&places));
        let samples = blocking(move || Ok(sample(&sampled, &sampled_places))).await?;
        if samples.is_empty() {
            return Ok(None);
        }
        let lists = match fetch_lists(&sources, &missing).await {
            Ok(lists) => lists,
            Err(FetchError::Task(error)) => return Err(error),
            Err(trouble) => {
                tracing::info!(?trouble, "no block lists; moved data is downloaded");
                return Ok(None);
            }
        };
        let index = Index::new(lists);
        let wanted = samples.iter().filter(|digest| index.wants(**digest)).count();
        if wanted * WANTED_IN < samples.len() {
            return Ok(None);
        }
        let searched = Arc::clone(disk);
        let index = blocking(move || {
            search(&searched, &places, &index);
            Ok(index)
        })
        .await?;
        let frame_bytes =
            |chunk| manifest.chunk(ChunkIndex(chunk)).map_or(0, |chunk| chunk.frame_bytes);
        let mut order = order::order(&index.parts(frame_bytes));
        tracing::info!(
            missing = missing.len(),
            found = order.len(),
            "found reusable blocks on the disk"
        );
        order.reverse();
        Ok(Some(Self { disk: Arc::clone(disk), sources: Some(sources), index, order }))
    }

    /// Assembles the next chunk in `raw`, unverified, or returns `None` at the end. The caller may
    /// write only chunks that were already returned.
    pub(super) async fn next(
        &mut self,
        raw: &mut Vec<u8>,
    ) -> Result<Option<ChunkIndex>, TaskError> {
        while let Some(chunk) = self.order.pop() {
            let recipe = self.index.recipe(chunk);
            let index = ChunkIndex(chunk);
            let Some(new) = self.fetch(index, &recipe).await? else { continue };
            let (disk, mut content) = (Arc::clone(&self.disk), std::mem::take(raw));
            *raw = blocking(move || {
                content.clear();
                content.resize(CHUNK_BYTES, 0);
                for piece in recipe.old {
                    let mut blocks = AlignedBuffer::new(piece.into.len());
                    // After a read error the chunk fails verification and is fetched whole.
                    if disk.could_read_at(&mut blocks, piece.from_bytes) {
                        content[piece.into].copy_from_slice(&blocks);
                    }
                }
                for (into, bytes) in recipe.new.into_iter().zip(new) {
                    content[into].copy_from_slice(&bytes);
                }
                Ok(content)
            })
            .await?;
            return Ok(Some(index));
        }
        Ok(None)
    }

    /// Downloads a chunk's new ranges, or returns `None` if they are unavailable.
    async fn fetch(
        &mut self,
        index: ChunkIndex,
        recipe: &Recipe,
    ) -> Result<Option<Vec<Vec<u8>>>, TaskError> {
        let mut new = Vec::new();
        for range in &recipe.new {
            let Some(sources) = &self.sources else { return Ok(None) };
            let start = index.raw_offset_bytes() + range.start as u64;
            match get(sources, "/raw", start, range.len()).await {
                Ok(bytes) => new.push(bytes),
                Err(FetchError::Task(error)) => return Err(error),
                Err(trouble) => {
                    tracing::info!(
                        ?trouble,
                        "cannot fetch new blocks; their chunks are downloaded whole"
                    );
                    self.sources = None;
                }
            }
        }
        Ok((new.len() == recipe.new.len()).then_some(new))
    }
}

/// Downloads a byte range of `path`.
async fn get(
    sources: &Sources,
    path: &str,
    start: u64,
    length: usize,
) -> Result<Vec<u8>, FetchError> {
    let mut body = sources.get(path, Some(start..start + length as u64), None).await?;
    if body.starts_at != start {
        return Err(FetchError::transient("the server does not support range requests"));
    }
    let mut bytes = Vec::with_capacity(length);
    body.read(length, &mut bytes).await?;
    Ok(bytes)
}

/// The blocks of each chunk that is missing.
async fn fetch_lists(
    sources: &Sources,
    missing: &[Chunk],
) -> Result<BTreeMap<u64, Vec<BlockDigest>>, FetchError> {
    let mut lists = BTreeMap::new();
    let close = |one: &Chunk, next: &Chunk| next.index.0 - one.index.0 <= LISTS_BETWEEN;
    for chunks in missing.chunk_by(close).flat_map(|run| run.chunks(LISTS_AT_ONCE)) {
        let [first, last] = [&chunks[0], &chunks[chunks.len() - 1]].map(|chunk| chunk.index.0);
        let length = (last - first + 1) as usize * BLOCK_LIST_BYTES;
        let bytes = get(sources, "/blocks", first * BLOCK_LIST_BYTES as u64, length).await?;
        for chunk in chunks {
            let at = (chunk.index.0 - first) as usize * BLOCK_LIST_BYTES;
            let list = BlockDigest::parse_list(&bytes[at..at + BLOCK_LIST_BYTES]);
            lists.insert(chunk.index.0, list.collect());
        }
    }
    Ok(lists)
}

/// Samples the non-zero blocks at some of the chunk positions.
fn sample(disk: &OpenDisk, places: &[ChunkIndex]) -> Vec<BlockDigest> {
    let mut buffer = AlignedBuffer::new(SAMPLE_BYTES);
    let mut digests = Vec::new();
    for place in places.iter().step_by(places.len().div_ceil(SAMPLES)) {
        if disk.could_read_at(&mut buffer, place.raw_offset_bytes()) {
            digests.extend(buffer.chunks(BLOCK_BYTES).map(BlockDigest::of));
        }
    }
    digests.retain(|digest| *digest != BlockDigest::ZERO);
    digests
}

/// Indexes the blocks at the positions of the missing chunks, where the previous version's data is.
fn search(disk: &OpenDisk, places: &[ChunkIndex], index: &Index) {
    let next = AtomicUsize::new(0);
    let read = || {
        let mut buffer = AlignedBuffer::new(CHUNK_BYTES);
        while let Some(place) = places.get(next.fetch_add(1, Ordering::Relaxed)) {
            if disk.could_read_at(&mut buffer, place.raw_offset_bytes()) {
                index.add(*place, &buffer);
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(read);
        }
    });
}
