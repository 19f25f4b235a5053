//! The only reader of Bessemer's own sentences.
//!
//! Releases up to 0.3.0 stored or sent some facts as text alone, and some of their types and events
//! cannot gain a field. Code that needs such a fact prefers a value wherever there is one, and
//! otherwise asks this module. The wording that is read here never changes. Add no reader for a new
//! fact: give it a field.

/// The starts of the parts of an error that only say where it happened.
const CONTEXTS: [&str; 9] = [
    "BMC ",
    "GET /",
    "POST /",
    "PATCH /",
    "PUT /",
    "DELETE /",
    "error sending request",
    "client error (",
    "tcp connect error",
];

/// The part of a node's stored error that tells it from others with the same reason.
#[must_use]
pub fn cause_in(error: &str) -> &str {
    // A later failure, such as that of the power-off, is not the cause.
    let error = error.split("; then: ").next().unwrap_or(error);
    let after = |mark| error.split_once(mark).map(|it| it.1);
    let cause = after("likely cause: ").or_else(|| after("; last: ")).unwrap_or(error);
    cause.split(". Seen: ").next().unwrap_or(cause)
}

/// A stored error without the known contexts before it. BMCs and plug-ins word the rest in any way.
#[must_use]
pub fn without_contexts(mut error: &str) -> &str {
    while let Some((context, rest)) = error.split_once(": ")
        && CONTEXTS.iter().any(|start| context.starts_with(start))
    {
        error = rest;
    }
    error
}

/// A node's stored error, with an abort in the words by which Ironic's clients know it.
#[must_use]
pub fn with_ironic_abort(error: &str) -> String {
    error.replace("was ended by `abort`", "was aborted")
}

/// The start of the line with which a stored log reports that it lacks the console.
pub const NO_CONSOLE: &str = "console not recorded: ";

/// The error in that line.
#[must_use]
pub fn console_error(line: &str) -> Option<&str> {
    line.strip_prefix(NO_CONSOLE)
}

/// An image cache's refusal, without the field and the value with which it begins.
#[must_use]
pub fn without_subject(message: &str) -> &str {
    message.split_once(": ").map_or(message, |it| it.1)
}
