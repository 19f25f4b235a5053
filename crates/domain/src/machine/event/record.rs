//! Event records: their position in the history, their encoding, and the hash chain that makes the
//! history tamper-evident.

use std::io::{self, Write};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::disk::erasure::ChainedReport;
use crate::machine::{Event, Subject};
use crate::model::ids::CommandId;
use crate::model::{EventHash, Revision, Timestamp};

/// An event with its metadata.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EventRecord {
    /// The event's position in the cluster's history.
    pub revision: Revision,
    /// The resource that the event is about.
    pub subject: Subject,
    /// The position in the subject's history, gapless from 1. It is the subject's new version.
    pub sequence: u64,
    /// When the command that caused the event was received.
    pub at: Timestamp,
    /// The sender of that command. A rollout's actions are attributed to its creator.
    pub actor: String,
    /// The id of that command.
    pub command_id: CommandId,
    /// The event's type and data.
    pub event: Event,
}

/// Most records are shorter.
const RECORD_BYTES_USUAL: usize = 512;

impl EventRecord {
    /// The bytes that are stored, hashed and published: one JSON object.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(RECORD_BYTES_USUAL);
        self.write(&mut bytes).expect("records hold only strings, numbers and string-keyed maps");
        bytes
    }

    /// Writes the same bytes as `Serialize`, but skips the escaping scan for names and ids, which
    /// are half of a record.
    fn write(&self, out: &mut Vec<u8>) -> io::Result<()> {
        let Self { revision, subject, sequence, at, actor, command_id, event } = self;
        out.write_all(br#"{"revision":"#)?;
        serde_json::to_writer(&mut *out, revision)?;
        out.write_all(br#","subject":"#)?;
        if let Some(id) = subject.uuid() {
            out.push(b'"');
            out.write_all(subject.into_str().as_bytes())?;
            out.push(b'/');
            put_uuid(out, id);
            out.push(b'"');
        } else {
            serde_json::to_writer(&mut *out, subject)?;
        }
        out.write_all(br#","sequence":"#)?;
        serde_json::to_writer(&mut *out, sequence)?;
        out.write_all(br#","at":"#)?;
        serde_json::to_writer(&mut *out, at)?;
        out.write_all(br#","actor":"#)?;
        serde_json::to_writer(&mut *out, actor)?;
        out.write_all(br#","command_id":""#)?;
        put_uuid(out, command_id.as_uuid());
        out.write_all(br#"","event":"#)?;
        serde_json::to_writer(&mut *out, event)?;
        out.write_all(b"}")
    }

    /// The subject of stored bytes, without decoding the rest.
    ///
    /// # Errors
    /// As [`Self::decode`].
    pub fn subject_of(bytes: &[u8]) -> Result<Subject, serde_json::Error> {
        // `write` starts a record with `{"revision":1,"subject":"node/…"`.
        let text = bytes.split(|byte| *byte == b'"').nth(5).filter(|text| !text.contains(&b'\\'));
        match text.and_then(|text| std::str::from_utf8(text).ok()?.parse().ok()) {
            Some(subject) => Ok(subject),
            None => Self::decode(bytes).map(|record| record.subject),
        }
    }

    /// Decodes stored bytes.
    ///
    /// # Errors
    /// If the bytes are not a record that this version knows: a newer version wrote them, or the
    /// disk is damaged.
    pub fn decode(bytes: &[u8]) -> Result<Self, serde_json::Error> {
        // One check of all bytes for UTF-8 is faster than one for each string.
        serde_json::from_str(str::from_utf8(bytes).map_err(serde::de::Error::custom)?)
    }
}

fn put_uuid(out: &mut Vec<u8>, id: Uuid) {
    out.extend_from_slice(id.hyphenated().encode_lower(&mut Uuid::encode_buffer()).as_bytes());
}

/// A record with its encoding and its hash in the chain.
#[derive(Debug, Clone, PartialEq)]
pub struct SealedEvent {
    /// The decoded record.
    pub record: EventRecord,
    /// The encoded record, which `hash` covers.
    pub bytes: Vec<u8>,
    /// The hash of `bytes`, chained to the previous event's hash.
    pub hash: EventHash,
}

impl EventRecord {
    /// The erase report in the event, if it has one. `hash` is the event's.
    #[must_use]
    pub fn erase_report(&self, hash: EventHash) -> Option<ChainedReport> {
        let Event::ErasureRecorded { report } = &self.event else { return None };
        Some(ChainedReport {
            report: Arc::clone(report),
            at: self.at,
            revision: self.revision,
            hash,
            is_outdated: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn encode_matches_serde(
            subject in "cluster|conductor/[a-z.]{1,9}|(node|port|rollout)/[0-9a-f]{32}",
            actor in "(?s).*",
            (revision, sequence, micros, id) in any::<(u64, u64, u64, u128)>(),
        ) {
            let record = EventRecord {
                revision: Revision(revision),
                subject: subject.parse().unwrap(),
                sequence,
                at: Timestamp::from_micros(micros),
                event: Event::PowerFailed { message: actor.clone() },
                actor,
                command_id: CommandId::new(Uuid::from_u128(id)),
            };
            prop_assert_eq!(record.encode(), serde_json::to_vec(&record).unwrap());
        }
    }
}
