//! The only reader of Bessemer's own sentences.
//!
//! Releases up to 0.3.0 stored or sent some facts as text alone, and some of their types and events
//! cannot gain a field. Code that needs such a fact prefers a value wherever there is one, and
//! otherwise asks this module. The wording that is read here never changes. Add no reader for a new
//! fact: give it a field.

/// A cause's name, and its fields.
pub type Cause<'a> = (&'static str, Vec<(&'static str, &'a str)>);

/// The starts of what follows a node's name in a rejection, with their causes.
const OF_NODES: [(&str, &str); 15] = [
    ("has allocation ", "NODE_ALLOCATED"),
    ("is allocated to ", "NODE_ALLOCATED"),
    ("is not the node of the order's allocation", "ALLOCATION_ENDED"),
    ("is not the node of allocation ", "ALLOCATION_MISMATCH"),
    ("has gone to another project", "ALLOCATION_MISMATCH"),
    ("is being undeployed, which would end", "NODE_NOT_ALLOCATABLE"),
    ("has resource class ", "NODE_NOT_ALLOCATABLE"),
    ("does not have all the traits", "NODE_NOT_ALLOCATABLE"),
    ("got another deployment", "DEPLOYMENT_CHANGED"),
    ("differs from the preview", "PREVIEW_OUTDATED"),
    ("has changed since the order was refused", "PREVIEW_OUTDATED"),
    ("is held since a restore", "RESTORE_HOLD"),
    ("is observe_only", "OBSERVE_ONLY"),
    ("has a BMC that reports the machine of", "MACHINE_TAKEN"),
    ("cannot be changed in this way", "NETWORK_CONFLICT"),
];

/// The cause of an invalid field that the ledger has stored below feature level 8.
#[must_use]
pub fn cause_of_invalid<'a>(field: &str, value: &'a str, reason: &'a str) -> Option<Cause<'a>> {
    if field == "condition" {
        let (found, rest) = reason.strip_prefix("leaves ")?.split_once(" of the ")?;
        let (needed, _) = rest.split_once(" needed: ")?;
        return Some((
            "NOT_ENOUGH_NODES",
            vec![("condition", value), ("found", found), ("needed", needed)],
        ));
    }
    let (_, cause) = OF_NODES.iter().find(|it| field == "node" && reason.starts_with(it.0))?;
    Some((cause, vec![("node", value)]))
}

/// The condition in the stored error of a failed allocation.
#[must_use]
pub fn failed_condition(error: &str) -> Option<&str> {
    Some(error.strip_prefix("no node fits: condition `")?.split_once("` leaves ")?.0)
}

/// The project in the `who` of the released `Failure::PermissionDenied`.
#[must_use]
pub fn project_of_caller(who: &str) -> Option<&str> {
    who.strip_prefix("project ")
}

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

/// Part of the `answer` of the released `HardwareError::Bmc` if the BMC has rejected the login.
pub const LOGIN_ADVICE: &str = "the BMC rejects the login";

/// The start of that `answer` for a request that was sent and has timed out.
pub const NO_ANSWER: &str = "no answer";

/// Whether such an `answer` has [`LOGIN_ADVICE`].
#[must_use]
pub fn is_login_rejected(answer: &str) -> bool {
    answer.contains(LOGIN_ADVICE)
}

/// Whether such an `answer` has [`NO_ANSWER`].
#[must_use]
pub fn is_unanswered(answer: &str) -> bool {
    answer.starts_with(NO_ANSWER)
}

/// The HTTP status in such an `answer`.
#[must_use]
pub fn http_status(answer: &str) -> Option<u16> {
    answer.get(..3)?.parse().ok()
}

/// The start of the line with which a stored log reports that it lacks the console.
pub const NO_CONSOLE: &str = "console not recorded: ";

/// The error in that line.
#[must_use]
pub fn console_error(line: &str) -> Option<&str> {
    line.strip_prefix(NO_CONSOLE)
}

/// The file, position and size of a download that an older conductor or member has passed on.
#[must_use]
pub fn download(text: &str) -> Option<(&str, u64, u64)> {
    let (name, position) = text.split_once(" up to byte ")?;
    let (end, size) = position.split_once(" of ")?;
    Some((name, end.parse().ok()?, size.parse().ok()?))
}

/// The file in an older host manager's objection to a restart.
#[must_use]
pub fn file_of_objection(message: &str) -> &str {
    message.split(':').next().unwrap_or_default()
}

/// The step's reason in the refusal that an older member has previewed.
#[must_use]
pub fn failure_reason(refusal: &str) -> Option<&str> {
    Some(refusal.split_once(" would fail with ")?.1.split_once(':')?.0)
}

/// Whether the `holder` of an id is a resource with a history, in a rejection below level 8.
#[must_use]
pub fn is_id_used(holder: &str) -> bool {
    holder.ends_with("ids are not reused")
}

/// `Operation.category`, from the `kind` that an older member sends alone.
#[must_use]
pub fn category(kind: &str) -> &'static str {
    match kind.split_once(' ') {
        Some(("power", "off" | "soft off")) => "power_off",
        Some(("power", _)) => "power_on",
        Some(("set", _)) => "setting",
        _ => "provision",
    }
}

/// An image cache's refusal, without the field and the value with which it begins.
#[must_use]
pub fn without_subject(message: &str) -> &str {
    message.split_once(": ").map_or(message, |it| it.1)
}
