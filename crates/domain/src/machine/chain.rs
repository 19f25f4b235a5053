//! Verifies the hash chain: no event is missing, duplicated, reordered or altered.

use std::collections::HashMap;

use crate::machine::{EventRecord, Subject, Tip};
use crate::model::{EventHash, Revision};

/// A defect found in an event history.
#[derive(Debug, thiserror::Error)]
pub enum BrokenChain {
    /// A revision is missing, duplicated or out of order.
    #[error("event {found} follows event {after}; {} was expected", after.next())]
    Revision {
        /// The previous event's revision.
        after: Revision,
        /// The revision that followed it.
        found: Revision,
    },
    /// This event or an earlier one was altered.
    #[error("event {revision} has hash {found}; its record and the event before give {expected}")]
    Hash {
        /// The event's revision.
        revision: Revision,
        /// The computed hash.
        expected: EventHash,
        /// The stored hash.
        found: EventHash,
    },
    /// A subject's sequence numbers are not consecutive.
    #[error("event {revision} is number {found} of {subject}; {expected} was expected")]
    Sequence {
        /// The event's revision.
        revision: Revision,
        /// The event's subject.
        subject: Subject,
        /// The subject's next sequence number.
        expected: u64,
        /// The stored sequence number.
        found: u64,
    },
    /// A record cannot be decoded.
    #[error("the event after {after} cannot be read")]
    Record {
        /// The previous event's revision.
        after: Revision,
        /// The decoding error.
        source: serde_json::Error,
    },
}

/// Verifies a history one event at a time, from the first retained event.
#[derive(Debug, Default)]
pub struct ChainVerifier {
    /// The last revision that is no longer retained.
    dropped: Revision,
    tip: Tip,
    sequences: HashMap<Subject, u64>,
}

impl ChainVerifier {
    /// A verifier for a history that starts after `dropped`. Use `default` for a complete one.
    #[must_use]
    pub fn after(dropped: Tip) -> Self {
        Self { dropped: dropped.revision, tip: dropped, sequences: HashMap::new() }
    }

    /// The last verified event.
    #[must_use]
    pub const fn tip(&self) -> Tip {
        self.tip
    }

    /// Verifies the next event, given its record's bytes and its stored hash.
    ///
    /// # Errors
    /// If the event does not continue the chain. The verifier then does not advance.
    pub fn take(&mut self, record: &[u8], found: EventHash) -> Result<EventRecord, BrokenChain> {
        let after = self.tip.revision;
        let expected = self.tip.hash.chain(record);
        let decoded =
            EventRecord::decode(record).map_err(|source| BrokenChain::Record { after, source })?;
        let revision = decoded.revision;
        if revision != after.next() {
            return Err(BrokenChain::Revision { after, found: revision });
        }
        if found != expected {
            return Err(BrokenChain::Hash { revision, expected, found });
        }
        let expected = match self.sequences.get(&decoded.subject) {
            Some(last) => last.wrapping_add(1),
            None if self.dropped == Revision(0) => 1,
            // The subject's earlier events may have been dropped.
            None => decoded.sequence,
        };
        if decoded.sequence != expected {
            return Err(BrokenChain::Sequence {
                revision,
                subject: decoded.subject,
                expected,
                found: decoded.sequence,
            });
        }
        self.sequences.insert(decoded.subject.clone(), expected);
        self.tip = Tip { revision, hash: found };
        Ok(decoded)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::machine::Event;
    use crate::model::Timestamp;
    use crate::model::ids::{ClusterId, CommandId};

    fn history(sequences: &[u64]) -> Vec<(Vec<u8>, EventHash)> {
        let mut hash = EventHash::default();
        let event = |(n, sequence): (u64, &u64)| {
            let record = EventRecord {
                revision: Revision(n),
                subject: Subject::Cluster,
                sequence: *sequence,
                at: Timestamp::from_micros(n),
                actor: "test".to_owned(),
                command_id: CommandId::new(Uuid::nil()),
                event: Event::ClusterInitialised {
                    cluster_id: ClusterId::new(Uuid::nil()),
                    feature_level: crate::model::FeatureLevel::default(),
                },
            };
            let bytes = record.encode();
            hash = hash.chain(&bytes);
            (bytes, hash)
        };
        (1..).zip(sequences).map(event).collect()
    }

    fn verify<'a>(
        events: impl IntoIterator<Item = &'a (Vec<u8>, EventHash)>,
    ) -> Result<Tip, BrokenChain> {
        let mut verifier = ChainVerifier::default();
        for (record, hash) in events {
            verifier.take(record, *hash)?;
        }
        Ok(verifier.tip())
    }

    #[test]
    fn verify_accepts_intact_history() {
        let events = history(&[1, 2, 3]);
        assert_eq!(verify(&events).unwrap(), Tip { revision: Revision(3), hash: events[2].1 });
    }

    #[test]
    fn verify_continues_from_last_dropped_event() {
        let events = history(&[1, 2, 3, 4, 6]);
        let mut verifier = ChainVerifier::after(Tip { revision: Revision(2), hash: events[1].1 });
        for (record, hash) in &events[2..4] {
            verifier.take(record, *hash).unwrap();
        }
        let broken = verifier.take(&events[4].0, events[4].1).unwrap_err();
        assert!(matches!(broken, BrokenChain::Sequence { expected: 5, found: 6, .. }), "{broken}");
        let other = Tip { revision: Revision(2), hash: events[0].1 };
        let broken = ChainVerifier::after(other).take(&events[2].0, events[2].1).unwrap_err();
        assert!(matches!(broken, BrokenChain::Hash { revision: Revision(3), .. }), "{broken}");
    }

    #[test]
    fn verify_detects_missing_duplicated_or_reordered_event() {
        let events = history(&[1, 2, 3]);
        for wrong in [vec![0, 2], vec![0, 0, 1, 2], vec![1, 0, 2], vec![1]] {
            let broken = verify(wrong.iter().map(|at| &events[*at])).unwrap_err();
            assert!(matches!(broken, BrokenChain::Revision { .. }), "{wrong:?}: {broken}");
        }
    }

    #[test]
    fn verify_detects_altered_event() {
        let mut events = history(&[1, 2, 3]);
        let altered = String::from_utf8(events[1].0.clone()).unwrap().replace("test", "tess");
        events[1].0 = altered.into_bytes();
        let broken = verify(&events).unwrap_err();
        assert!(matches!(broken, BrokenChain::Hash { revision: Revision(2), .. }), "{broken}");
    }

    #[test]
    fn verify_detects_gap_in_subject_sequence() {
        let broken = verify(&history(&[1, 3])).unwrap_err();
        assert!(matches!(broken, BrokenChain::Sequence { expected: 2, found: 3, .. }), "{broken}");
    }

    #[test]
    fn verify_detects_undecodable_record() {
        let mut events = history(&[1, 2]);
        events[1].0.truncate(9);
        let broken = verify(&events).unwrap_err();
        assert!(matches!(broken, BrokenChain::Record { after: Revision(1), .. }), "{broken}");
    }
}
