//! A bounded copy of a process's latest log lines, which an agent sends to its conductor.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::OnceLock;
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};

/// Two full buffers fit into one message to a conductor.
const BYTES_MAX: usize = 256 * 1024;

/// The memory and the framing of a line, beside its text.
const LINE_OVERHEAD_BYTES: usize = 16;

const LINE_BYTES_MAX: usize = 2000;

static COPY: OnceLock<Mutex<RecentLines>> = OnceLock::new();

/// Lines with their times. The oldest are dropped when the buffer is full.
#[derive(Debug, Default)]
pub struct RecentLines {
    lines: VecDeque<(Instant, String)>,
    bytes: usize,
    dropped: usize,
}

impl RecentLines {
    /// Adds a line, or the start of a long one.
    pub fn push(&mut self, at: Instant, line: &str) {
        let line = &line[..line.floor_char_boundary(LINE_BYTES_MAX)];
        self.bytes += line.len() + LINE_OVERHEAD_BYTES;
        self.lines.push_back((at, line.to_owned()));
        while self.bytes > BYTES_MAX
            && let Some((_, oldest)) = self.lines.pop_front()
        {
            self.bytes -= oldest.len() + LINE_OVERHEAD_BYTES;
            self.dropped += 1;
        }
    }

    /// Empties the buffer. The first line says how many were dropped, if any were.
    pub fn take(&mut self) -> Vec<(Instant, String)> {
        let Self { lines, dropped, .. } = std::mem::take(self);
        let first = lines.front().filter(|_| dropped > 0);
        let gap = first.map(|(at, _)| (*at, format!("({dropped} lines were dropped)")));
        gap.into_iter().chain(lines).collect()
    }
}

/// Makes a later [`super::init`] keep a copy of the log for [`take_recent`].
pub fn keep_recent() {
    COPY.get_or_init(Mutex::default);
}

/// The lines that were logged since the previous call. Empty without [`keep_recent`].
#[must_use]
pub fn take_recent() -> Vec<(Instant, String)> {
    copy().map(|mut lines| lines.take()).unwrap_or_default()
}

fn copy() -> Option<MutexGuard<'static, RecentLines>> {
    Some(COPY.get()?.lock())
}

pub(super) fn is_kept() -> bool {
    COPY.get().is_some()
}

/// Takes one log record with each write.
pub(super) struct Writer;

impl Write for Writer {
    fn write(&mut self, record: &[u8]) -> io::Result<usize> {
        if let Some(mut lines) = copy() {
            lines.push(Instant::now(), String::from_utf8_lossy(record).trim());
        }
        Ok(record.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_buffer_keeps_the_latest_lines_and_counts_the_others() {
        let mut recent = RecentLines::default();
        for number in 0..1000 {
            recent.push(Instant::now(), &format!("{number:<1008}"));
        }
        let lines = recent.take();
        assert_eq!(lines[0].1, "(744 lines were dropped)");
        assert_eq!(lines[256].1.trim(), "999");
        assert_eq!(recent.take(), []);
    }
}
