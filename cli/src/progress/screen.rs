//! Shows progress on standard error: redrawn in place on a terminal, and otherwise line by line.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use console::{Term, truncate_str};

use crate::output::{escaped, escaped_with_styles};

/// Interval between lines about an unchanged stage, if the output is not a terminal.
const PLAIN_INTERVAL: Duration = Duration::from_secs(5);

/// Used if the terminal's width is unknown.
const WIDTH_DEFAULT: usize = 100;

/// One item's progress, for output that is not a terminal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Plain {
    /// The item's name.
    pub about: String,
    /// A change of stage is printed immediately.
    pub stage: String,
    /// Progress within the stage, printed periodically.
    pub figures: String,
}

/// The destination of progress output.
#[derive(Debug)]
pub(crate) enum Screen {
    /// A terminal, whose last lines are redrawn.
    Live {
        /// Standard error.
        term: Term,
        /// The number of lines in the previous frame.
        drawn: usize,
    },
    /// A file or a pipe.
    Plain(PlainLines),
}

impl Screen {
    /// Chooses the mode by whether standard error is a terminal.
    pub(crate) fn stderr() -> Self {
        let term = Term::stderr();
        if term.is_term() {
            Self::Live { term, drawn: 0 }
        } else {
            Self::Plain(PlainLines::default())
        }
    }

    /// Redraws `live` on a terminal, and otherwise prints the changes in `plain`.
    pub(crate) fn draw(&mut self, live: &[String], plain: &[Plain]) {
        match self {
            Self::Live { term, drawn } => {
                let width =
                    term.size_checked().map_or(WIDTH_DEFAULT, |(_, columns)| columns.into());
                let mut text = String::new();
                for line in live {
                    text += &format!(
                        "\x1b[2K{}\n",
                        truncate_str(&escaped_with_styles(line), width, "…")
                    );
                }
                // Erase the rest of a longer frame, and write once to avoid flicker. Errors are
                // ignored, because progress output must not stop the work.
                text += "\x1b[J";
                term.move_cursor_up(*drawn).and_then(|()| term.write_str(&text)).ok();
                *drawn = live.len();
            }
            Self::Plain(lines) => {
                for line in lines.news(plain, Instant::now()) {
                    eprintln!("{}", escaped(&line));
                }
            }
        }
    }
}

/// The last printed progress of each item, and its time.
#[derive(Debug, Default)]
pub(crate) struct PlainLines {
    told: HashMap<String, (Plain, Instant)>,
}

impl PlainLines {
    fn news(&mut self, plain: &[Plain], now: Instant) -> Vec<String> {
        let mut lines = Vec::new();
        for line in plain {
            if let Some((told, at)) = self.told.get(&line.about) {
                let due = now.duration_since(*at) >= PLAIN_INTERVAL && told.figures != line.figures;
                if told.stage == line.stage && !due {
                    continue;
                }
            }
            self.told.insert(line.about.clone(), (line.clone(), now));
            let text = format!("{}: {}  {}", line.about, line.stage, line.figures);
            lines.push(text.trim_end().to_owned());
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(stage: &str, figures: &str) -> Plain {
        Plain { about: "m1".into(), stage: stage.into(), figures: figures.into() }
    }

    #[test]
    fn prints_new_stage_immediately_and_throttles_progress() {
        let mut lines = PlainLines::default();
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(lines.news(&[plain("deploying", "")], at(0)), ["m1: deploying"]);
        assert!(lines.news(&[plain("deploying", "")], at(9)).is_empty());
        assert_eq!(lines.news(&[plain("writing", "1%")], at(10)), ["m1: writing  1%"]);
        assert!(lines.news(&[plain("writing", "2%")], at(11)).is_empty());
        assert_eq!(lines.news(&[plain("writing", "9%")], at(15)), ["m1: writing  9%"]);
    }
}
