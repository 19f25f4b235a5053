//! The text form of an operation's log.

use bessemer_proto::v1::LogLine;

use crate::quantity;

/// The sources of lines.
pub const SOURCES: [&str; 5] = ["conductor", "bmc", "agent", "kernel", "console"];

/// One line of text for each.
pub fn to_text<'a>(lines: impl IntoIterator<Item = &'a LogLine>) -> String {
    let line = |line: &LogLine| {
        format!("{:<24} {:<9} {}\n", quantity::instant(line.at.as_ref()), line.source, line.text)
    };
    lines.into_iter().map(line).collect()
}
