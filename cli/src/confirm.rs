//! Prompts for confirmation before data is destroyed.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};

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
    /// The setting, or `Never` if nobody can answer.
    pub(crate) fn at_terminal(self, session: &Session) -> Confirm {
        if self.yes || Terminal::open().is_none() { Confirm::Never } else { session.confirm }
    }

    /// Asks about something that cannot be undone, and has no preview.
    pub(crate) fn ask(self, session: &Session, question: &str) -> Result<(), Failure> {
        match self.at_terminal(session) {
            Confirm::Never => Ok(()),
            Confirm::OnLoss | Confirm::Always => ask("", question),
        }
    }
}

/// The terminal on which a person reads a question and answers it.
struct Terminal {
    keyboard: Box<dyn Read>,
    screen: Box<dyn Write>,
}

impl Terminal {
    /// A person is there if standard input or standard error is a terminal. The other may be a pipe,
    /// as with `xargs` or `tee`.
    fn open() -> Option<Self> {
        match (io::stdin().is_terminal(), io::stderr().is_terminal()) {
            (true, true) => {
                Some(Self { keyboard: Box::new(io::stdin()), screen: Box::new(io::stderr()) })
            }
            (false, false) => None,
            _ => {
                let device = File::options().read(true).write(true).open("/dev/tty").ok()?;
                Some(Self {
                    keyboard: Box::new(device.try_clone().ok()?),
                    screen: Box::new(device),
                })
            }
        }
    }

    /// Shows the preview and the question. Returns if the person agrees.
    fn ask(mut self, preview: &str, question: &str) -> Result<(), Failure> {
        let mut answer = String::new();
        let mut keyboard = BufReader::new(self.keyboard.take(ANSWER_BYTES_MAX));
        let read = write!(self.screen, "{}{} [y/N] ", escaped(preview), escaped(question))
            .and_then(|()| keyboard.read_line(&mut answer));
        if read.is_ok() && ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
            return Ok(());
        }
        Err(not_confirmed())
    }
}

fn not_confirmed() -> Failure {
    Failure::refused("not confirmed; nothing was done").hint("--yes skips the question")
}

fn ask(preview: &str, question: &str) -> Result<(), Failure> {
    Terminal::open().ok_or_else(not_confirmed)?.ask(preview, question)
}

/// The question of `apply`. Returns if the person agrees.
pub(crate) fn destruction(names: &[&str]) -> Result<(), Failure> {
    ask("", &format!("This destroys the data on the disks of {}. Continue?", listed(names)))
}

/// The question below a preview. `action` is a verb such as `undeploy`.
pub(crate) fn action(preview: &str, action: &str, names: &[&str]) -> Result<(), Failure> {
    ask(preview, &question(action, names))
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
        let terminal = |it: &'static str| Terminal {
            keyboard: Box::new(it.as_bytes()),
            screen: Box::new(io::sink()),
        };
        let confirms = answers.map(|it| terminal(it).ask("", "?").is_ok());
        assert_eq!(confirms, [true, true, false, false, false, false]);
    }
}
