//! The text form of an operation's log.

use bessemer_proto::v1::LogLine;

use crate::time;

/// The sources of lines.
pub const SOURCES: [&str; 5] = ["conductor", "bmc", "agent", "kernel", "console"];

/// One line of text for each.
pub fn to_text<'a>(lines: impl IntoIterator<Item = &'a LogLine>) -> String {
    let line = |line: &LogLine| {
        let at = line.at.as_ref().map(|at| time::from_proto(at).to_string()).unwrap_or_default();
        format!("{at} {:<9} {}\n", line.source, line.text)
    };
    lines.into_iter().map(line).collect()
}
