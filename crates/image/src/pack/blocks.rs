//! Per-chunk lists of block digests. A new version of an image has most files of the previous one
//! at different offsets, and these lists let a reader reuse them from its disk. They are hints and
//! not part of the pack: a chunk assembled from them must be verified against the manifest.

use super::{CHUNK_BYTES, ZEROS};

/// The allocation unit of common file systems.
pub const BLOCK_BYTES: usize = 4096;

/// Bytes of a chunk's list: one digest for each of its blocks.
pub const BLOCK_LIST_BYTES: usize = CHUNK_BYTES / BLOCK_BYTES * DIGEST_BYTES;

const DIGEST_BYTES: usize = 8;

/// The first 8 bytes of a block's BLAKE3, or zero for a block of zeros.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct BlockDigest(u64);

impl BlockDigest {
    /// The digest of an all-zero block.
    pub const ZERO: Self = Self(0);

    /// The digest of a block.
    pub fn of(block: &[u8]) -> Self {
        if block == &ZEROS[..block.len()] {
            return Self::ZERO;
        }
        Self(
            blake3::hash(block)
                .as_bytes()
                .first_chunk()
                .map_or(0, |first| u64::from_le_bytes(*first)),
        )
    }

    /// Reads a chunk's list.
    pub fn parse_list(list: &[u8]) -> impl Iterator<Item = Self> + '_ {
        list.as_chunks().0.iter().map(|digest| Self(u64::from_le_bytes(*digest)))
    }
}

/// Computes a chunk's block list. Blocks beyond the end of a short chunk count as zero.
pub fn block_list(raw: &[u8]) -> Vec<u8> {
    let blocks = raw.chunks(BLOCK_BYTES);
    let mut list: Vec<u8> =
        blocks.flat_map(|block| BlockDigest::of(block).0.to_le_bytes()).collect();
    list.resize(BLOCK_LIST_BYTES, 0);
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_list_hashes_only_nonzero_blocks() {
        let mut raw = vec![0; 3 * BLOCK_BYTES + 5];
        raw[BLOCK_BYTES] = 1;
        raw[3 * BLOCK_BYTES] = 1;
        let list = block_list(&raw);
        assert_eq!(list.len(), BLOCK_LIST_BYTES);
        let digests: Vec<_> = BlockDigest::parse_list(&list).collect();
        assert_eq!(digests.len(), CHUNK_BYTES / BLOCK_BYTES);
        for (number, digest) in digests.into_iter().enumerate() {
            let expected = raw.chunks(BLOCK_BYTES).nth(number).map(BlockDigest::of);
            assert_eq!(digest, expected.unwrap_or(BlockDigest::ZERO), "block {number}");
            assert_eq!(digest != BlockDigest::ZERO, matches!(number, 1 | 3), "block {number}");
        }
    }
}
