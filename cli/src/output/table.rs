//! Aligned columns of text. A cell never wraps; the reader's terminal may cut the last column.

use std::fmt::Write;

use console::measure_text_width;

/// Space between two columns.
const GAP: usize = 2;

/// A longer cell pushes the rest of its row aside, and does not widen the other rows.
const WIDTH_MAX: usize = 500;

/// Headings and rows of the same number of cells.
#[derive(Debug)]
pub(crate) struct Table {
    headings: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A table without rows.
    pub(crate) fn new<S: Into<String>>(headings: impl IntoIterator<Item = S>) -> Self {
        Self { headings: headings.into_iter().map(Into::into).collect(), rows: Vec::new() }
    }

    /// Adds a row; a cell that is empty is shown as `-`.
    pub(crate) fn row(&mut self, cells: Vec<String>) {
        debug_assert_eq!(cells.len(), self.headings.len(), "a row has a cell for every heading");
        self.rows.push(cells.into_iter().map(|cell| one_line(&cell)).collect());
    }

    /// The lines, each ended by a newline and without trailing blanks.
    pub(crate) fn render(&self) -> String {
        self.render_part(&mut Vec::new())
    }

    /// The next part of a table that is printed as it grows. `widths` are those of the earlier
    /// parts, and only the first part has the headings.
    pub(crate) fn render_part(&self, widths: &mut Vec<usize>) -> String {
        let headings = widths.is_empty().then_some(&self.headings);
        widths.resize(self.headings.len(), 0);
        let rows = || headings.into_iter().chain(&self.rows);
        for row in rows() {
            for (cell, width) in row.iter().zip(widths.iter_mut()) {
                *width = measure_text_width(cell).min(WIDTH_MAX).max(*width);
            }
        }
        let mut text = String::new();
        for row in rows() {
            let mut line = String::new();
            for (cell, width) in row.iter().zip(widths.iter()) {
                let padding = width.saturating_sub(measure_text_width(cell)) + GAP;
                write!(line, "{cell}{:padding$}", "").expect("writing to a String cannot fail");
            }
            text.push_str(line.trim_end());
            text.push('\n');
        }
        text
    }
}

/// Formats titles and values as two aligned columns.
pub(crate) fn fields(pairs: &[(&str, String)]) -> String {
    let width = pairs.iter().map(|(title, _)| measure_text_width(title)).max().unwrap_or_default();
    let mut text = String::new();
    for (title, value) in pairs {
        // Indent continuation lines to the value column.
        let indent = format!("\n{:1$}", "", width + GAP);
        let value = if value.is_empty() { "-".to_owned() } else { value.replace('\n', &indent) };
        writeln!(text, "{title:width$}{:GAP$}{value}", "")
            .expect("writing to a String cannot fail");
    }
    text
}

fn one_line(cell: &str) -> String {
    if cell.is_empty() {
        return "-".to_owned();
    }
    super::escaped(&cell.split_whitespace().collect::<Vec<_>>().join(" ")).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aligns_columns_by_display_width() {
        let mut table = Table::new(["NAME", "STATE", "LAST ERROR"]);
        table.row(vec!["m1".into(), "active".into(), String::new()]);
        table.row(vec!["größer".into(), "deploy failed".into(), "a\nb\u{1b}[2J".into()]);
        let text = "NAME    STATE          LAST ERROR\n\
                    m1      active         -\n\
                    größer  deploy failed  a b\\u001b[2J\n";
        assert_eq!(table.render(), text);
    }

    #[test]
    fn fields_of_several_lines_stay_in_their_column() {
        let pairs =
            [("Name", "m1".to_owned()), ("Ports", "a\nb".to_owned()), ("Error", String::new())];
        assert_eq!(fields(&pairs), "Name   m1\nPorts  a\n       b\nError  -\n");
    }
}
