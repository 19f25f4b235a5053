//! Encodes consecutive events as a block. No I/O.
//!
//! A block's body is a format byte, the uncompressed length (u32, big endian), and a zstd frame.
//! The frame holds the hashes of the first and last events (32 bytes each), then each event's
//! record length (u32, big endian) and record. Records compress well but hashes do not, so the
//! hashes in between are recomputed.

use std::io;

use bessemer_domain::EventHash;
use bytes::{Buf, BufMut, Bytes};
use zstd::bulk::Compressor;

use super::StoredEvent;
use super::files::Block;

/// Version of the layout above.
pub(super) const FORMAT: u8 = 3;

/// The uncompressed size at which a block is closed. Reading one event decompresses its whole
/// block.
const BYTES_TARGET: usize = 32 << 10;

const HASH_BYTES: usize = 32;

/// The hard limit, which fits one event with the largest config drive.
const BYTES_MAX: usize = 64 << 20;

/// The fastest zstd level with a useful ratio.
const COMPRESSION_LEVEL: i32 = 1;

/// Packs consecutive events into as few blocks as possible.
///
/// # Errors
/// If zstd runs out of memory.
pub(super) fn pack<'a>(events: impl Iterator<Item = &'a StoredEvent>) -> io::Result<Vec<Block>> {
    let mut compressor = Compressor::new(COMPRESSION_LEVEL)?;
    let mut blocks = Vec::new();
    let mut plain = Vec::with_capacity(BYTES_TARGET);
    let mut events = events.peekable();
    while let Some(StoredEvent { revision: first, hash, .. }) = events.peek().copied().cloned() {
        plain.clear();
        plain.put_slice(&[hash.0, hash.0].concat());
        let mut count = 0;
        while let Some(event) =
            events.next_if(|event| count == 0 || plain.len() + event.record.len() <= BYTES_TARGET)
        {
            plain.put_u32(length(&event.record));
            plain.put_slice(&event.record);
            plain[HASH_BYTES..2 * HASH_BYTES].copy_from_slice(&event.hash.0);
            count += 1;
        }
        let mut body = vec![FORMAT];
        body.put_u32(length(&plain));
        body.extend(compressor.compress(&plain)?);
        blocks.push(Block { first, count, body });
    }
    Ok(blocks)
}

fn length(bytes: &[u8]) -> u32 {
    u32::try_from(bytes.len()).expect("proposals are bounded far below 4 GiB")
}

/// The inverse of [`pack`]; `None` if the block is malformed.
pub(super) fn unpack(block: &Block) -> Option<Vec<StoredEvent>> {
    let mut body = block.body.as_slice();
    if body.try_get_u8().ok()? != FORMAT {
        return None;
    }
    let length = body.try_get_u32().ok()? as usize;
    if length > BYTES_MAX {
        return None;
    }
    let mut rest = Bytes::from(zstd::bulk::decompress(body, length).ok()?);
    if rest.len() != length {
        return None;
    }
    let (mut first, mut last) = (EventHash::default(), EventHash::default());
    rest.try_copy_to_slice(&mut first.0).ok()?;
    rest.try_copy_to_slice(&mut last.0).ok()?;
    let mut events: Vec<StoredEvent> = Vec::new();
    let mut revision = block.first;
    while rest.has_remaining() {
        let length = rest.try_get_u32().ok()? as usize;
        if length > rest.len() {
            return None;
        }
        let record = rest.split_to(length);
        let hash = events.last().map_or(first, |before| before.hash.chain(&record));
        events.push(StoredEvent { revision, record, hash });
        revision = revision.next();
    }
    let is_whole = events.len() == block.count as usize && events.last()?.hash == last;
    is_whole.then_some(events)
}

#[cfg(test)]
mod tests {
    use bessemer_domain::Revision;
    use proptest::prelude::*;

    use super::*;

    fn events(first: u64, lengths: &[usize]) -> Vec<StoredEvent> {
        let mut hash = EventHash([7; 32]);
        let event = |(revision, length): (u64, &usize)| {
            let record = vec![revision as u8; *length];
            hash = hash.chain(&record);
            StoredEvent { revision: Revision(revision), record: record.into(), hash }
        };
        (first..).zip(lengths).map(event).collect()
    }

    #[test]
    fn compresses_similar_records() {
        let blocks = pack(events(1, &[700; 1000]).iter()).unwrap();
        let bytes: usize = blocks.iter().map(|block| block.body.len()).sum();
        assert!(bytes < 1000 * 700 / 5, "{bytes}");
    }

    proptest! {
        #[test]
        fn pack_round_trips(
            first in 1_u64..1 << 40,
            lengths in prop::collection::vec(0_usize..9000, 1..40),
        ) {
            let events = events(first, &lengths);
            let blocks = pack(events.iter()).unwrap();
            let mut unpacked = Vec::new();
            for block in blocks {
                unpacked.extend(unpack(&block).unwrap());
                prop_assert_eq!(block.end(), Revision(first + unpacked.len() as u64));
            }
            prop_assert_eq!(unpacked, events);
        }

        #[test]
        fn rejects_truncated_block(lengths in prop::collection::vec(1_usize..300, 1..5), cut in 1_usize..300) {
            let mut block = pack(events(1, &lengths).iter()).unwrap().remove(0);
            unpack(&block).unwrap();
            block.body.truncate(block.body.len().saturating_sub(cut));
            prop_assert_eq!(unpack(&block), None);
        }

        #[test]
        fn rejects_garbage(mut body in prop::collection::vec(any::<u8>(), 0..200), count in any::<u32>()) {
            prop_assert_eq!(unpack(&Block { first: Revision(1), count, body: body.clone() }), None);
            if let Some(format) = body.first_mut() {
                *format = FORMAT;
            }
            prop_assert_eq!(unpack(&Block { first: Revision(1), count, body }), None);
        }
    }
}
