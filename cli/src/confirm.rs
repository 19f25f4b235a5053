//! Prompts for confirmation before data is destroyed.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read};

use bessemer_client::Error;
use bessemer_domain::Cause;
use tonic::Code;

use crate::failure::Failure;
use crate::output::escaped;
use crate::session::Session;

/// Maximum number of names in the prompt.
const NAMES_MAX: usize = 10;

const ANSWER_BYTES_MAX: u64 = 256;

/// The commands that ask, if a person can answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Confirm {
    /// None: `--confirm=false` or `--yes`.
    Never,
    /// Those that destroy a system or a used disk, or remove a host. This is the default.
    OnLoss,
    /// Also those that only stop a system, or write to a cleaned machine: `--confirm`.
    Always,
}

impl From<Option<bool>> for Confirm {
    fn from(given: Option<bool>) -> Self {
        given.map_or(Self::OnLoss, |it| if it { Self::Always } else { Self::Never })
    }
}

/// The option of each command that may ask.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct Yes {
    /// Do not ask for confirmation. Without a terminal there is no question.
    #[arg(short, long)]
    yes: bool,
}

impl Yes {
    pub(crate) const fn apply_to(self, confirm: Confirm) -> Confirm {
        if self.yes { Confirm::Never } else { confirm }
    }

    /// The setting for a command that does not read standard input itself.
    pub(crate) fn at_terminal(self, session: &Session) -> Confirm {
        terminal(false).map_or(Confirm::Never, |_| self.apply_to(session.confirm))
    }

    /// Asks about something that cannot be undone, and has no preview.
    pub(crate) fn ask(self, session: &Session, question: &str) -> Result<(), Failure> {
        match self.at_terminal(session) {
            Confirm::Never => Ok(()),
            Confirm::OnLoss | Confirm::Always => ask(question, io::stdin()),
        }
    }
}

/// The terminal on which a person can answer, if there is one.
pub(crate) fn terminal(is_stdin_used: bool) -> Option<Box<dyn Read>> {
    match is_stdin_used.then(|| File::open("/dev/tty")) {
        _ if !io::stderr().is_terminal() => None,
        Some(Ok(terminal)) => Some(Box::new(terminal)),
        None if io::stdin().is_terminal() => Some(Box::new(io::stdin())),
        Some(Err(_)) | None => None,
    }
}

/// The question of `apply`. Returns if the person agrees.
pub(crate) fn destruction(names: &[&str], terminal: impl Read) -> Result<(), Failure> {
    let question = format!("This destroys the data on the disks of {}. Continue?", listed(names));
    ask(&question, terminal)
}

/// The question below a preview. `action` is a verb such as `undeploy`.
pub(crate) fn action(action: &str, names: &[&str]) -> Result<(), Failure> {
    ask(&question(action, names), io::stdin())
}

/// The failure of a confirmed command whose preview no longer holds.
pub(crate) fn outdated(message: &str) -> Failure {
    Failure::refused(message).hint("repeat the command for a new preview")
}

/// `None` unless the request was refused because its node changed during the question.
pub(crate) fn as_outdated(error: &Error) -> Option<Failure> {
    let Error::Refused(refusal) = error else { return None };
    let is_outdated = refusal.cause() == Some(Cause::PreviewOutdated.as_str());
    if is_outdated && !refusal.metadata.contains_key("field") {
        return Some(outdated(&refusal.message));
    }
    (is_outdated || refusal.code == Code::Aborted)
        .then(|| outdated("the node has changed since the preview; nothing was done"))
}

fn question(action: &str, names: &[&str]) -> String {
    let (first, rest) = action.split_at(1);
    let noun = if names.len() == 1 { "node" } else { "nodes" };
    format!("{}{rest} {} {noun} ({})?", first.to_uppercase(), names.len(), listed(names))
}

fn listed(names: &[&str]) -> String {
    let shown = names[..names.len().min(NAMES_MAX)].join(", ");
    match names.len().saturating_sub(NAMES_MAX) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

fn ask(question: &str, terminal: impl Read) -> Result<(), Failure> {
    eprint!("{} [y/N] ", escaped(question));
    let mut answer = String::new();
    let read = BufReader::new(terminal.take(ANSWER_BYTES_MAX)).read_line(&mut answer);
    if read.is_ok() && ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
        return Ok(());
    }
    Err(Failure::refused("not confirmed; nothing was done").hint("--yes skips the question"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn question_counts_all_nodes_and_names_some() {
        assert_eq!(question("power off", &["a"]), "Power off 1 node (a)?");
        let expected = "Undeploy 12 nodes (a, a, a, a, a, a, a, a, a, a and 2 more)?";
        assert_eq!(question("undeploy", &["a"; 12]), expected);
    }

    #[test]
    fn only_yes_confirms() {
        let answers = ["y\n", " YES\n", "\n", "", "no\n", "yy\n"];
        let confirms = answers.map(|it| ask("?", it.as_bytes()).is_ok());
        assert_eq!(confirms, [true, true, false, false, false, false]);
    }
}
