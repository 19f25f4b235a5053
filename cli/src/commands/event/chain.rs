//! Verifies that no event is missing or altered. Does no I/O, and is deliberately independent of
//! the code that writes the history.

use std::collections::HashMap;
use std::fmt;
use std::num::NonZeroU64;

use bessemer_proto::v1::Event;
use prost_types::Timestamp;
use ring::digest::{Context, SHA256};
use serde::de::IgnoredAny;

use super::record::Record;

/// A malformed `HASH@REVISION`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CheckpointError {
    #[error("`{text}` is not of the form HASH@REVISION")]
    Form { text: String },
    #[error("`{hash}` is not a SHA-256 hash: 64 hexadecimal digits")]
    Hash { hash: String },
}

/// Verifies events in order, from the oldest retained one.
#[derive(Debug, Default)]
pub(crate) struct Chain {
    /// The last pruned event, if any.
    dropped: Option<Witness>,
    revision: u64,
    hash: [u8; 32],
    /// Last sequence of every subject.
    sequences: HashMap<String, u64>,
}

/// A verification failure.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("revision {revision}: {flaw}")]
pub(crate) struct ChainError {
    /// The first revision that cannot be trusted.
    pub revision: u64,
    pub flaw: ChainErrorKind,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ChainErrorKind {
    /// The event does not have the expected revision.
    #[error("it is missing; revision {found} comes instead")]
    Gap { found: u64 },
    /// The record is not JSON, or lacks the common fields.
    #[error("the record cannot be read: {reason}")]
    Unreadable { reason: String },
    /// A field of the message differs from the hashed record.
    #[error("{field} is `{told}` but the record says `{recorded}`")]
    Contradiction { field: &'static str, told: String, recorded: String },
    /// An event of the subject is missing or duplicated.
    #[error("{subject} has sequence {found}, expected {expected}")]
    Sequence { subject: String, found: u64, expected: u64 },
    /// This record or an earlier one was altered.
    #[error("the hash is {told} but the records so far give {computed}")]
    Hash { told: String, computed: String },
    /// The cluster reports the revision, but does not return its event.
    #[error("it is missing, and nothing comes after it")]
    Missing,
    /// The hash differs from the one in a witness.
    #[error("the hash was {witnessed} and is {computed}: history was rewritten")]
    Rewritten { witnessed: String, computed: String },
}

impl Chain {
    /// Starts a chain after a pruned event.
    pub(crate) fn after(dropped: Witness) -> Self {
        let mut hash = [0; 32];
        // An invalid hash fails verification at the next event.
        hex::decode_to_slice(&dropped.hash, &mut hash).ok();
        let revision = dropped.revision;
        Self { dropped: Some(dropped), revision, hash, ..Self::default() }
    }

    pub(crate) fn check(&mut self, event: &Event) -> Result<(), ChainError> {
        let revision = self.revision + 1;
        self.check_at(revision, event).map_err(|flaw| ChainError { revision, flaw })
    }

    fn check_at(&mut self, revision: u64, event: &Event) -> Result<(), ChainErrorKind> {
        if event.revision != revision {
            return Err(ChainErrorKind::Gap { found: event.revision });
        }
        let record = serde_json::from_slice(&event.record)
            .map_err(|error| ChainErrorKind::Unreadable { reason: error.to_string() })?;
        agree(event, &record)?;
        let expected = match self.sequences.get(&event.subject) {
            Some(last) => last + 1,
            None if self.dropped.is_none() => 1,
            // The subject's earlier events may have been pruned.
            None => event.sequence,
        };
        if event.sequence != expected {
            let subject = event.subject.clone();
            return Err(ChainErrorKind::Sequence { subject, found: event.sequence, expected });
        }
        let mut hasher = Context::new(&SHA256);
        hasher.update(&self.hash);
        hasher.update(&event.record);
        let hash = hasher.finish();
        if event.hash != hash.as_ref() {
            let (told, computed) = (hex::encode(&event.hash), hex::encode(hash));
            return Err(ChainErrorKind::Hash { told, computed });
        }
        self.sequences.insert(event.subject.clone(), expected);
        self.revision = revision;
        self.hash.copy_from_slice(hash.as_ref());
        Ok(())
    }

    /// Compares the hash of the last verified event with a witness.
    pub(crate) fn compare(&self, witness: &Witness) -> Result<(), ChainError> {
        let computed = self.tip();
        if witness.hash == computed {
            return Ok(());
        }
        let flaw = ChainErrorKind::Rewritten { witnessed: witness.hash.clone(), computed };
        Err(ChainError { revision: self.revision, flaw })
    }

    /// The error for a missing next event.
    pub(crate) fn missing(&self) -> ChainError {
        ChainError { revision: self.revision + 1, flaw: ChainErrorKind::Missing }
    }

    /// The last pruned event, if any.
    pub(crate) fn dropped(&self) -> Option<&Witness> {
        self.dropped.as_ref()
    }

    /// The first verified revision.
    pub(crate) fn first(&self) -> u64 {
        self.dropped().map_or(0, |dropped| dropped.revision) + 1
    }

    /// The number of verified events.
    pub(crate) fn count(&self) -> u64 {
        self.revision + 1 - self.first()
    }

    /// The last verified revision.
    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// Describes the verified range.
    pub(crate) fn extent(&self) -> String {
        match self.first() {
            1 => format!("{} events", self.count()),
            first => format!("{} events from revision {first} on", self.count()),
        }
    }

    /// Hash of the last verified event, in hexadecimal.
    pub(crate) fn tip(&self) -> String {
        hex::encode(self.hash)
    }
}

/// Compares the message's fields with the record, because only the record is hashed.
fn agree(event: &Event, record: &Record<IgnoredAny>) -> Result<(), ChainErrorKind> {
    fn same<T: PartialEq + fmt::Display>(
        field: &'static str,
        told: T,
        recorded: T,
    ) -> Result<(), ChainErrorKind> {
        if told == recorded {
            return Ok(());
        }
        Err(ChainErrorKind::Contradiction {
            field,
            told: told.to_string(),
            recorded: recorded.to_string(),
        })
    }
    same("revision", event.revision, record.revision)?;
    same("subject", &event.subject, &record.subject)?;
    same("sequence", event.sequence, record.sequence)?;
    same("at", event.at.unwrap_or_default(), instant(record.at))?;
    same("actor", &event.actor, &record.actor)?;
    same("command_id", &event.command_id, &record.command_id)?;
    same("type", &event.r#type, &record.event.kind)
}

/// Converts microseconds since the Unix epoch.
pub(crate) fn instant(micros: u64) -> Timestamp {
    // Both fit: a quotient of u64 by a million, and a remainder below a billion.
    Timestamp { seconds: (micros / 1_000_000) as i64, nanos: (micros % 1_000_000 * 1000) as i32 }
}

/// A revision and its hash, as recorded at an earlier time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Witness {
    /// In lower case hexadecimal.
    pub hash: String,
    pub revision: u64,
}

impl fmt::Display for Witness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.hash, self.revision)
    }
}

impl std::str::FromStr for Witness {
    type Err = CheckpointError;

    fn from_str(text: &str) -> Result<Self, CheckpointError> {
        let wrong = || CheckpointError::Form { text: text.to_string() };
        let (hash, revision) = text.split_once('@').ok_or_else(wrong)?;
        let bytes = hex::decode(hash).map_err(|_| wrong())?;
        if bytes.len() != 32 {
            return Err(CheckpointError::Hash { hash: hash.to_string() });
        }
        // No event is at revision 0, so nothing would be compared.
        let revision: NonZeroU64 = revision.parse().map_err(|_| wrong())?;
        Ok(Self { hash: hex::encode(bytes), revision: revision.get() })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use sha2::{Digest, Sha256};

    use super::*;

    /// Events as a cluster would send them, with two subjects.
    fn history(length: u64) -> Vec<Event> {
        let mut hash = [0; 32];
        let mut events = Vec::new();
        for revision in 1..=length {
            let (subject, sequence) = match revision {
                1 => ("cluster".to_owned(), 1),
                _ => (format!("node/{}", revision % 2), revision / 2),
            };
            let record = json!({
                "revision": revision, "subject": subject, "sequence": sequence,
                "at": 1_700_000_000_000_000 + revision, "actor": "ada", "command_id": "c",
                "event": {"type": "node.deleted", "data": {}},
            });
            let record = serde_json::to_vec(&record).unwrap();
            hash = Sha256::new().chain_update(hash).chain_update(&record).finalize().into();
            events.push(Event {
                revision,
                subject,
                sequence,
                at: Some(instant(1_700_000_000_000_000 + revision)),
                actor: "ada".into(),
                command_id: "c".into(),
                r#type: "node.deleted".into(),
                record: record.into(),
                hash: hash.to_vec().into(),
                masked: false,
            });
        }
        events
    }

    fn verify(events: &[Event]) -> Result<Chain, ChainError> {
        let mut chain = Chain::default();
        for event in events {
            chain.check(event)?;
        }
        Ok(chain)
    }

    fn flaw(events: &[Event], at: u64) -> ChainErrorKind {
        let broken = verify(events).unwrap_err();
        assert_eq!(broken.revision, at);
        broken.flaw
    }

    #[test]
    fn verifies_intact_history() {
        let events = history(9);
        let chain = verify(&events).unwrap();
        assert_eq!(chain.revision(), 9);
        assert_eq!(chain.tip(), hex::encode(&events[8].hash));
    }

    #[test]
    fn locates_flipped_bit() {
        let mut events = history(9);
        let text = String::from_utf8(events[4].record.to_vec()).unwrap();
        events[4].record = text.replace(r#""data":{}"#, r#""data":{"a":1}"#).into();
        assert!(matches!(flaw(&events, 5), ChainErrorKind::Hash { .. }));
    }

    #[test]
    fn detects_rehashed_record_at_next_event() {
        let mut events = history(9);
        let text = String::from_utf8(events[4].record.to_vec()).unwrap();
        let record = text.replace(r#""data":{}"#, r#""data":{"a":1}"#);
        let before = events[3].hash.clone();
        let hash = Sha256::new().chain_update(before).chain_update(&record).finalize();
        events[4].record = record.into();
        events[4].hash = hash.to_vec().into();
        assert!(matches!(flaw(&events, 6), ChainErrorKind::Hash { .. }));
    }

    #[test]
    fn reports_missing_event_as_gap() {
        let mut events = history(9);
        events.remove(3);
        assert_eq!(flaw(&events, 4), ChainErrorKind::Gap { found: 5 });
    }

    #[test]
    fn reports_missing_start_as_gap() {
        assert_eq!(flaw(&history(9)[1..], 1), ChainErrorKind::Gap { found: 2 });
    }

    #[test]
    fn verifies_pruned_history_from_previous_hash() {
        let events = history(9);
        let before = Witness { hash: hex::encode(&events[3].hash), revision: 4 };
        let mut chain = Chain::after(before.clone());
        events[4..].iter().for_each(|event| chain.check(event).unwrap());
        assert_eq!(chain.extent(), "5 events from revision 5 on");
        let other = Witness { hash: "no hash".into(), ..before };
        let broken = Chain::after(other).check(&events[4]).unwrap_err();
        assert!(matches!(broken.flaw, ChainErrorKind::Hash { .. }), "{broken}");
    }

    #[test]
    fn fields_that_are_not_hashed_must_agree_with_the_record() {
        type Tamper = fn(&mut Event);
        let tampers: [(&str, Tamper); 5] = [
            ("subject", |event| event.subject = "node/9".into()),
            ("at", |event| event.at = None),
            ("actor", |event| event.actor = "mallory".into()),
            ("command_id", |event| event.command_id = "d".into()),
            ("type", |event| event.r#type = "node.created".into()),
        ];
        for (name, tamper) in tampers {
            let mut events = history(4);
            tamper(&mut events[2]);
            match flaw(&events, 3) {
                ChainErrorKind::Contradiction { field, .. } => assert_eq!(field, name),
                other => panic!("{name}: {other}"),
            }
        }
    }

    #[test]
    fn detects_sequence_gap_despite_valid_hashes() {
        let mut events = history(2);
        let text = String::from_utf8(events[1].record.to_vec()).unwrap();
        let record = text.replace(r#""sequence":1"#, r#""sequence":2"#);
        let hash = Sha256::new().chain_update(&events[0].hash).chain_update(&record).finalize();
        events[1].sequence = 2;
        events[1].record = record.into();
        events[1].hash = hash.to_vec().into();
        let expected = ChainErrorKind::Sequence { subject: "node/0".into(), found: 2, expected: 1 };
        assert_eq!(flaw(&events, 2), expected);
    }

    #[test]
    fn reports_unreadable_record() {
        let mut events = history(3);
        events[1].record = b"not json".to_vec().into();
        assert!(matches!(flaw(&events, 2), ChainErrorKind::Unreadable { .. }));
    }

    #[test]
    fn detects_rewritten_history_by_witness() {
        let mut chain = verify(&history(5)).unwrap();
        let witness = Witness { hash: chain.tip(), revision: 5 };
        assert_eq!(chain.compare(&witness), Ok(()));
        chain.hash[0] ^= 1;
        assert!(matches!(
            chain.compare(&witness).unwrap_err().flaw,
            ChainErrorKind::Rewritten { .. }
        ));
    }

    #[test]
    fn parses_witness() {
        let hash = "AB".repeat(32);
        let witness: Witness = format!("{hash}@17").parse().unwrap();
        assert_eq!(witness, Witness { hash: hash.to_lowercase(), revision: 17 });
        for wrong in ["", "17", "@17", "abcd@17"] {
            wrong.parse::<Witness>().unwrap_err();
        }
        for wrong in ["", "x", "0"] {
            format!("{hash}@{wrong}").parse::<Witness>().unwrap_err();
        }
    }
}
