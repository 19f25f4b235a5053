//! Turns the bytes that a console prints into lines of a log.

use bessemer_domain::model::ids::NodeId;
use bessemer_domain::site::settings;
use bessemer_domain::{State, Timestamp};

use crate::cluster::replica::Replica;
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

/// The log to which a console goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Destination {
    /// That of the operation, while an agent or installer runs.
    Operation,
    /// That of the deployed system, which began at this time.
    System(Timestamp),
}

impl Destination {
    /// A tenant's own system is recorded only at its request, and never in an operation's log.
    pub(super) fn of(state: &State, id: NodeId) -> Option<Self> {
        let node = state.node(id)?;
        if node.shows_own_system() {
            return state
                .console_log_since(id)
                .filter(|_| node.asks_for_console_log())
                .map(Self::System);
        }
        let is_recorded = state.site().setting(settings::RECORD_CONSOLES) == Some(true);
        (is_recorded && (node.expects_agent() || node.expects_installer()))
            .then_some(Self::Operation)
    }
}

pub(super) struct Transcript {
    logs: Logs,
    replica: Replica,
    node: NodeId,
    destination: Option<Destination>,
    /// Whether the output may come from the BMC's own shell, which no tenant may read.
    may_be_shell: bool,
    splitter: Splitter,
}

impl Transcript {
    pub(super) fn new(logs: Logs, replica: Replica, node: NodeId, may_be_shell: bool) -> Self {
        Self { logs, replica, node, destination: None, may_be_shell, splitter: Splitter::default() }
    }

    pub(super) fn push(&mut self, printed: &[u8]) {
        let destination = self.replica.look(|state| Destination::of(state, self.node));
        if std::mem::replace(&mut self.destination, destination) != destination {
            // The unfinished line is another system's.
            self.splitter = Splitter::default();
        }
        for line in printed.iter().filter_map(|byte| self.splitter.push(*byte)) {
            match destination {
                Some(Destination::Operation) => self.logs.append(self.node, Source::Console, &line),
                Some(Destination::System(since)) if !self.may_be_shell => {
                    self.logs.append_to_console(self.node, since, &line);
                }
                Some(Destination::System(_)) | None => {}
            }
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
