//! The error of a request inside a member. Only a front end turns it into a status, a body or a
//! page, and words its remedy.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use bessemer_domain::queries::access;
use bessemer_domain::{Cause, Details, Invalid, Refused, Rejection, Remedy};
use bessemer_text::mark_empty;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use super::{ERROR_DOMAIN, ErrorCode, Failure, PROJECT_CALLER, http_status};

/// Too few nodes meet the request, and none was allocated.
///
/// Remedy: retry with a new command id when more nodes are free, or relax the `condition` that the
/// metadata names.
const NOT_ENOUGH_NODES: (&str, Code) = ("NOT_ENOUGH_NODES", Code::FailedPrecondition);

/// A failed request: its released reason, its cause and fields, and its remedy.
#[derive(Debug, Clone)]
pub struct ApiError {
    origin: Box<Origin>,
    details: Option<Box<Details>>,
    remedy: Option<Remedy>,
}

#[derive(Debug, Clone)]
enum Origin {
    Own(Failure),
    /// Another service's error, which keeps its code, reason and fields.
    Peer(Status),
}

impl ApiError {
    /// No resource of this kind has the id or name `reference`.
    #[must_use]
    pub fn not_found(kind: &str, reference: &str) -> Self {
        Failure::not_found(kind, reference).into()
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

    /// The released form, unless the error is another service's.
    #[must_use]
    pub fn failure(&self) -> Option<&Failure> {
        match &*self.origin {
            Origin::Own(failure) => Some(failure),
            Origin::Peer(_) => None,
        }
    }

    /// The ledger's rejection, if it is one.
    #[must_use]
    pub fn rejection(&self) -> Option<&Rejection> {
        if let Failure::Rejected(rejection) = self.failure()? { Some(rejection) } else { None }
    }

    /// The invalid field, if there is one.
    #[must_use]
    pub fn invalid(&self) -> Option<&Invalid> {
        match self.failure()? {
            Failure::Invalid(it) | Failure::Rejected(Rejection::Invalid(it)) => Some(it),
            _ => None,
        }
    }

    /// Rewords an invalid field for a request of another shape. The cause and the remedy stay.
    #[must_use]
    pub fn map_invalid(mut self, change: impl FnOnce(&mut Invalid)) -> Self {
        if let Origin::Own(Failure::Invalid(it) | Failure::Rejected(Rejection::Invalid(it))) =
            &mut *self.origin
        {
            change(it);
        }
        self
    }

    /// Whether this member has failed with that reason.
    #[must_use]
    pub fn is(&self, code: ErrorCode) -> bool {
        self.failure().is_some_and(|it| it.code() == code)
    }

    /// Whether a service that the request needs has failed, so that a retry may succeed.
    #[must_use]
    pub fn is_unavailable(&self) -> bool {
        matches!(self.code(), Code::Unavailable | Code::DeadlineExceeded)
    }

    fn is_shortage(&self) -> bool {
        self.cause() == Some(Cause::NotEnoughNodes) && self.field("needed").is_some()
    }

    fn code(&self) -> Code {
        match &*self.origin {
            _ if self.is_shortage() => NOT_ENOUGH_NODES.1,
            Origin::Own(failure) => failure.code().grpc(),
            Origin::Peer(status) => status.code(),
        }
    }

    /// The usual HTTP status.
    #[must_use]
    pub fn http_status(&self) -> u16 {
        http_status(self.code())
    }

    /// The stable reason.
    #[must_use]
    pub fn reason(&self) -> String {
        match &*self.origin {
            _ if self.is_shortage() => NOT_ENOUGH_NODES.0.to_owned(),
            Origin::Own(failure) => failure.code().reason().to_owned(),
            Origin::Peer(status) => status
                .get_details_error_info()
                .map_or_else(|| format!("{:?}", status.code()), |info| info.reason),
        }
    }

    /// The cause, if it says more than the reason.
    #[must_use]
    pub fn cause(&self) -> Option<Cause> {
        self.details.as_ref().map(|it| it.cause)
    }

    fn field(&self, name: &str) -> Option<&str> {
        self.details.as_ref()?.fields.get(name).map(String::as_str)
    }

    /// The way out, if one request leads there.
    #[must_use]
    pub fn remedy(&self) -> Option<Remedy> {
        let of_reason = || self.failure()?.code().remedy();
        self.remedy.or_else(|| self.details.as_ref().map_or_else(of_reason, |it| it.remedy()))
    }

    /// The metadata of `google.rpc.ErrorInfo`: the fields, `cause` and `remedy`.
    #[must_use]
    pub fn metadata(&self) -> BTreeMap<String, String> {
        let mut all = self.details.as_ref().map(|it| it.fields.clone()).unwrap_or_default();
        match &*self.origin {
            _ if self.is_shortage() => {}
            Origin::Own(failure) => all
                .extend(failure.metadata().into_iter().map(|(key, value)| (key.to_owned(), value))),
            Origin::Peer(status) => {
                all.extend(status.get_details_error_info().into_iter().flat_map(|it| it.metadata))
            }
        }
        all.extend(self.cause().map(|it| ("cause".to_owned(), it.as_str().to_owned())));
        all.extend(self.remedy().map(|it| ("remedy".to_owned(), it.as_str().to_owned())));
        all
    }

    /// The sentence for a refusal whose stored wording does not suit every front end.
    fn own_sentence(&self) -> Option<String> {
        if let Some(Rejection::Protected { node, reason, verb }) = self.rejection()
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
                "an order with this id was accepted before, as operation {}; nothing was done",
                self.field("operation")?
            ),
            Cause::IdUsed => format!(
                "this command id has started rollout {}; nothing was done, and only a new rollout \
                 needs a new id",
                self.field("rollout")?
            ),
            _ if self.is_shortage() => format!("no node was allocated: {}", self.failure()?),
            _ => return None,
        })
    }
}

impl ErrorCode {
    /// The remedy that follows from this reason alone.
    #[must_use]
    pub const fn remedy(self) -> Option<Remedy> {
        match self {
            Self::VersionConflict => Some(Remedy::ReadAgain),
            Self::NodeProtected => Some(Remedy::Unprotect),
            Self::NodeRetired => Some(Remedy::Unretire),
            Self::InMaintenance => Some(Remedy::EndMaintenance),
            Self::NoImageCache | Self::NoConductorOnline | Self::ConductorUnreachable => {
                Some(Remedy::CheckServices)
            }
            _ => None,
        }
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.own_sentence(), &*self.origin) {
            (Some(sentence), _) => f.write_str(&sentence),
            (None, Origin::Own(failure)) => failure.fmt(f),
            (None, Origin::Peer(status)) => f.write_str(status.message()),
        }
    }
}

impl std::error::Error for ApiError {}

impl From<Failure> for ApiError {
    fn from(failure: Failure) -> Self {
        Self { origin: Box::new(Origin::Own(failure)), details: None, remedy: None }
    }
}

impl From<Refused> for ApiError {
    fn from(Refused { rejection, details, .. }: Refused) -> Self {
        details.into_iter().fold(rejection.into(), |error, details| error.because(*details))
    }
}

impl From<Rejection> for ApiError {
    fn from(rejection: Rejection) -> Self {
        Failure::Rejected(rejection).into()
    }
}

impl From<Invalid> for ApiError {
    fn from(invalid: Invalid) -> Self {
        Failure::Invalid(invalid).into()
    }
}

impl From<access::Refusal> for ApiError {
    fn from(refusal: access::Refusal) -> Self {
        let message = refusal.to_string();
        let denied = |project: &str, what| {
            let who = format!("{PROJECT_CALLER}{project}");
            Self::from(Failure::PermissionDenied { who, what, message: message.clone() })
        };
        match refusal {
            access::Refusal::Denied { project, action, .. } => denied(&project, action),
            access::Refusal::Held { project, .. } => {
                denied(&project, "change".to_owned()).because(Cause::RestoreHold)
            }
            access::Refusal::Rejected(Refused {
                rejection: Rejection::Invalid(it),
                details,
                ..
            }) => Self { details, ..it.into() },
            access::Refusal::Rejected(refused) => refused.into(),
        }
    }
}

impl From<Status> for ApiError {
    fn from(status: Status) -> Self {
        Self { origin: Box::new(Origin::Peer(status)), details: None, remedy: None }
    }
}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Self {
        if let Origin::Peer(status) = *error.origin {
            return status;
        }
        let metadata: HashMap<_, _> = error.metadata().into_iter().collect();
        let mut details = ErrorDetails::with_error_info(error.reason(), ERROR_DOMAIN, metadata);
        if let Some(Failure::RateLimited { retry_after, .. }) = error.failure() {
            details.set_retry_info(Some(*retry_after));
        }
        Self::with_error_details(error.code(), mark_empty(&error.to_string()), details)
    }
}

#[cfg(test)]
mod tests {
    use bessemer_domain::Reason;
    use bessemer_domain::machine::rules::hold;

    use super::*;

    #[test]
    fn protection_shows_its_reason_only_if_it_has_one() {
        for (reason, start) in [("", "node n is protected, "), ("db", "node n is protected (db), ")]
        {
            let (node, verb) = ("n".into(), "undeploy".into());
            let error = ApiError::from(Rejection::Protected { node, reason: reason.into(), verb });
            assert!(error.to_string().starts_with(start), "{error}");
        }
    }

    #[test]
    fn recorded_cause_does_not_depend_on_the_wording() {
        let error = ApiError::from(Refused::of_node("n", Reason::MachineChanged, hold::WARNING));
        assert_eq!(
            (error.cause(), error.remedy()),
            (Some(Cause::WouldFail), Some(Remedy::AcceptMachine))
        );
    }
}
