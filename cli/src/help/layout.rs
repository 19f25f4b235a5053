//! Wrapped text in one or two columns.

use console::measure_text_width;

pub(super) const WIDTH: usize = 100;

/// A longer term has its description on the next line.
const TERM_WIDTH_MAX: usize = 36;

/// Stands for a space at which a line must not break.
pub(super) const GLUE: char = '\u{a0}';

/// Lines of at most [`WIDTH`] columns. The first begins with `first`, and the others with `indent`
/// spaces.
pub(super) fn wrap(first: &str, indent: usize, text: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = first.to_owned();
    let mut is_fresh = true;
    for word in text.split([' ', '\n']).filter(|it| !it.is_empty()) {
        if !is_fresh && measure_text_width(&line) + 1 + measure_text_width(word) > WIDTH {
            lines.push(std::mem::replace(&mut line, " ".repeat(indent)));
        } else if !is_fresh {
            line.push(' ');
        }
        line.push_str(&word.replace(GLUE, " "));
        is_fresh = false;
    }
    lines.push(line.trim_end().to_owned());
    lines
}

/// The column in which the descriptions of these terms begin.
pub(super) fn column<'a>(terms: impl Iterator<Item = &'a str>) -> usize {
    let widths = terms.map(measure_text_width).filter(|it| *it <= TERM_WIDTH_MAX);
    widths.max().unwrap_or(TERM_WIDTH_MAX) + 4
}

/// An indented term and its description, whose line breaks stay.
pub(super) fn entry(term: &str, description: &str, column: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut first = format!("  {term}  ");
    if measure_text_width(&first) > column {
        lines.push(std::mem::take(&mut first).trim_end().to_owned());
    }
    for paragraph in description.split('\n') {
        lines.extend(wrap(&format!("{:column$}", std::mem::take(&mut first)), column, paragraph));
    }
    lines.retain(|it| !it.is_empty());
    lines
}
