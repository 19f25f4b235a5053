//! Caches the block lists with which agents reuse data from an earlier image version. Computing a
//! list requires decoding its chunk, and a fleet requests the same lists.

use std::collections::HashMap;
use std::io;

use bessemer_image::pack::{ChunkIndex, ManifestDigest};
use bytes::Bytes;
use parking_lot::Mutex;

/// Lists kept, of 2 KiB each: those of 32 GiB of data in 64 MiB.
const LISTS_KEPT: usize = 32 << 10;

/// The lists that were made last.
#[derive(Debug, Default)]
pub(crate) struct BlockLists(Mutex<HashMap<(ManifestDigest, ChunkIndex), Bytes>>);

impl BlockLists {
    /// Returns a chunk's list, calling `make` on a miss.
    pub(super) fn get(
        &self,
        image: ManifestDigest,
        chunk: ChunkIndex,
        make: impl FnOnce() -> io::Result<Vec<u8>>,
    ) -> io::Result<Bytes> {
        let key = (image, chunk);
        if let Some(list) = self.0.lock().get(&key) {
            return Ok(list.clone());
        }
        let list = Bytes::from(make()?);
        let mut lists = self.0.lock();
        if lists.len() >= LISTS_KEPT {
            // Lists in use are soon recomputed.
            lists.clear();
        }
        lists.insert(key, list.clone());
        Ok(list)
    }
}
