//! An exported history: an event a line, each its hash and its record as it is stored, byte for byte.
//!
//! ```text
//! {"hash":"5f70bf18…","record":{"revision":1,"subject":"cluster",…}}
//! ```
//!
//! Where the oldest events were kept no more, a line before them names the last of those: `{"after":"HASH@REVISION"}`.
//!
//! A first line `{"version":N}` names the format. Version 1 is written without it, because programs that check the hashes
//! cut every line at fixed places.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use super::chain::{Witness, instant};
use super::record::Record;
use crate::failure::Failure;
use crate::files::input;
use bessemer_proto::v1::Event;
use bessemer_wire::format_version::FormatVersion;

/// Longest line: more than the largest event.
const LINE_BYTES_MAX: u64 = 64 << 20;

/// What stands before the hash, between it and the record, and behind the record. Always the same: a parser that read
/// the line as JSON would not give back the bytes that were hashed.
const FRAME: [&str; 3] = ["{\"hash\":\"", "\",\"record\":", "}\n"];

/// What stands before and behind the event that the first one follows.
const DROPPED_FRAME: [&str; 2] = ["{\"after\":\"", "\"}\n"];

/// The first line of a history that does not begin with revision 1.
pub(super) fn dropped_line(dropped: &Witness) -> Vec<u8> {
    let [before, behind] = DROPPED_FRAME;
    format!("{before}{dropped}{behind}").into_bytes()
}

/// An event's line, with its end.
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

    /// The next event; none at the end.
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

    /// What the first event follows, if older ones were kept no more. Told once, with that event.
    pub(super) fn take_dropped(&mut self) -> Option<Witness> {
        self.dropped.take()
    }

    fn wrong(&self, error: &dyn std::fmt::Display) -> Failure {
        let (path, line) = (self.path.display(), self.number);
        Failure::failed(format!("{path}, line {line}: {error}"))
            .hint("only what `bessemer event export` wrote can be read")
    }
}

fn parse_dropped(line: &str) -> Option<Witness> {
    let [before, behind] = DROPPED_FRAME;
    line.strip_prefix(before)?.strip_suffix(behind)?.parse().ok()
}

fn parse(line: &str) -> Result<Event, String> {
    let [before, between, behind] = FRAME;
    let (hash, bytes) = line
        .strip_prefix(before)
        .and_then(|line| line.strip_suffix(behind)?.split_once(between))
        .ok_or("it is cut off, or not of the form {\"hash\":\"…\",\"record\":{…}}")?;
    let hash = hex::decode(hash).map_err(|error| format!("the hash cannot be read: {error}"))?;
    let record: Record = serde_json::from_str(bytes)
        .map_err(|error| format!("the record cannot be read: {}", input::without_value(&error)))?;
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
    fn a_line_gives_back_the_very_bytes_that_were_hashed() {
        let record = r#"{"revision":7,"subject":"node/1","sequence":2,"at":1700000000000001,"actor":"a\"b","command_id":"c","event":{"type":"node.deleted","data":{"n":1.0,"e":1e2}}}"#;
        let text = format!("{{\"hash\":\"00ff\",\"record\":{record}}}\n");
        let event = parse(&text).unwrap();
        assert_eq!(event.record, record.as_bytes());
        assert_eq!((event.revision, event.sequence, event.actor.as_str()), (7, 2, "a\"b"));
        assert_eq!(line(&event), text.as_bytes());
    }

    #[test]
    fn the_line_before_a_history_that_begins_late_is_read_again() {
        let dropped = Witness { hash: "0f".repeat(32), revision: 7 };
        let line = String::from_utf8(dropped_line(&dropped)).unwrap();
        assert_eq!(parse_dropped(&line), Some(dropped));
        assert_eq!(parse_dropped("{\"hash\":\"00\",\"record\":{}}\n"), None);
    }

    #[test]
    fn what_is_no_line_is_refused() {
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
