//! Converts between the error of a request and a gRPC status.

use std::collections::HashMap;

use bessemer_domain::{Category, ErrorCode, ErrorKind, RequestError};
use bessemer_text::mark_empty;
use strum::VariantArray;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

/// The `domain` of every `google.rpc.ErrorInfo` of ours.
pub const ERROR_DOMAIN: &str = "bessemer";

/// The status that a caller gets.
pub fn to_status(error: impl Into<RequestError>) -> Status {
    let error = error.into();
    let (code, message) = (grpc_code(error.category()), mark_empty(&error.to_string()));
    if matches!(error.kind(), ErrorKind::Relayed { reason: None, .. }) {
        return Status::new(code, message);
    }
    let metadata: HashMap<_, _> = error.metadata().into_iter().collect();
    let mut details = ErrorDetails::with_error_info(error.reason(), ERROR_DOMAIN, metadata);
    if let Some(delay) = error.retry_after() {
        details.set_retry_info(Some(delay));
    }
    Status::with_error_details(code, message, details)
}

/// The error that another service has returned.
#[must_use]
#[expect(clippy::needless_pass_by_value, reason = "it is made for `map_err`")]
pub fn from_status(status: Status) -> RequestError {
    let (reason, fields) =
        status.get_details_error_info().map(|it| (it.reason, it.metadata)).unzip();
    let relayed = ErrorKind::Relayed {
        category: category(status.code()),
        reason,
        message: status.message().to_owned(),
        fields: fields.into_iter().flatten().collect(),
        retry_after: status.get_details_retry_info().and_then(|it| it.retry_delay),
    };
    relayed.into()
}

fn grpc_code(category: Category) -> Code {
    Code::from_i32(category as i32)
}

const fn category(code: Code) -> Category {
    Category::VARIANTS[code as usize]
}

/// The request field that a server has refused as invalid.
#[must_use]
pub fn invalid_field(status: &Status) -> Option<String> {
    let mut info = status.get_details_error_info()?;
    info.metadata.remove("field").filter(|_| info.reason == ErrorCode::InvalidField.reason())
}

/// The retry delay of a rate-limited call, in whole seconds for HTTP's `Retry-After`.
#[must_use]
pub fn retry_after_seconds(status: &Status) -> Option<u64> {
    let delay = status.get_details_retry_info()?.retry_delay?;
    Some(delay.as_secs() + u64::from(delay.subsec_nanos() > 0))
}

/// The usual HTTP status for a gRPC code.
#[must_use]
pub const fn http_status(code: Code) -> u16 {
    category(code).http_status()
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::time::Duration;

    use bessemer_domain::model::ids::{CommandId, ConductorId};
    use bessemer_domain::node::{ProvisionState, Verb};
    use bessemer_domain::{Cause, Details, Invalid, Revision};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn project_refusals_and_invalid_fields_are_in_the_metadata() {
        let project = |failure: RequestError| {
            to_status(failure).get_details_error_info().unwrap().metadata.remove("project")
        };
        let by_role = ErrorKind::PermissionDenied {
            who: "reader bob".into(),
            what: "NodeService/DeleteNode".into(),
            project: None,
            message: "m".into(),
        };
        assert_eq!(project(by_role.into()), None);
        assert_eq!(
            project(RequestError::denied_to_project("blue", "a", "a".into())).unwrap(),
            "blue"
        );

        let revoked = Invalid::new("token", "", "is revoked");
        assert_eq!(invalid_field(&to_status(revoked)).unwrap(), "token");
        assert_eq!(invalid_field(&to_status(ErrorKind::NoLeader)), None);
    }

    /// One of each. The test below fails when a code is missing here.
    fn one_of_each() -> Vec<RequestError> {
        let node = || "node-7".to_owned();
        let conductor = ConductorId::try_new("c1").unwrap();
        let rejections = vec![
            ErrorKind::AlreadyExists { field: "name".into(), value: node(), holder: "x".into() },
            ErrorKind::IllegalTransition {
                node: node(),
                state: ProvisionState::Active,
                verb: "provide".into(),
                allowed: vec![Verb::Rebuild, Verb::Undeploy],
            },
            ErrorKind::VersionConflict { node: node(), expected: 3, current: 5 },
            ErrorKind::InMaintenance { node: node(), reason: "fan".into(), verb: "deploy".into() },
            ErrorKind::Protected { node: node(), reason: "db".into(), verb: "undeploy".into() },
            ErrorKind::Retired { node: node(), reason: "old".into(), verb: "provide".into() },
            ErrorKind::Busy { node: node(), work: "deploying".into(), verb: "power on".into() },
            ErrorKind::CommandIdReused { command_id: CommandId::new(Uuid::nil()) },
            ErrorKind::OutcomeForgotten { command_id: CommandId::new(Uuid::nil()) },
            ErrorKind::NoConductor { group: String::new(), driver: "ilo".into(), known: vec![] },
            ErrorKind::StaleEpoch { given: 1, held: 2 },
            ErrorKind::NoSuccessor {
                conductor: conductor.clone(),
                nodes: 2,
                group: String::new(),
                driver: "fake".into(),
            },
            ErrorKind::NotOwner { conductor: conductor.clone(), owner: "c2".into() },
            ErrorKind::StillClaimed { conductor: conductor.clone(), holder: conductor.clone() },
            ErrorKind::NotRegistered { conductor },
            ErrorKind::StepNotInProgress { plan: CommandId::new(Uuid::nil()), index: 2 },
            ErrorKind::RolloutNotRunning {
                rollout: "r".into(),
                state: "completed".into(),
                verb: "pause".into(),
            },
            ErrorKind::NotChecking { node: node(), rollout: "r".into(), stage: "deploying".into() },
            ErrorKind::AgentNotExpected { node: node(), state: ProvisionState::Active },
            ErrorKind::AgentAlreadyBound { node: node() },
            ErrorKind::AlreadyInitialised { revision: Revision(1) },
        ];
        let mut all = rejections;
        all.extend([
            ErrorKind::Invalid(Invalid::new("name", "a b", "holds a space")),
            ErrorKind::MemberNotFound { id: 9, message: "no member 9".into() },
            ErrorKind::MemberTaken { holder: 2, address: "h:1".into(), message: "taken".into() },
            ErrorKind::MemberNotReady { id: 4, lag: Some(7), message: "behind".into() },
            ErrorKind::QuorumAtRisk { up: vec![1], down: vec![2, 3], message: "few".into() },
            ErrorKind::ChangeUnfinished { message: "waiting".into() },
            ErrorKind::Upgrading { message: "upgrade".into() },
            ErrorKind::NoLeader,
            ErrorKind::TimedOut { operation: "commit".into(), limit: Duration::from_secs(5) },
            ErrorKind::NoConductorOnline { node: node() },
            ErrorKind::NoImageCache { configured: 2, last: "refused".into() },
            ErrorKind::ConductorUnreachable {
                address: "http://c1:1".into(),
                reason: "down".into(),
            },
            ErrorKind::ConsoleInUse { node: node(), holder: "ada".into(), held_for: "0s".into() },
            ErrorKind::ConsoleClosed { node: node(), reason: "ada has taken it over".into() },
            ErrorKind::SessionNotAdmitted { node: node() },
            ErrorKind::Unauthenticated { what: "NodeService/GetNode".into(), message: "m".into() },
            ErrorKind::PermissionDenied {
                who: "reader bob".into(),
                what: "NodeService/DeleteNode".into(),
                project: None,
                message: "m".into(),
            },
            ErrorKind::RateLimited {
                who: "reader bob".into(),
                what: "NodeService/GetNode".into(),
                retry_after: Duration::from_secs(1),
                message: "m".into(),
            },
            ErrorKind::EventsDropped { what: "the events after revision 3".into(), first: 9 },
            ErrorKind::Stopping,
            ErrorKind::Stored { what: "event 3 does not decode".into() },
        ]);
        let shortage = Details::from(Cause::NotEnoughNodes).with("needed", "2");
        let shortage = RequestError::new(Invalid::new("count", "2", "is too many"), shortage);
        let missing = ["node", "port", "event"].map(|kind| RequestError::not_found(kind, "9"));
        all.into_iter().map(RequestError::from).chain(missing).chain([shortage]).collect()
    }

    #[test]
    fn every_code_reaches_the_caller_with_its_reason_and_metadata() {
        let mut seen = HashSet::new();
        for failure in one_of_each() {
            let code = failure.code().unwrap();
            let (message, metadata) = (failure.to_string(), failure.metadata());
            let status = to_status(failure);
            let info = status.get_details_error_info().expect("every status carries ErrorInfo");
            assert_eq!(
                (status.code(), status.message()),
                (grpc_code(code.category()), message.as_str())
            );
            assert_eq!((info.reason.as_str(), info.domain.as_str()), (code.reason(), "bessemer"));
            for (key, value) in metadata {
                assert_eq!(info.metadata.get(&key), Some(&value), "{key} of {}", code.reason());
            }
            seen.insert(code);
        }
        let missing: Vec<_> = ErrorCode::ALL.iter().filter(|code| !seen.contains(code)).collect();
        assert!(missing.is_empty(), "nothing leads to {missing:?}");
    }

    #[test]
    fn another_service_s_status_is_passed_on_unchanged() {
        let plain =
            Category::VARIANTS.iter().map(|&it| Status::new(grpc_code(it), "from the transport"));
        for status in one_of_each().into_iter().map(to_status).chain(plain) {
            let passed = to_status(from_status(status.clone()));
            assert_eq!((passed.code(), passed.message()), (status.code(), status.message()));
            let details = |it: &Status| {
                let info = it.get_details_error_info().map(|it| (it.reason, it.metadata));
                (info, retry_after_seconds(it))
            };
            assert_eq!(details(&passed), details(&status));
        }
        for &category in Category::VARIANTS {
            assert_eq!(format!("{category:?}"), format!("{:?}", grpc_code(category)));
        }
    }

    #[test]
    fn reasons_are_distinct_and_well_formed() {
        let reasons: HashSet<_> = ErrorCode::ALL.iter().map(|code| code.reason()).collect();
        assert_eq!(reasons.len(), ErrorCode::ALL.len());
        for reason in reasons {
            assert!(
                reason.len() <= 63 && reason.bytes().all(|b| b.is_ascii_uppercase() || b == b'_')
            );
        }
    }

    #[test]
    fn metadata_lists_allowed_verbs() {
        let failure = RequestError::from(ErrorKind::IllegalTransition {
            node: "n".into(),
            state: ProvisionState::Active,
            verb: "provide".into(),
            allowed: vec![Verb::Rebuild, Verb::Undeploy],
        });
        let info = to_status(failure).get_details_error_info().unwrap();
        assert_eq!(info.metadata["allowed"], "rebuild,undeploy");
        assert_eq!(info.metadata["state"], "active");
    }

    #[test]
    fn metadata_explains_refused_node_change() {
        let marks = [
            (ErrorCode::InMaintenance, "fan"),
            (ErrorCode::NodeProtected, "db"),
            (ErrorCode::NodeRetired, "old"),
        ];
        for (code, reason) in marks {
            let failure = one_of_each().into_iter().find(|it| it.is(code)).unwrap();
            let info = to_status(failure).get_details_error_info().unwrap();
            assert_eq!(info.metadata["reason"], reason);
        }
    }
}
