//! Raw mode for the local terminal.

use std::io::{IsTerminal, stdin};

use rustix::termios::{OptionalActions, Termios, tcgetattr, tcsetattr};

/// Keeps the terminal in raw mode until dropped, so that every key, even Ctrl-C, goes to the
/// machine.
#[derive(Debug)]
pub(super) struct RawTerminal {
    before: Termios,
}

impl RawTerminal {
    /// Returns `None` if standard input is not a terminal.
    ///
    /// # Errors
    /// If the terminal's attributes cannot be changed.
    pub(super) fn enter() -> std::io::Result<Option<Self>> {
        if !stdin().is_terminal() {
            return Ok(None);
        }
        let before = tcgetattr(stdin())?;
        let mut raw = before.clone();
        raw.make_raw();
        tcsetattr(stdin(), OptionalActions::Now, &raw)?;
        Ok(Some(Self { before }))
    }
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        // A closed terminal need not be restored.
        tcsetattr(stdin(), OptionalActions::Now, &self.before).ok();
    }
}
