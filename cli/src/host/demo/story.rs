//! The demo's output: one line for each completed stage, followed by the current one.

use std::time::{Duration, Instant};

use console::style;

use crate::failure::Failure;
use crate::output::{print_unescaped, quantity};
use crate::progress::{Screen, Transfer};

/// In terminal columns.
const BAR_WIDTH: usize = 24;

#[derive(Debug)]
pub(super) struct StageReporter {
    screen: Screen,
    began: Instant,
    chapter: &'static str,
    chapter_began: Instant,
}

impl StageReporter {
    pub(super) fn new() -> Self {
        let now = Instant::now();
        Self { screen: Screen::stderr(), began: now, chapter: "", chapter_began: now }
    }

    /// Starts a stage.
    pub(super) fn begin(&mut self, chapter: &'static str) {
        self.chapter = chapter;
        self.chapter_began = Instant::now();
        self.screen.draw(&[format!("  {} {chapter}", style("▸").cyan().for_stderr())], &[]);
    }

    /// Shows the current stage's progress.
    pub(super) fn progress(&mut self, phase: &str, transfer: Transfer) {
        let mark = style("▸").cyan().for_stderr();
        let line = format!("  {mark} {:<9} {phase:<12} {}", self.chapter, transfer.line(BAR_WIDTH));
        self.screen.draw(&[line], &[]);
    }

    /// Ends the stage, and prints its outcome.
    pub(super) fn done(&mut self, outcome: &str) -> Result<(), Failure> {
        self.clear();
        let took = quantity::duration(self.chapter_began.elapsed());
        print_unescaped(&format!(
            "  {} {:<9} {took:>6}  {outcome}\n",
            style("✓").green(),
            self.chapter
        ))
    }

    pub(super) fn screen(&mut self) -> &mut Screen {
        &mut self.screen
    }

    /// Erases the live progress.
    pub(super) fn clear(&mut self) {
        self.screen.draw(&[], &[]);
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }
}
