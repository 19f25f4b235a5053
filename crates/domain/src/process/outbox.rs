//! Publishes events to a stream that holds each subject's history exactly once and in order,
//! whichever conductor publishes.
//!
//! A subject's position is read from the stream itself, never stored. Two publishers that overlap
//! while the ring changes are fenced by the stream sequence that each expects as the subject's
//! last. This module only decides; it does no I/O.

use std::collections::BTreeMap;

use crate::machine::{SealedEvent, State, Subject};
use crate::model::ids::ConductorId;

/// The name of the stream of events.
pub const STREAM: &str = "BESSEMER_EVENTS";

/// The header with an event's sequence number within its subject.
pub const SEQUENCE_HEADER: &str = "Bessemer-Sequence";

/// The stream with the sequence number of each subject's last trimmed event. Without it, a subject
/// that has no message left would be published again from its first event.
pub const CURSOR_STREAM: &str = "BESSEMER_CURSORS";

/// Precedes an event's subject in [`CURSOR_STREAM`].
pub const CURSOR_PREFIX: &str = "cursors.";

/// The site's stream has a `max_bytes` this far above its limit, at which publishers pause. A
/// server that reaches `max_bytes` can drop the oldest message, even with the policy
/// `discard: new`.
pub const LIMIT_MARGIN_BYTES: i64 = 64 << 20;

/// The description of a stream whose `max_bytes` a host manager has set, and not an operator.
pub const LIMITED_DESCRIPTION: &str = "The cluster's events, up to the site setting nats.limit_mib";

/// The maximum number of events buffered while the stream is slow or unavailable: about 20 MB.
/// Beyond it only the subjects are recorded, and the events are read back from the ledger.
const EVENTS_MAX: usize = 20_000;

/// The unpublished work: the subjects that are behind, with the buffered events of each.
#[derive(Debug, Default)]
pub struct Backlog {
    by_subject: BTreeMap<Subject, Vec<SealedEvent>>,
    events: usize,
}

/// A notification to a publisher.
#[derive(Debug)]
pub enum Notice {
    /// These events were committed.
    Committed(Vec<SealedEvent>),
    /// The ring changed; this is the previous state. New publishers take over their predecessors'
    /// unpublished events.
    Moved(Box<State>),
    /// The copy of the state was rebuilt, a notice was missed, or the stream lost messages: any
    /// subject may be behind.
    Everything,
    /// These subjects changed while their events were not followed.
    Behind(Vec<Subject>),
}

impl Backlog {
    /// Whether no subject is known to be behind.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.by_subject.is_empty()
    }

    /// The number of subjects known to be behind.
    #[must_use]
    pub fn len(&self) -> usize {
        self.by_subject.len()
    }

    /// Adds the subjects and events of a notice that `conductor` must publish.
    pub fn note(&mut self, state: &State, conductor: &ConductorId, notice: Notice) {
        let is_own = |subject: &Subject| state.publisher(subject) == Some(conductor);
        match notice {
            Notice::Committed(events) => {
                events
                    .into_iter()
                    .filter(|event| is_own(&event.record.subject))
                    .for_each(|event| self.add(event));
            }
            Notice::Moved(before) => state
                .subjects()
                .filter(|subject| is_own(subject) && before.publisher(subject) != Some(conductor))
                .for_each(|it| self.retry(it)),
            Notice::Behind(subjects) => {
                subjects.into_iter().filter(is_own).for_each(|it| self.retry(it))
            }
            Notice::Everything => state.subjects().filter(is_own).for_each(|it| self.retry(it)),
        }
    }

    /// Records that a subject may be behind by an unknown number of events.
    pub fn retry(&mut self, subject: Subject) {
        self.by_subject.entry(subject).or_default();
    }

    fn add(&mut self, event: SealedEvent) {
        let events = self.by_subject.entry(event.record.subject.clone()).or_default();
        if self.events < EVENTS_MAX {
            events.push(event);
            self.events += 1;
        }
    }

    /// Removes and returns up to `count` subjects, with their buffered events.
    pub fn take(&mut self, count: usize) -> Vec<(Subject, Vec<SealedEvent>)> {
        let subjects: Vec<_> = self.by_subject.keys().take(count).cloned().collect();
        let taken: Vec<_> = subjects
            .into_iter()
            .filter_map(|subject| self.by_subject.remove_entry(&subject))
            .collect();
        self.events -= taken.iter().map(|(_, events)| events.len()).sum::<usize>();
        taken
    }
}

/// How far a subject has been published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Cursor {
    /// The sequence number, within the subject, of the newest published event; 0 if there is none.
    pub event_sequence: u64,
    /// That event's stream sequence; 0 if there is none. It is the fencing token: the stream
    /// rejects a message that expects another one.
    pub stream_sequence: u64,
}

/// The next action in publishing a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// All events are published.
    UpToDate,
    /// Read the events after the cursor from the ledger.
    Fetch,
    /// Publish the buffered events, in order.
    Publish,
}

/// Keeps in `buffered` only the events that follow the cursor without a gap, and returns the next
/// action for a subject with `version` events. The rest must be read from the ledger: the buffer
/// has gaps, at its start or within, where another conductor was the publisher for a while.
pub fn next<E>(
    buffered: &mut Vec<E>,
    sequence: impl Fn(&E) -> u64,
    cursor: Cursor,
    version: u64,
) -> Next {
    buffered.retain(|event| sequence(event) > cursor.event_sequence);
    let following = (cursor.event_sequence + 1..).zip(buffered.iter());
    let whole = following.take_while(|(expected, event)| sequence(event) == *expected).count();
    buffered.truncate(whole);
    if whole > 0 {
        Next::Publish
    } else if version <= cursor.event_sequence {
        Next::UpToDate
    } else {
        Next::Fetch
    }
}

/// The stream's acknowledgement of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acknowledgement {
    /// The message's stream sequence.
    pub stream_sequence: u64,
    /// Whether the stream treated it as a duplicate of an earlier message.
    pub duplicate: bool,
}

impl Cursor {
    /// The cursor after the stream acknowledged the event `event_sequence`, which was sent with
    /// this cursor. `None` if the stream dropped it as a duplicate of a message that it no longer
    /// has.
    #[must_use]
    pub const fn after(self, event_sequence: u64, acknowledged: Acknowledgement) -> Option<Self> {
        let Acknowledgement { stream_sequence, duplicate } = acknowledged;
        if duplicate && stream_sequence <= self.stream_sequence {
            return None;
        }
        Some(Self { event_sequence, stream_sequence })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use uuid::Uuid;

    use super::*;
    use crate::conductor::{Conductor, Registration};
    use crate::machine::{Event, EventRecord};
    use crate::model::ids::{ClusterId, CommandId, Incarnation, NodeId};
    use crate::model::{EventHash, Revision, Timestamp};

    fn event(revision: u64) -> SealedEvent {
        let record = EventRecord {
            revision: Revision(revision),
            subject: Subject::Cluster,
            sequence: revision,
            at: Timestamp::default(),
            actor: String::new(),
            command_id: CommandId::new(Uuid::nil()),
            event: Event::ClusterInitialised {
                cluster_id: ClusterId::new(Uuid::nil()),
                feature_level: crate::model::FeatureLevel::default(),
            },
        };
        SealedEvent { bytes: record.encode(), record, hash: EventHash::default() }
    }

    #[test]
    fn full_backlog_still_tracks_subjects() {
        let mut backlog = Backlog::default();
        for revision in 1..=EVENTS_MAX as u64 + 5 {
            backlog.add(event(revision));
        }
        let taken = backlog.take(1);
        assert_eq!(taken[0].0, Subject::Cluster);
        assert_eq!(taken[0].1.len(), EVENTS_MAX);
        assert!(backlog.is_empty());
        backlog.retry(Subject::Cluster);
        assert_eq!(backlog.take(1), [(Subject::Cluster, Vec::new())]);
    }

    /// A state with these conductors online, and a hundred deleted nodes.
    fn state(conductors: &[&ConductorId]) -> State {
        let online = |id: &&ConductorId| Conductor {
            id: (*id).clone(),
            version: 1,
            registration: Registration {
                incarnation: Incarnation::new(Uuid::nil()),
                conductor_group: String::new(),
                hardware_types: BTreeSet::new(),
                address: String::new(),
                settings: Default::default(),
            },
            online: true,
            since: Timestamp::default(),
            draining: false,
            http_url: None,
            publishes_to: None,
        };
        let mut state = State {
            conductors: conductors.iter().map(|id| ((*id).clone(), online(id))).collect(),
            deleted_nodes: (0..100).map(|n| (NodeId::new(Uuid::from_u128(n)), 1_u64)).collect(),
            ..State::default()
        };
        state.rebuild_rings();
        state
    }

    #[test]
    fn ring_change_queues_only_moved_subjects() {
        let [a, b, c] = ["a", "b", "c"].map(|name| ConductorId::try_new(name).unwrap());
        let (before, now) = (state(&[&a, &b, &c]), state(&[&a, &b]));
        let mut backlog = Backlog::default();
        for conductor in [&a, &b] {
            backlog.note(&now, conductor, Notice::Moved(Box::new(before.clone())));
        }
        let moved: BTreeSet<_> =
            now.subjects().filter(|subject| before.publisher(subject) == Some(&c)).collect();
        assert!(!moved.is_empty());
        assert!(backlog.by_subject.keys().eq(&moved));
    }

    #[test]
    fn next_action_depends_on_cursor() {
        let cursor = Cursor { event_sequence: 3, stream_sequence: 30 };
        let next = |mut buffered: Vec<u64>, version| {
            let next = next(&mut buffered, |sequence| *sequence, cursor, version);
            (next, buffered)
        };
        assert_eq!(next(vec![], 3), (Next::UpToDate, vec![]));
        assert_eq!(next(vec![2, 3], 3), (Next::UpToDate, vec![]));
        assert_eq!(next(vec![3, 4, 5], 5), (Next::Publish, vec![4, 5]));
        assert_eq!(next(vec![3, 4, 6], 6), (Next::Publish, vec![4]));
        assert_eq!(next(vec![5], 5), (Next::Fetch, vec![]));
        assert_eq!(next(vec![], 4), (Next::Fetch, vec![]));
    }

    #[test]
    fn duplicate_advances_cursor_only_if_original_is_stored() {
        let cursor = Cursor { event_sequence: 3, stream_sequence: 30 };
        let after = |stream_sequence, duplicate| {
            cursor.after(4, Acknowledgement { stream_sequence, duplicate })
        };
        let moved = Some(Cursor { event_sequence: 4, stream_sequence: 31 });
        assert_eq!(after(31, false), moved);
        assert_eq!(after(31, true), moved);
        assert_eq!(after(12, true), None);
    }
}
