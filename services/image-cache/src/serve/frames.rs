//! Reads packs and verifies every frame.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bessemer_image::pack::{
    BLOCK_LIST_BYTES, Chunk, ChunkDecoder, ChunkIndex, Manifest, block_list,
};
use bytes::Bytes;
use futures::Stream;
use strum::IntoStaticStr;

use super::blocks::BlockLists;

/// A pack that is open for reading. Stays readable when the image is dropped meanwhile.
#[derive(Clone)]
pub(super) struct OpenPack {
    pub(super) manifest: Arc<Manifest>,
    pub(super) file: Arc<File>,
    pub(super) block_lists: Arc<BlockLists>,
}

/// A representation in which a pack is served.
#[derive(Clone, Copy, Debug, Eq, PartialEq, IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub(super) enum View {
    /// The pack file itself.
    Pack,
    /// The raw image in it.
    Raw,
    /// The lists of its chunks' blocks, one after the other.
    Blocks,
}

impl OpenPack {
    /// Length of a view in bytes.
    pub(super) fn total_bytes(&self, view: View) -> u64 {
        match view {
            View::Pack => self.manifest.pack_bytes(),
            View::Raw => self.manifest.raw_bytes(),
            View::Blocks => self.manifest.chunk_count() * BLOCK_LIST_BYTES as u64,
        }
    }

    /// The bytes of `range`, a verified piece at a time. Ends with an error at a piece that cannot
    /// be read or is damaged, without any of its bytes.
    pub(super) fn stream(
        self,
        view: View,
        range: Range<u64>,
    ) -> impl Stream<Item = io::Result<Bytes>> + Send {
        let state = Some((self, None, range));
        futures::stream::try_unfold(state, move |state| async move {
            let Some((pack, decoder, range)) = state.filter(|(_, _, range)| !range.is_empty())
            else {
                return Ok(None);
            };
            let read = move || {
                let mut decoder = decoder;
                let piece = pack.piece(view, range.clone(), &mut decoder)?;
                let rest = range.start + piece.len() as u64..range.end;
                Ok::<_, io::Error>(Some((piece, Some((pack, decoder, rest)))))
            };
            tokio::task::spawn_blocking(read).await.map_err(io::Error::other)?
        })
    }

    /// The first bytes of `range`, at most what one frame gives.
    fn piece(
        &self,
        view: View,
        range: Range<u64>,
        decoder: &mut Option<ChunkDecoder>,
    ) -> io::Result<Bytes> {
        match view {
            View::Pack => self.pack_piece(&range),
            View::Raw => {
                let index = ChunkIndex::at(range.start);
                Ok(cut(self.raw(index, decoder)?.into(), index.raw_offset_bytes(), &range))
            }
            View::Blocks => {
                let index = ChunkIndex(range.start / BLOCK_LIST_BYTES as u64);
                let make = || Ok(block_list(&self.raw(index, decoder)?));
                let list = self.block_lists.get(self.manifest.digest(), index, make)?;
                Ok(cut(list, index.0 * BLOCK_LIST_BYTES as u64, &range))
            }
        }
    }

    fn pack_piece(&self, range: &Range<u64>) -> io::Result<Bytes> {
        let Some(chunk) = self.manifest.chunk_at_pack_offset(range.start) else {
            // The seek table after the frames is derived from the manifest.
            let table = Bytes::from(self.manifest.seek_table());
            return Ok(cut(table, self.manifest.frames_bytes(), range));
        };
        let frame = self.frame(&chunk)?;
        self.manifest.verify_frame(chunk.index, &frame).map_err(io::Error::other)?;
        Ok(cut(frame.into(), chunk.frame_offset_bytes, range))
    }

    /// The raw bytes of a chunk.
    fn raw(&self, index: ChunkIndex, decoder: &mut Option<ChunkDecoder>) -> io::Result<Vec<u8>> {
        let chunk = self.manifest.chunk(index).ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut raw = vec![0; chunk.raw_bytes];
        if !chunk.is_zero {
            let frame = self.frame(&chunk)?;
            let decoder = match decoder {
                Some(decoder) => decoder,
                none => none.insert(ChunkDecoder::new()?),
            };
            decoder.decode(&self.manifest, index, &frame, &mut raw).map_err(io::Error::other)?;
        }
        Ok(raw)
    }

    fn frame(&self, chunk: &Chunk) -> io::Result<Vec<u8>> {
        // At most 1 MiB and a little: the manifest was checked.
        let mut frame = vec![0; chunk.frame_bytes];
        self.file.read_exact_at(&mut frame, chunk.frame_offset_bytes)?;
        Ok(frame)
    }
}

/// The part of `bytes`, which begin at `offset_bytes`, that lies in `range`.
fn cut(bytes: Bytes, offset_bytes: u64, range: &Range<u64>) -> Bytes {
    let length = bytes.len() as u64;
    let start = range.start.saturating_sub(offset_bytes).min(length);
    let end = range.end.saturating_sub(offset_bytes).min(length);
    bytes.slice(start as usize..end as usize)
}
