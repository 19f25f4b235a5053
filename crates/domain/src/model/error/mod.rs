//! The error of a request, from the rule that refuses it to the front end that words it.
//!
//! It has a kind with its fields, a cause where the kind does not tell, and a remedy. A refused
//! command's error is its outcome, so a retry gets the same one. Only a front end turns it into a
//! status, a body or a page.

mod cause;
mod code;
mod details;
mod invalid;
mod kind;
mod metadata;
mod remedy;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

pub use self::cause::Cause;
pub use self::code::{Category, ErrorCode};
pub use self::details::Details;
pub(crate) use self::invalid::HAS_ALLOCATION;
pub use self::invalid::Invalid;
pub use self::kind::ErrorKind;
pub(crate) use self::kind::describe_group;
pub use self::remedy::Remedy;

/// A failed request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestError {
    kind: Box<ErrorKind>,
    details: Option<Box<Details>>,
    remedy: Option<Remedy>,
    /// Whether `decide` has refused it, so that the request was well formed.
    is_decided: bool,
}

impl RequestError {
    /// An error with its cause.
    pub fn new(error: impl Into<Self>, details: impl Into<Details>) -> Self {
        error.into().because(details)
    }

    /// A refusal because of the node with this name or id. `predicate` follows that in a sentence.
    pub fn of_node(node: &str, details: impl Into<Details>, predicate: impl Into<String>) -> Self {
        Self::new(Invalid::new("node", node, predicate), details.into().with("node", node))
    }

    /// No resource of this kind has the id or name `reference`.
    #[must_use]
    pub fn not_found(kind: &str, reference: &str) -> Self {
        ErrorKind::NotFound { kind: kind.to_owned(), reference: reference.to_owned() }.into()
    }

    /// A refusal by the rules for projects, which no role lifts.
    #[must_use]
    pub fn denied_to_project(project: &str, action: &str, message: String) -> Self {
        let (who, what) = (format!("project {project}"), action.to_owned());
        ErrorKind::PermissionDenied { who, what, project: Some(project.to_owned()), message }.into()
    }

    /// Sets the cause, and with it the remedy.
    #[must_use]
    pub fn because(self, details: impl Into<Details>) -> Self {
        Self { details: Some(Box::new(details.into())), ..self }
    }

    /// Sets a remedy that does not follow from the cause or the reason.
    #[must_use]
    pub fn with_remedy(self, remedy: Remedy) -> Self {
        Self { remedy: Some(remedy), ..self }
    }

    /// Marks the error as the decision on a command.
    pub(crate) fn decided(self) -> Self {
        Self { is_decided: true, ..self }
    }

    pub(crate) fn into_parts(self) -> (ErrorKind, Option<Box<Details>>) {
        (*self.kind, self.details)
    }

    pub(crate) fn from_parts(kind: ErrorKind, details: Option<Box<Details>>) -> Self {
        Self { details, ..kind.into() }
    }

    #[must_use]
    pub fn kind(&self) -> &ErrorKind {
        &self.kind
    }

    /// The invalid field, if there is one.
    #[must_use]
    pub fn invalid(&self) -> Option<&Invalid> {
        if let ErrorKind::Invalid(invalid) = self.kind() { Some(invalid) } else { None }
    }

    /// Rewords an invalid field for a request of another shape. The cause and the remedy stay.
    #[must_use]
    pub fn map_invalid(mut self, change: impl FnOnce(&mut Invalid)) -> Self {
        if let ErrorKind::Invalid(invalid) = &mut *self.kind {
            change(invalid);
        }
        self
    }

    /// Whether the site's state forbids a well-formed request, so that it may be accepted later.
    #[must_use]
    pub fn is_due_to_state(&self) -> bool {
        use Category::{Aborted, AlreadyExists, FailedPrecondition, NotFound};
        let is_of_state =
            matches!(self.category(), Aborted | AlreadyExists | FailedPrecondition | NotFound);
        self.is_decided || self.details.is_some() || (is_of_state && self.code().is_some())
    }

    /// The stable reason. `None` for another service's error.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        if self.is_shortage() { Some(ErrorCode::NotEnoughNodes) } else { self.kind.code() }
    }

    /// Whether this service has failed with that reason.
    #[must_use]
    pub fn is(&self, code: ErrorCode) -> bool {
        self.code() == Some(code)
    }

    #[must_use]
    pub fn category(&self) -> Category {
        if let ErrorKind::Relayed { category, .. } = self.kind() {
            return *category;
        }
        self.code().map_or(Category::Unknown, ErrorCode::category)
    }

    /// Whether a service that the request needs has failed, so that a retry may succeed.
    #[must_use]
    pub fn is_unavailable(&self) -> bool {
        matches!(self.category(), Category::Unavailable | Category::DeadlineExceeded)
    }

    /// The usual HTTP status.
    #[must_use]
    pub fn http_status(&self) -> u16 {
        self.category().http_status()
    }

    /// The name of the reason.
    #[must_use]
    pub fn reason(&self) -> String {
        match (self.code(), self.kind()) {
            (Some(code), _) => code.reason().to_owned(),
            (None, ErrorKind::Relayed { reason: Some(reason), .. }) => reason.clone(),
            (None, _) => format!("{:?}", self.category()),
        }
    }

    /// The cause, if it says more than the reason.
    #[must_use]
    pub fn cause(&self) -> Option<Cause> {
        self.details.as_ref().map(|it| it.cause)
    }

    /// The way out, if one request leads there.
    #[must_use]
    pub fn remedy(&self) -> Option<Remedy> {
        match (self.remedy, &self.details) {
            (Some(remedy), _) => Some(remedy),
            (None, Some(details)) => details.remedy(),
            (None, None) => self.code()?.remedy(),
        }
    }

    /// The time until a rate-limited caller's next request would be accepted.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        if let ErrorKind::RateLimited { retry_after, .. }
        | ErrorKind::Relayed { retry_after: Some(retry_after), .. } = self.kind()
        {
            return Some(*retry_after);
        }
        None
    }

    /// The value of HTTP's `Retry-After`.
    #[must_use]
    pub fn retry_after_seconds(&self) -> Option<u64> {
        self.retry_after().map(|it| it.as_secs() + u64::from(it.subsec_nanos() > 0))
    }

    /// The metadata of `google.rpc.ErrorInfo`: the fields, `cause` and `remedy`.
    #[must_use]
    pub fn metadata(&self) -> BTreeMap<String, String> {
        let mut all = self.details.as_ref().map(|it| it.fields.clone()).unwrap_or_default();
        if !self.is_shortage() {
            all.extend(self.kind.fields().into_iter().map(|(key, value)| (key.to_owned(), value)));
        }
        all.extend(self.cause().map(|it| ("cause".to_owned(), it.as_str().to_owned())));
        all.extend(self.remedy().map(|it| ("remedy".to_owned(), it.as_str().to_owned())));
        all
    }

    fn field(&self, name: &str) -> Option<&str> {
        self.details.as_ref()?.fields.get(name).map(String::as_str)
    }

    fn is_shortage(&self) -> bool {
        self.cause() == Some(Cause::NotEnoughNodes) && self.field("needed").is_some()
    }

    /// The sentence for a refusal whose stored wording does not suit every front end.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "most causes keep the sentence of their kind"
    )]
    fn own_sentence(&self) -> Option<String> {
        if let ErrorKind::Protected { node, reason, verb } = self.kind()
            && reason.is_empty()
        {
            return Some(format!(
                "node {node} is protected, which does not allow `{verb}`; unset `protected` first"
            ));
        }
        let node = self.field("node");
        Some(match self.cause()? {
            Cause::RestoreHold => {
                format!("node `{}` is held since a restore, until an operator releases it", node?)
            }
            Cause::ObserveOnly => format!(
                "node `{}` is observe_only, so nothing may change its machine or its switch \
                 ports; take it over once no other system controls it",
                node?
            ),
            Cause::MachineTaken => format!(
                "node `{}` has a BMC that reports the machine of node {}; correct the BMC addresses",
                node?,
                self.field("holder")?
            ),
            Cause::OperationExists => format!(
                "a request with this id was accepted before, as operation {}; nothing was done",
                self.field("operation")?
            ),
            Cause::IdUsed => format!(
                "this command id has started rollout {}; nothing was done, and only a new rollout \
                 needs a new id",
                self.field("rollout")?
            ),
            _ if self.is_shortage() => format!("no node was allocated: {}", self.kind),
            _ => return None,
        })
    }
}

impl fmt::Display for RequestError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.own_sentence() {
            Some(sentence) => f.write_str(&sentence),
            None => self.kind.fmt(f),
        }
    }
}

impl std::error::Error for RequestError {}

impl From<ErrorKind> for RequestError {
    fn from(kind: ErrorKind) -> Self {
        Self { kind: Box::new(kind), details: None, remedy: None, is_decided: false }
    }
}

impl From<Invalid> for RequestError {
    fn from(invalid: Invalid) -> Self {
        ErrorKind::Invalid(invalid).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Reason;

    #[test]
    fn protection_shows_its_reason_only_if_it_has_one() {
        for (reason, start) in [("", "node n is protected, "), ("db", "node n is protected (db), ")]
        {
            let (node, verb) = ("n".into(), "undeploy".into());
            let error =
                RequestError::from(ErrorKind::Protected { node, reason: reason.into(), verb });
            assert!(error.to_string().starts_with(start), "{error}");
        }
    }

    #[test]
    fn recorded_cause_does_not_depend_on_the_wording() {
        let error = RequestError::of_node("n", Reason::MachineChanged, "is held");
        assert_eq!(
            (error.cause(), error.remedy()),
            (Some(Cause::WouldFail), Some(Remedy::AcceptMachine))
        );
    }
}
