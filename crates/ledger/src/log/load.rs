//! Reads the log when a member starts.

use std::collections::BTreeMap;
use std::io;

use super::disk::Disk;
use super::end_mark::Position;
use super::index::{Index, Slot};
use super::record::{Record, located, records};
use super::segment::{self, Found, Segment};
use super::wal::damaged;

/// The result of replaying the segments.
pub(super) struct Loaded {
    pub(super) index: Index,
    /// All files but the newest.
    pub(super) closed: BTreeMap<u64, Segment>,
    /// The newest, and where it ends; none in a new directory.
    pub(super) last: Option<(Segment, u64)>,
    /// The end of the previous segment, if the newest has no `Follows` record yet.
    pub(super) unrecorded_end: Option<u64>,
}

/// Replays all segments. A torn last batch is dropped. Other damage is an error, as is a log that
/// ends before `reached`. Nothing is deleted from a rejected log.
pub(super) fn load(
    disk: &dyn Disk,
    cache_bytes: usize,
    reached: Option<Position>,
) -> io::Result<Loaded> {
    let mut loaded = Loaded {
        index: Index::new(cache_bytes),
        closed: BTreeMap::new(),
        last: None,
        unrecorded_end: None,
    };
    let mut unused = Vec::new();
    for number in numbers(disk)? {
        let Some(found) = Segment::open(disk, number)? else {
            // A crash interrupted the segment's creation, so it never held data.
            unused.push(number);
            continue;
        };
        if loaded.last.as_ref().is_some_and(|(before, _)| before.number + 1 != number) {
            unused.extend(loaded.forget_leftovers(cache_bytes));
        }
        let before_end = loaded.last.as_ref().map(|(_, end)| *end);
        replay(&found, before_end, &mut loaded.index)?;
        loaded.unrecorded_end = before_end.filter(|_| found.batches.is_empty());
        if let Some((before, _)) = loaded.last.replace((found.segment, found.end_bytes)) {
            loaded.closed.insert(before.number, before);
        }
    }
    loaded.check_beginning()?;
    loaded.check_end(reached)?;
    unused.into_iter().try_for_each(|number| disk.remove(&segment::name(number)))?;
    Ok(loaded)
}

impl Loaded {
    /// Discards the segments read so far, and returns their numbers. They reappeared after a crash
    /// because their deletion was not durable.
    fn forget_leftovers(&mut self, cache_bytes: usize) -> Vec<u64> {
        let closed = std::mem::take(&mut self.closed).into_keys();
        let last = self.last.take().map(|(last, _)| last.number);
        self.index = Index::new(cache_bytes);
        closed.chain(last).collect()
    }

    /// Refuses a log that was once longer.
    fn check_end(&self, reached: Option<Position>) -> io::Result<()> {
        let end = self
            .last
            .as_ref()
            .map(|(last, end_bytes)| Position { segment: last.number, end_bytes: *end_bytes });
        let Some(reached) = reached.filter(|reached| Some(*reached) > end) else { return Ok(()) };
        let found = match end.filter(|end| end.segment == reached.segment) {
            Some(end) => format!("is valid up to byte {}", end.end_bytes),
            None => "is missing or empty".to_owned(),
        };
        let name = segment::name(reached.segment);
        Err(damaged(format!(
            "{name} {found}, but had {} bytes: acknowledged writes are lost",
            reached.end_bytes
        )))
    }

    /// Refuses a log whose first entries are missing, though they were not dropped.
    fn check_beginning(&self) -> io::Result<()> {
        let last = self.last.as_ref().map(|(last, _)| last.number);
        let first_file = self.closed.keys().next().copied().or(last);
        let first = self.index.range(0, u64::MAX).next().map(|slot| slot.id.index);
        let lost = || segment::name(first_file.unwrap_or(1) - 1);
        match (self.index.purged, first) {
            (Some(purged), Some(first)) if first > purged.index.saturating_add(1) => {
                Err(damaged(format!(
                    "entries {} to {} are missing, with {}",
                    purged.index + 1,
                    first - 1,
                    lost()
                )))
            }
            (None, _) if first_file.is_some_and(|first_file| first_file > 1) => {
                Err(damaged(format!("its first file is missing: {}", lost())))
            }
            _ => Ok(()),
        }
    }
}

/// The numbers of all files, in order.
fn numbers(disk: &dyn Disk) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for name in disk.list()? {
        let number = segment::number(&name)
            .ok_or_else(|| damaged(format!("`{name}` is not one of its files")))?;
        numbers.push(number);
    }
    numbers.sort_unstable();
    Ok(numbers)
}

/// Replays a segment into the index. `before_end` is the end of the previous segment, if any.
fn replay(found: &Found, before_end: Option<u64>, index: &mut Index) -> io::Result<()> {
    let number = found.segment.number;
    for batch in &found.batches {
        index.was_closed = true;
        for record in records(&found.content[batch.clone()]) {
            let record = record.map_err(|error| located(&segment::name(number), &error))?;
            index.was_closed &= matches!(record, Record::Commit { .. });
            match record {
                Record::Vote(vote) => index.vote = Some(vote),
                Record::Truncate { from } => index.truncate(from),
                Record::Purge { upto } => index.purge(upto),
                Record::Commit { upto } => index.committed = Some(upto),
                Record::Follows { end_bytes } => {
                    if before_end.is_some_and(|before_end| before_end != end_bytes) {
                        let before = segment::name(number - 1);
                        return Err(damaged(format!("{before} does not end at byte {end_bytes}")));
                    }
                }
                Record::Entry { id, mut stored } => {
                    let start = batch.start + stored.offset_bytes as usize;
                    let bytes = &found.content[start..start + stored.length_bytes as usize];
                    let payload = Some(stored.decode(bytes.to_vec())?);
                    stored.offset_bytes = start as u64;
                    index.push_stored(Slot { id, segment: number, stored, payload })?;
                }
            }
        }
    }
    index.shrink((number, found.end_bytes));
    Ok(())
}
