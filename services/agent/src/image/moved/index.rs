//! Which blocks the missing chunks have, and where the disk holds them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

use bessemer_image::pack::{BLOCK_BYTES, BlockDigest, CHUNK_BYTES, ChunkIndex};

/// Blocks in a chunk.
const CHUNK_BLOCKS: usize = CHUNK_BYTES / BLOCK_BYTES;

/// The position of a block that was not found.
const NOWHERE: u32 = u32::MAX;

/// The overhead of a request. The goal is to reduce traffic on a shared network, not to save time.
const REQUEST_COST_BYTES: usize = BLOCK_BYTES;

/// Takes 20 bytes for each block.
#[derive(Debug)]
pub(super) struct Index {
    /// The blocks of each chunk, in their order.
    chunks: BTreeMap<u64, Vec<BlockDigest>>,
    /// The sorted, unique digests, and the disk position of each, in blocks.
    digests: Vec<BlockDigest>,
    places: Vec<AtomicU32>,
}

/// Instructions for assembling a chunk. Ranges in neither list are zero.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Recipe {
    /// Ranges to copy from the disk.
    pub(super) old: Vec<Piece>,
    /// Byte ranges of the chunk to download.
    pub(super) new: Vec<Range<usize>>,
}

/// A disk range to copy into a chunk.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Piece {
    pub(super) into: Range<usize>,
    pub(super) from_bytes: u64,
}

impl Index {
    pub(super) fn new(chunks: BTreeMap<u64, Vec<BlockDigest>>) -> Self {
        let mut digests: Vec<_> =
            chunks.values().flatten().copied().filter(|it| *it != BlockDigest::ZERO).collect();
        digests.sort_unstable();
        digests.dedup();
        let places = digests.iter().map(|_| AtomicU32::new(NOWHERE)).collect();
        Self { chunks, digests, places }
    }

    /// Whether a chunk has this block.
    pub(super) fn wants(&self, digest: BlockDigest) -> bool {
        self.digests.binary_search(&digest).is_ok()
    }

    /// Records the blocks that the disk holds at a chunk's position.
    pub(super) fn add(&self, index: ChunkIndex, content: &[u8]) {
        for (number, block) in content.chunks(BLOCK_BYTES).enumerate() {
            let place = index.0 * CHUNK_BLOCKS as u64 + number as u64;
            if let Ok(found) = self.digests.binary_search(&BlockDigest::of(block))
                && let Ok(place) = u32::try_from(place)
            {
                // Always choose the lowest position, regardless of thread timing. Arbitrary
                // positions would create dependency cycles between chunks.
                self.places[found].fetch_min(place, Ordering::Relaxed);
            }
        }
    }

    fn place(&self, digest: BlockDigest) -> Option<u64> {
        let found = self.digests.binary_search(&digest).ok()?;
        let place = self.places[found].load(Ordering::Relaxed);
        (place != NOWHERE).then_some(u64::from(place))
    }

    /// Maps each chunk to the chunk positions that it reads from. Omits chunks that are cheaper to
    /// fetch whole, judging by `frame_bytes`.
    pub(super) fn parts(&self, frame_bytes: impl Fn(u64) -> usize) -> BTreeMap<u64, BTreeSet<u64>> {
        let worthwhile = self.chunks.keys().filter_map(|&chunk| {
            let recipe = self.recipe(chunk);
            let cost = recipe.new.iter().map(|new| new.len() + REQUEST_COST_BYTES).sum::<usize>();
            (cost < frame_bytes(chunk)).then(|| (chunk, recipe.chunks()))
        });
        worthwhile.collect()
    }

    pub(super) fn recipe(&self, chunk: u64) -> Recipe {
        let mut recipe = Recipe::default();
        for (number, digest) in self.chunks[&chunk].iter().enumerate() {
            let into = number * BLOCK_BYTES..(number + 1) * BLOCK_BYTES;
            match self.place(*digest) {
                _ if *digest == BlockDigest::ZERO => {}
                Some(place) => recipe.copy(into, place * BLOCK_BYTES as u64),
                None => recipe.fetch(into),
            }
        }
        recipe
    }
}

impl Recipe {
    fn copy(&mut self, into: Range<usize>, from_bytes: u64) {
        match self.old.last_mut() {
            Some(last)
                if last.into.end == into.start
                    && last.from_bytes + last.into.len() as u64 == from_bytes =>
            {
                last.into.end = into.end;
            }
            _ => self.old.push(Piece { into, from_bytes }),
        }
    }

    /// Adds a range to download, merging across a gap that costs less than another request.
    fn fetch(&mut self, into: Range<usize>) {
        match self.new.last_mut() {
            Some(last) if into.start - last.end <= REQUEST_COST_BYTES => last.end = into.end,
            _ => self.new.push(into),
        }
    }

    /// The chunk positions that this recipe reads from.
    fn chunks(&self) -> BTreeSet<u64> {
        let chunk = |at: u64| ChunkIndex::at(at).0;
        let ranges = self.old.iter().map(|piece| {
            chunk(piece.from_bytes)..=chunk(piece.from_bytes + piece.into.len() as u64 - 1)
        });
        ranges.flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A chunk whose blocks are filled with these bytes, followed by zeros.
    fn chunk(blocks: &[u8]) -> Vec<u8> {
        let mut raw: Vec<u8> =
            blocks.iter().flat_map(|byte| std::iter::repeat_n(*byte, BLOCK_BYTES)).collect();
        raw.resize(CHUNK_BYTES, 0);
        raw
    }

    fn index(chunks: &[(u64, &[u8])]) -> Index {
        let digests = |blocks| chunk(blocks).chunks(BLOCK_BYTES).map(BlockDigest::of).collect();
        Index::new(chunks.iter().map(|(number, blocks)| (*number, digests(blocks))).collect())
    }

    fn blocks(from: usize, to: usize) -> Range<usize> {
        from * BLOCK_BYTES..to * BLOCK_BYTES
    }

    #[test]
    fn recipe_combines_old_new_and_zero_blocks() {
        let index = index(&[(5, &[1, 2, 3, 0, 9, 4])]);
        index.add(ChunkIndex(7), &chunk(&[8, 1, 2, 3, 4]));
        let at = |block: u64| (7 * CHUNK_BLOCKS as u64 + block) * BLOCK_BYTES as u64;
        let recipe = index.recipe(5);
        assert_eq!(
            recipe.old,
            [
                Piece { into: blocks(0, 3), from_bytes: at(1) },
                Piece { into: blocks(5, 6), from_bytes: at(4) }
            ]
        );
        assert_eq!(recipe.new, [blocks(4, 5)]);
        assert_eq!(recipe.chunks(), BTreeSet::from([7]));
    }

    #[test]
    fn merges_nearby_new_blocks_into_one_request() {
        let mut content = vec![1; 30];
        for new in [2, 3, 5, 8, 20] {
            content[new] = 100 + new as u8;
        }
        let index = index(&[(0, &content)]);
        index.add(ChunkIndex(1), &chunk(&[1]));
        assert_eq!(index.recipe(0).new, [blocks(2, 6), blocks(8, 9), blocks(20, 21)]);
    }

    #[test]
    fn fetches_mostly_new_chunk_whole() {
        let index = index(&[(0, &[1, 2, 3]), (1, &[1, 1, 1])]);
        index.add(ChunkIndex(4), &chunk(&[1]));
        let worthwhile = |frame_bytes| index.parts(|_| frame_bytes).into_keys().collect::<Vec<_>>();
        assert_eq!(worthwhile(100), [1]);
        assert_eq!(worthwhile(100_000), [0, 1]);
    }
}
