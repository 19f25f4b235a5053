//! The client's errors.

use std::collections::BTreeMap;
use std::time::Duration;

use tonic::{Code, Status};
use tonic_types::StatusExt;

/// A call that did not succeed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A member rejected the request, or has reported the failure of a service that it needs.
    #[error("{0}")]
    Refused(Box<Refusal>),
    /// No member responded before the deadline, or they had no quorum.
    #[error("no answer to {operation} within {waited:?} from {}; last error: {last}", endpoints.join(", "))]
    Unreachable {
        /// The name of the method.
        operation: &'static str,
        /// The endpoints that were tried.
        endpoints: Vec<String>,
        /// The time spent on all attempts.
        waited: Duration,
        /// The error of the last attempt.
        last: String,
    },
}

/// A member's error response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// The gRPC code.
    pub code: Code,
    /// Stable reason of `google.rpc.ErrorInfo`, such as `NODE_NOT_FOUND`; empty when the member gave none.
    pub reason: String,
    /// A human-readable message. Its wording is not stable.
    pub message: String,
    /// Details for programs: `field`, `value`, `node`, `state`, `allowed`, ...
    pub metadata: BTreeMap<String, String>,
}

impl Refusal {
    /// The stable cause, such as `NODE_ALLOCATED`, where one reason has several. The error
    /// reference lists them. A malformed request has none.
    #[must_use]
    pub fn cause(&self) -> Option<&str> {
        self.metadata.get("cause").map(String::as_str)
    }
}

impl Error {
    /// The [stable cause](Refusal::cause), if a member gave one.
    #[must_use]
    pub fn cause(&self) -> Option<&str> {
        match self {
            Self::Refused(refusal) => Refusal::cause(refusal),
            Self::Unreachable { .. } => None,
        }
    }

    /// The stable reason, if a member gave one.
    #[must_use]
    pub fn reason(&self) -> Option<&str> {
        match self {
            Self::Refused(refusal) => Some(refusal.reason.as_str()).filter(|text| !text.is_empty()),
            Self::Unreachable { .. } => None,
        }
    }
}

impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let info = status.get_details_error_info();
        let (reason, metadata) = info.map(|info| (info.reason, info.metadata)).unwrap_or_default();
        Self::Refused(Box::new(Refusal {
            code: status.code(),
            reason,
            message: status.message().to_owned(),
            metadata: metadata.into_iter().collect(),
        }))
    }
}

/// Reasons for `UNAVAILABLE` that concern an image's source or a BMC, and not the cluster.
const EXTERNAL_REASONS: [&str; 3] =
    ["IMAGE_SOURCE_UNREACHABLE", "IMAGE_SOURCE_CHANGED", "CONSOLE_CLOSED"];

/// Reasons for `UNAVAILABLE` with which a working member reports another service.
const UPSTREAM_REASONS: [&str; 4] =
    ["NO_IMAGE_CACHE", "NO_CONDUCTOR_ONLINE", "CONDUCTOR_UNREACHABLE", "HARDWARE"];

/// Whether a member has answered that a service behind it has failed.
pub(crate) fn is_of_upstream(status: &Status) -> bool {
    status.get_details_error_info().is_some_and(|it| {
        UPSTREAM_REASONS.contains(&&*it.reason) || it.reason.starts_with("IMAGE_")
    })
}

/// Whether a retry may succeed, at another member or later.
pub(crate) fn is_transient(status: &Status) -> bool {
    match status.code() {
        Code::Unavailable => {
            let info = status.get_details_error_info();
            info.is_none_or(|info| !EXTERNAL_REASONS.contains(&info.reason.as_str()))
        }
        Code::DeadlineExceeded => true,
        // A broken connection yields these codes. Unlike a member's own errors, it has no
        // `ErrorInfo`.
        Code::Unknown | Code::Internal | Code::Cancelled => {
            // A decoding error would recur at every member.
            status.get_details_error_info().is_none()
                && !status.message().starts_with("failed to decode Protobuf message")
        }
        Code::Ok
        | Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::FailedPrecondition
        | Code::Aborted
        | Code::OutOfRange
        | Code::Unimplemented
        | Code::DataLoss
        | Code::Unauthenticated => false,
    }
}

#[cfg(test)]
mod tests {
    use tonic_types::ErrorDetails;

    use super::*;

    #[test]
    fn refusal_keeps_reason_and_metadata() {
        let metadata = [("field".to_owned(), "name".to_owned())];
        let details = ErrorDetails::with_error_info("INVALID_FIELD", "bessemer", metadata);
        let status = Status::with_error_details(Code::InvalidArgument, "name is wrong", details);
        let error = Error::from(status);
        assert_eq!(
            (error.reason(), error.to_string().as_str()),
            (Some("INVALID_FIELD"), "name is wrong")
        );
        let Error::Refused(refusal) = error else { panic!("{error}") };
        assert_eq!(refusal.metadata["field"], "name");
    }

    #[test]
    fn retries_broken_connection_but_not_server_defect() {
        assert!(is_transient(&Status::unknown("transport error")));
        let details = ErrorDetails::with_error_info("STORAGE_FAILED", "bessemer", []);
        assert!(!is_transient(&Status::with_error_details(Code::Internal, "damaged", details)));
        assert!(!is_transient(&Status::aborted("version conflict")));
        let unavailable = |reason: &str| {
            let details = ErrorDetails::with_error_info(reason, "bessemer", []);
            Status::with_error_details(Code::Unavailable, "x", details)
        };
        assert!(is_transient(&unavailable("NO_LEADER")));
        assert!(!is_transient(&unavailable("IMAGE_SOURCE_UNREACHABLE")), "the cluster is there");
        assert!(!is_transient(&unavailable("CONSOLE_CLOSED")));
    }
}
