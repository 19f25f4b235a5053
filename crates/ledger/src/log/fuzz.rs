//! The log's part of [`crate::fuzz`].

use bytes::Bytes;

use super::load::load;
use super::power::FailingDisk;
use super::record::{self, Record};
use super::segment::{BATCH_HEADER_BYTES, FIRST_BATCH_BYTES, Segment};
use crate::MemberId;
use crate::entry::Batch;
use crate::raft::{EntryPayload, LogId, Vote};

/// A record of each kind.
pub(crate) fn seed() -> Vec<u8> {
    let id = |index: u64| LogId::new(1_u64.into(), index);
    let batch = Batch::from_bytes(Bytes::from_static(b"\x01\0\0\0\x02{}\0\0\0\x01x"));
    let mut bytes = Vec::new();
    record::put_follows(0, &mut bytes);
    record::put_vote(&Vote::new(1, MemberId(1)), &mut bytes);
    record::put_entry(id(0), &EntryPayload::Blank, &mut bytes).unwrap();
    record::put_entry(id(1), &EntryPayload::Normal(batch), &mut bytes).unwrap();
    record::put_entry(id(2), &EntryPayload::Blank, &mut bytes).unwrap();
    record::put_commit(id(1), &mut bytes);
    record::put_truncate(2, &mut bytes);
    record::put_purge(id(0), &mut bytes);
    bytes
}

/// Loads a log with these records. Its entries must be consecutive.
pub(crate) fn replay(records: &[u8]) {
    let mut batch = vec![0; BATCH_HEADER_BYTES];
    batch.extend_from_slice(records);
    for record in record::records(records).flatten() {
        let Record::Entry { stored, .. } = record else { continue };
        let start = BATCH_HEADER_BYTES + stored.offset_bytes as usize;
        let check = crc32fast::hash(&batch[start..][..stored.length_bytes as usize]);
        batch[start - 4..start].copy_from_slice(&check.to_le_bytes());
    }
    let disk = FailingDisk::default();
    let mut segment = Segment::create(&disk, 1, 7).unwrap();
    segment.write(&mut batch, FIRST_BATCH_BYTES, 0).unwrap();
    let Ok(loaded) = load(&disk, 1 << 20, None) else { return };
    let slots: Vec<_> = loaded.index.range(0, u64::MAX).collect();
    assert!(slots.is_sorted_by(|one, next| next.id.index.checked_sub(one.id.index) == Some(1)));
    for slot in slots {
        if let Some(EntryPayload::Normal(batch)) = &slot.payload {
            let _ = (batch.texts(), batch.conversion());
        }
    }
}
