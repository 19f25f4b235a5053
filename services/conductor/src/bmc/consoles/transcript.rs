//! Turns the bytes that a console prints into lines of a log.

use bessemer_domain::model::ids::NodeId;

use crate::logs::{Logs, Source};

/// Firmware draws whole screens without a line break.
const LINE_BYTES_MAX: usize = 500;

const ESCAPE: u8 = 0x1b;

/// Splits bytes into lines, without the terminal's control sequences.
#[derive(Debug, Default)]
struct Splitter {
    line: Vec<u8>,
    /// The length of the escape sequence that has begun.
    escaped: Option<usize>,
}

impl Splitter {
    fn push(&mut self, byte: u8) -> Option<String> {
        match (self.escaped, byte) {
            (_, b'\n' | b'\r') => return self.take(),
            (_, ESCAPE) => self.escaped = Some(0),
            (Some(0), b'[' | b'(') | (Some(1..), b' '..=b'?') => {
                self.escaped = self.escaped.map(|it| it + 1)
            }
            (Some(_), _) => {
                self.escaped = None;
                // A move of the cursor separates words.
                self.line.extend((byte == b'H').then_some(b' '));
            }
            (None, _) => self.line.push(byte),
        }
        if self.line.len() >= LINE_BYTES_MAX { self.take() } else { None }
    }

    fn take(&mut self) -> Option<String> {
        let Self { line, .. } = std::mem::take(self);
        Some(String::from_utf8_lossy(&line).into_owned()).filter(|it| !it.trim().is_empty())
    }
}

pub(super) struct Transcript {
    logs: Logs,
    node: NodeId,
    splitter: Splitter,
}

impl Transcript {
    pub(super) fn new(logs: Logs, node: NodeId) -> Self {
        Self { logs, node, splitter: Splitter::default() }
    }

    pub(super) fn push(&mut self, printed: &[u8]) {
        for line in printed.iter().filter_map(|byte| self.splitter.push(*byte)) {
            self.logs.append(self.node, Source::Console, &line);
        }
    }

    /// Logs an unfinished line, such as a prompt at which the machine waits.
    pub(super) fn flush(&mut self) {
        self.push(b"\n");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_sequences_and_empty_lines_are_left_out() {
        let mut splitter = Splitter::default();
        let printed = b"\x1b[2J\x1b[1;37mNo boot\x1b[02;10Hdevice\x1b[0m\r\n\r\nPress F1\n";
        let lines: Vec<_> = printed.iter().filter_map(|byte| splitter.push(*byte)).collect();
        assert_eq!(lines, ["No boot device", "Press F1"]);
    }
}
