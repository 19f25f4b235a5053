//! Prompts for confirmation before data is destroyed.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read};

use crate::failure::Failure;
use crate::output::escaped;

/// Maximum number of names in the prompt.
const NAMES_MAX: usize = 10;

const ANSWER_BYTES_MAX: u64 = 256;

/// The terminal on which a person can answer, if there is one.
pub(super) fn terminal(is_stdin_used: bool) -> Option<Box<dyn Read>> {
    match is_stdin_used.then(|| File::open("/dev/tty")) {
        _ if !io::stderr().is_terminal() => None,
        Some(Ok(terminal)) => Some(Box::new(terminal)),
        None if io::stdin().is_terminal() => Some(Box::new(io::stdin())),
        Some(Err(_)) | None => None,
    }
}

/// Returns if the person agrees.
pub(super) fn destruction(names: &[&str], terminal: impl Read) -> Result<(), Failure> {
    let listed = names[..names.len().min(NAMES_MAX)].join(", ");
    let more = if names.len() > NAMES_MAX {
        format!(" and {} more", names.len() - NAMES_MAX)
    } else {
        String::new()
    };
    eprint!("This destroys the data on the disks of {}{more}. Continue? [y/N] ", escaped(&listed));
    let mut answer = String::new();
    let read = BufReader::new(terminal.take(ANSWER_BYTES_MAX)).read_line(&mut answer);
    if read.is_ok() && ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
        return Ok(());
    }
    Err(Failure::refused("not confirmed; nothing was done").hint("--yes skips the question"))
}
