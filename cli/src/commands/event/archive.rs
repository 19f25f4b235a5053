//! The export format: one event per line, with its hash and the exact bytes of its stored record.
//!
//! ```text
//! {"hash":"5f70bf18…","record":{"revision":1,"subject":"cluster",…}}
//! ```
//!
//! If the oldest events were pruned, a line before the events names the last pruned one:
//! `{"after":"HASH@REVISION"}`.
//!
//! A first line `{"version":N}` names the format. Version 1 is written without it, because programs
//! that check the hashes cut every line at fixed offsets.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use bessemer_proto::v1::Event;
use bessemer_wire::format_version::FormatVersion;

use super::chain::{Witness, instant};
use super::record::Record;
use crate::failure::Failure;
use crate::files::input;

/// Exceeds the size of the largest event.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// The fixed text before the hash, between hash and record, and after the record. Parsing the line
/// as JSON would not preserve the bytes that were hashed.
const FRAME: [&str; 3] = ["{\"hash\":\"", "\",\"record\":", "}\n"];

/// The fixed text around the reference to the last pruned event.
const DROPPED_FRAME: [&str; 2] = ["{\"after\":\"", "\"}\n"];

/// A line that is no exported event.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LineError {
    #[error("it is cut off, or not of the form {{\"hash\":\"…\",\"record\":{{…}}}}")]
    Frame,
    #[error("the hash cannot be read: {error}")]
    Hash { error: hex::FromHexError },
    #[error("the record cannot be read: {cause}")]
    Record { cause: String },
}

/// The first line of a history that does not begin with revision 1.
pub(super) fn dropped_line(dropped: &Witness) -> Vec<u8> {
    let [before, behind] = DROPPED_FRAME;
    format!("{before}{dropped}{behind}").into_bytes()
}

/// An event's line, including the newline.
pub(super) fn line(event: &Event) -> Vec<u8> {
    let [before, between, behind] = FRAME.map(str::as_bytes);
    [before, hex::encode(&event.hash).as_bytes(), between, &event.record, behind].concat()
}

/// Reads the events of a file.
pub(super) struct Archive {
    path: PathBuf,
    lines: BufReader<File>,
    number: u64,
    /// The number of the first line after the version.
    first_line: u64,
    dropped: Option<Witness>,
}

impl Archive {
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let file = File::open(path).map_err(|error| {
            Failure::refused(format!("cannot read {}: {error}", path.display()))
        })?;
        Ok(Self {
            path: path.to_owned(),
            lines: BufReader::new(file),
            number: 0,
            first_line: 1,
            dropped: None,
        })
    }

    /// Returns `None` at the end of the file.
    pub(super) fn next(&mut self) -> Result<Option<Event>, Failure> {
        let mut text = String::new();
        self.number += 1;
        let read = (&mut self.lines)
            .take(LINE_BYTES_MAX)
            .read_line(&mut text)
            .map_err(|error| self.wrong(&error))?;
        if read == 0 {
            return Ok(None);
        }
        if read as u64 == LINE_BYTES_MAX {
            let (path, line) = (self.path.display(), self.number);
            return Err(Failure::refused(format!(
                "{path}, line {line} is longer than the limit of {LINE_BYTES_MAX} bytes"
            )));
        }
        if let Some(version) = text.strip_prefix("{\"version\":").filter(|_| self.number == 1) {
            let version = version.trim_end().trim_end_matches('}');
            serde_json::from_str::<FormatVersion<1>>(version)
                .map_err(|error| self.wrong(&input::without_value(&error)))?;
            self.first_line += 1;
            return self.next();
        }
        if self.number == self.first_line {
            self.dropped = parse_dropped(&text);
            if self.dropped.is_some() {
                return self.next();
            }
        }
        parse(&text).map(Some).map_err(|error| self.wrong(&error))
    }

    /// The last pruned event, if any. Available once, after the first event has been read.
    pub(super) fn take_dropped(&mut self) -> Option<Witness> {
        self.dropped.take()
    }

    fn wrong(&self, error: &dyn std::fmt::Display) -> Failure {
        let (path, line) = (self.path.display(), self.number);
        Failure::failed(format!("{path}, line {line}: {error}"))
            .hint("give a file from `bessemer event export`")
    }
}

fn parse_dropped(line: &str) -> Option<Witness> {
    let [before, behind] = DROPPED_FRAME;
    line.strip_prefix(before)?.strip_suffix(behind)?.parse().ok()
}

pub(crate) fn parse(line: &str) -> Result<Event, LineError> {
    let [before, between, behind] = FRAME;
    let (hash, bytes) = line
        .strip_prefix(before)
        .and_then(|line| line.strip_suffix(behind)?.split_once(between))
        .ok_or(LineError::Frame)?;
    let hash = hex::decode(hash).map_err(|error| LineError::Hash { error })?;
    let record: Record = serde_json::from_str(bytes)
        .map_err(|error| LineError::Record { cause: input::without_value(&error) })?;
    Ok(Event {
        revision: record.revision,
        subject: record.subject,
        sequence: record.sequence,
        at: Some(instant(record.at)),
        actor: record.actor,
        command_id: record.command_id,
        r#type: record.event.kind,
        record: bytes.as_bytes().to_vec().into(),
        hash: hash.into(),
        masked: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_hashed_bytes() {
        let record = r#"{"revision":7,"subject":"node/1","sequence":2,"at":1700000000000001,"actor":"a\"b","command_id":"c","event":{"type":"node.deleted","data":{"n":1.0,"e":1e2}}}"#;
        let text = format!("{{\"hash\":\"00ff\",\"record\":{record}}}\n");
        let event = parse(&text).unwrap();
        assert_eq!(event.record, record.as_bytes());
        assert_eq!((event.revision, event.sequence, event.actor.as_str()), (7, 2, "a\"b"));
        assert_eq!(line(&event), text.as_bytes());
    }

    #[test]
    fn round_trips_pruned_history_marker() {
        let dropped = Witness { hash: "0f".repeat(32), revision: 7 };
        let line = String::from_utf8(dropped_line(&dropped)).unwrap();
        assert_eq!(parse_dropped(&line), Some(dropped));
        assert_eq!(parse_dropped("{\"hash\":\"00\",\"record\":{}}\n"), None);
    }

    #[test]
    fn rejects_malformed_lines() {
        for wrong in [
            "",
            "{}\n",
            "{\"hash\":\"00\",\"record\":{}}",
            "{\"hash\":\"0g\",\"record\":{}}\n",
            "{\"hash\":\"00\",\"record\":7}\n",
        ] {
            parse(wrong).unwrap_err();
        }
    }
}
