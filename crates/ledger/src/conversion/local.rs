//! Converts one member's snapshot, events and log. Blocking; it writes nothing.

use std::io;
use std::ops::Range;

use bessemer_domain::migrate::Reader;
use bessemer_domain::migrate::log::{self, Matcher};
use bessemer_domain::model::ids::CommandId;
use bessemer_domain::{Command, SealedEvent, State, Timestamp, Tip};
use bytes::Bytes;
use serde_json::value::RawValue;
use uuid::Uuid;

use super::staged::Unapplied;
use crate::log::LogStore;
use crate::raft::{EntryPayload, LogId};
use crate::store::Store;
use crate::{MemberId, OpenError};

const WITHOUT_EVENT: &str =
    "it has no event: it was refused or never answered, or event files are missing";

/// The state at the last stored event, and the commands after that event's.
#[derive(Debug, Clone)]
pub(crate) struct Folded {
    reader: Reader,
    pub(super) tail: Vec<Bytes>,
    /// A former tail that takes no effect, because all members have stopped in order.
    pub(super) void: Vec<Bytes>,
}

/// The result of a conversion.
#[derive(Debug)]
pub(crate) struct Converted {
    /// The last event of the earlier release.
    pub(crate) base: Tip,
    pub(crate) events: Vec<SealedEvent>,
    pub(crate) state: State,
    pub(crate) unapplied: Vec<Unapplied>,
}

/// Folds all stored events, and matches them with the log up to `last`.
pub(crate) fn fold(
    store: &Store,
    log: &LogStore,
    last: Option<LogId>,
) -> Result<Folded, OpenError> {
    let snapshot = store.snapshot()?;
    let reader = store.read_snapshot(snapshot.as_ref())?;
    let after = |id: Option<LogId>| id.map_or(0, |id| id.index + 1);
    let entries = after(snapshot.and_then(|it| it.record.meta.last_log_id))..after(last);
    let unreadable = |source| OpenError::Log { path: log.dir().to_owned(), source };

    // The commands are read twice, so that only those of the tail are ever in memory together.
    let (mut commands, mut entry_of) = (Vec::new(), Vec::new());
    let note = |index, json: Bytes| {
        commands.push(serde_json::from_slice(&json)?);
        entry_of.push(index);
        Ok(())
    };
    for_each_command(log, entries.clone(), note).map_err(unreadable)?;

    let (mut after, tip) = (reader.tip().revision, store.tip().revision);
    let mut matcher = Matcher::new(reader, commands);
    while after < tip {
        for event in store.events(after, tip, usize::MAX)? {
            matcher.fold(&store.decode(&event)?, event.hash);
            after = event.revision;
        }
    }
    let (reader, decided) = matcher.finish();

    let mut tail = Vec::new();
    let first = entry_of.get(decided).copied().unwrap_or(entries.end);
    let keep = |_, json| {
        tail.push(json);
        Ok(())
    };
    for_each_command(log, first..entries.end, keep).map_err(unreadable)?;
    tail.drain(..tail.len() - (entry_of.len() - decided));
    Ok(Folded { reader, tail, void: Vec::new() })
}

fn for_each_command(
    log: &LogStore,
    mut entries: Range<u64>,
    mut take: impl FnMut(u64, Bytes) -> io::Result<()>,
) -> io::Result<()> {
    while !entries.is_empty() {
        let read = log.read(entries.start, entries.end)?;
        if read.first().is_none_or(|first| first.log_id.index != entries.start) {
            return Err(io::Error::other(format!("entry {} is missing", entries.start)));
        }
        for entry in read {
            let index = entry.log_id.index;
            entries.start = index + 1;
            if let EntryPayload::Normal(batch) = entry.payload {
                batch
                    .texts()
                    .map_err(io::Error::other)?
                    .into_iter()
                    .try_for_each(|json| take(index, json))?;
            }
        }
    }
    Ok(())
}

impl Folded {
    pub(super) const fn tip(&self) -> Tip {
        self.reader.tip()
    }

    /// Converts the state, and decides the tail by today's rules.
    pub(crate) fn convert(self, store: &Store, member: MemberId) -> Result<Converted, OpenError> {
        let Self { reader, tail, void } = self;
        let base = reader.tip();
        let (id, now) =
            (CommandId::new(Uuid::new_v4()), Timestamp::from(bessemer_runtime::clock::now()));
        let log::Converted { state, events, refused } =
            log::convert(reader, &tail, id, now, &member.actor()).map_err(|missing| {
                OpenError::Unconvertible { path: store.dir().to_owned(), missing }
            })?;
        let refused = refused.into_iter().map(|(position, reason)| (&tail[position], reason));
        // Event files that were replaced by older ones look like an orderly stop.
        let mut trial = state.clone();
        let effective = void
            .iter()
            .filter(|json| Command::decode(json).is_ok_and(|it| !trial.apply(&it).1.is_empty()));
        let unapplied = refused.chain(effective.map(|json| (json, WITHOUT_EVENT.to_owned()))).map(
            |(json, reason)| {
                let command: Box<RawValue> =
                    serde_json::from_slice(json).expect("its id was read from this JSON");
                Unapplied { reason, command }
            },
        );
        Ok(Converted { base, events, state, unapplied: unapplied.collect() })
    }
}
