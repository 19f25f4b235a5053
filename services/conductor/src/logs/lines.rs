//! The lines of one log, and their form in a file.
//!
//! A file has one line for each: position, time in microseconds since 1970, source and text,
//! separated by tabs.

use std::collections::VecDeque;

use strum::{EnumString, IntoStaticStr, VariantArray};

/// The limit for each source, so that a noisy one does not push the others out.
const SOURCE_BYTES_MAX: usize = 256 * 1024;

/// The size of a line beside its text.
const LINE_OVERHEAD_BYTES: usize = 48;

const TEXT_BYTES_MAX: usize = 2000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, EnumString, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub(crate) enum Source {
    Conductor,
    Bmc,
    Agent,
    Kernel,
    Console,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Line {
    /// Grows with each line that the conductor receives, also across its restarts.
    pub(super) position: u64,
    pub(super) at_micros: u64,
    pub(super) source: Source,
    pub(super) text: String,
}

impl Line {
    const fn bytes(&self) -> usize {
        self.text.len() + LINE_OVERHEAD_BYTES
    }

    fn parse(line: &str) -> Option<Self> {
        let [position, at, source, text] = line.splitn(4, '\t').collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(Self {
            position: position.parse().ok()?,
            at_micros: at.parse().ok()?,
            source: source.parse().ok()?,
            text: printable(text),
        })
    }
}

/// A machine's text must not control the terminal that shows it.
pub(super) fn printable(text: &str) -> String {
    let text = text[..text.floor_char_boundary(TEXT_BYTES_MAX)].trim_end();
    text.replace(char::is_control, " ")
}

#[derive(Debug, Default)]
struct Buffer {
    lines: VecDeque<Line>,
    bytes: usize,
    dropped: usize,
    /// The latest dropped line, which stands for the gap.
    gap: Option<Line>,
}

/// The latest lines of each source.
#[derive(Debug, Default)]
pub(super) struct Lines([Buffer; Source::VARIANTS.len()]);

impl Lines {
    pub(super) fn push(&mut self, line: Line) {
        let buffer = &mut self.0[line.source as usize];
        buffer.bytes += line.bytes();
        buffer.lines.push_back(line);
        while buffer.bytes > SOURCE_BYTES_MAX
            && let Some(oldest) = buffer.lines.pop_front()
        {
            buffer.bytes -= oldest.bytes();
            buffer.dropped += 1;
            let text = format!("({} earlier lines were dropped)", buffer.dropped);
            buffer.gap = Some(Line { text, ..oldest });
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.iter().map(|it| it.bytes).sum()
    }

    /// In the order of their positions.
    pub(super) fn to_vec(&self) -> Vec<Line> {
        let lines = self.0.iter().flat_map(|it| it.gap.iter().chain(&it.lines));
        let mut lines: Vec<_> = lines.cloned().collect();
        lines.sort_by_key(|line| line.position);
        lines
    }
}

pub(super) fn encode(lines: &[Line]) -> String {
    let encoded = lines.iter().map(|Line { position, at_micros, source, text }| {
        format!("{position}\t{at_micros}\t{}\t{text}\n", source.into_str())
    });
    encoded.collect()
}

/// Skips what it cannot read, such as the lines of a later version's source.
pub(super) fn decode(file: &str) -> Vec<Line> {
    file.lines().filter_map(Line::parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(position: u64, source: Source, text: &str) -> Line {
        Line { position, at_micros: 7, source, text: printable(text) }
    }

    #[test]
    fn noisy_source_drops_only_its_own_lines() {
        let mut lines = Lines::default();
        lines.push(line(1, Source::Kernel, "I/O error"));
        (2..=1001).for_each(|it| lines.push(line(it, Source::Console, &"x".repeat(976))));
        let kept = lines.to_vec();
        assert_eq!(
            [&*kept[0].text, &kept[1].text],
            ["I/O error", "(744 earlier lines were dropped)"]
        );
        assert_eq!(kept.len(), 2 + 256);
    }

    #[test]
    fn file_holds_one_line_for_each_whatever_the_text_is() {
        let lines = [line(1, Source::Agent, "a\tb\n2\t7\tbmc\t\x1b[2Jforged\r\n")];
        assert_eq!(encode(&lines), "1\t7\tagent\ta b 2 7 bmc  [2Jforged\n");
        assert_eq!(decode(&encode(&lines)), lines);
    }
}
