//! The store's part of [`crate::fuzz`].

use bessemer_domain::Revision;

use super::block::{FORMAT, pack, unpack};
use super::files::Block;

/// The first and last hashes, and one record.
pub(crate) fn seed() -> Vec<u8> {
    [vec![7; 64], b"\0\0\0\x02{}".to_vec()].concat()
}

/// Unpacks a block of one event with this uncompressed content. If that succeeds, the event must
/// survive a round trip.
pub(crate) fn read_block(plain: &[u8]) {
    let mut body = vec![FORMAT];
    body.extend((plain.len() as u32).to_be_bytes());
    body.extend(zstd::bulk::compress(plain, 1).unwrap());
    let Some(events) = unpack(&Block { first: Revision(1), count: 1, body }) else { return };
    let blocks = pack(events.iter()).unwrap();
    assert_eq!(unpack(&blocks[0]), Some(events));
}
