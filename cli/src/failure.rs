//! The CLI's error type and exit codes.

use std::fmt;
use std::process::ExitCode;

use bessemer_runtime::chain;
use bessemer_runtime::text::mark_empty;

use crate::output::escaped;
use crate::output::quantity::with_units;

/// The exit codes that `--help` documents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exit {
    /// Standard output is a broken pipe, which is not an error.
    ReaderGone = 0,
    /// The work was accepted and failed, or a runtime error occurred.
    Failed = 1,
    /// The CLI or the cluster refused the request, and nothing has changed.
    Refused = 2,
    /// A wait timed out; the work may still complete.
    TimedOut = 3,
    /// No member of the cluster responds, or there is no quorum.
    Unreachable = 4,
}

/// An exit code, with the message and hints for standard error.
#[derive(Debug, Clone)]
pub(crate) struct Failure {
    exit: Exit,
    message: String,
    hints: Vec<String>,
}

impl Failure {
    /// The message should name the operation and its object.
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        Self { exit, message: mark_empty(&message.into()), hints: Vec::new() }
    }

    /// Work that was accepted and failed.
    pub(crate) fn failed(message: impl Into<String>) -> Self {
        Self::new(Exit::Failed, message)
    }

    /// An invalid request.
    pub(crate) fn refused(message: impl Into<String>) -> Self {
        Self::new(Exit::Refused, message)
    }

    /// Adds a suggested fix.
    #[must_use]
    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hints.push(hint.into());
        self
    }

    /// Names the node or the BMC that it concerns.
    #[must_use]
    pub(crate) fn about(self, name: &str) -> Self {
        Self { message: format!("{name}: {}", self.message), ..self }
    }

    /// Whether the request was refused, so that nothing has changed.
    pub(crate) fn is_refusal(&self) -> bool {
        self.exit == Exit::Refused
    }

    /// For a failure after the cluster has accepted a change: exit code 2 would claim that nothing
    /// has changed.
    #[must_use]
    pub(crate) fn after_change(mut self) -> Self {
        if self.exit == Exit::Refused {
            self.exit = Exit::Failed;
        }
        self
    }

    /// Converts an error from writing to standard output.
    pub(crate) fn from_output(error: std::io::Error) -> Self {
        if error.kind() == std::io::ErrorKind::BrokenPipe {
            return Self::new(Exit::ReaderGone, "");
        }
        Self::failed(format!("cannot write to standard output: {error}"))
    }

    /// Prints the failure, and returns its exit code.
    pub(crate) fn report(&self) -> ExitCode {
        if self.exit != Exit::ReaderGone {
            eprintln!("{self}");
        }
        ExitCode::from(self.exit as u8)
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    pub(crate) const fn exit(&self) -> Exit {
        self.exit
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "error: {}", escaped(&with_units(&self.message)))?;
        self.hints.iter().try_for_each(|hint| write!(f, "\nhint: {}", escaped(&with_units(hint))))
    }
}

/// For `map_err`: `what`, followed by the error and its causes.
pub(crate) fn failed<E: std::error::Error + 'static>(what: &str) -> impl Fn(E) -> Failure {
    move |error| Failure::failed(format!("{what}: {}", chain(&error)))
}
