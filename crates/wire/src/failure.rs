//! Maps service errors to gRPC statuses.

mod api_error;
mod code;

use std::time::Duration;

use bessemer_domain::{Invalid, Rejection};
use tonic::{Code, Status};
use tonic_types::StatusExt;

use crate::quantity;
pub use api_error::ApiError;
use bessemer_text::legacy;
pub use code::ErrorCode;

/// The `domain` of every `google.rpc.ErrorInfo` of ours.
pub const ERROR_DOMAIN: &str = "bessemer";

/// The start of `caller` in a refusal by the rules for projects.
const PROJECT_CALLER: &str = "project ";

/// The server-side error of a request. Converts into a [`Status`].
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum Failure {
    /// A value that cannot be accepted.
    #[error(transparent)]
    Invalid(#[from] Invalid),
    /// A well-formed command that the domain rejected.
    #[error(transparent)]
    Rejected(#[from] Rejection),
    /// No such member of the Raft group.
    #[error("{message}")]
    MemberNotFound { id: u64, message: String },
    /// The id or address is another member's.
    #[error("{message}")]
    MemberTaken {
        /// The conflicting member.
        holder: u64,
        address: String,
        message: String,
    },
    /// The member has not caught up, or is not a voter.
    #[error("{message}")]
    MemberNotReady {
        id: u64,
        /// Log entries that it lacks, if they are the reason.
        lag: Option<u64>,
        message: String,
    },
    /// The remaining voters would have no quorum.
    #[error("{message}")]
    QuorumAtRisk {
        /// The remaining voters that are reachable.
        up: Vec<u64>,
        /// The remaining voters that are unreachable.
        down: Vec<u64>,
        message: String,
    },
    /// A membership change timed out.
    #[error("{message}")]
    ChangeUnfinished { message: String },
    /// An upgrade is unfinished.
    #[error("{message}")]
    Upgrading { message: String },
    #[error("no leader is known; the members are electing one, or too few of them are up")]
    NoLeader,
    #[error("{operation} was not done within {limit:?}; retry with the same command id")]
    TimedOut { operation: &'static str, limit: Duration },
    /// No online conductor can drive the node.
    #[error("no conductor that can drive node {node} is online; try again later")]
    NoConductorOnline {
        /// Name or id of the node.
        node: String,
    },
    /// No image cache answers.
    #[error("none of the {configured} configured image caches answers; last error: {last}")]
    NoImageCache {
        /// How many were tried.
        configured: usize,
        /// The error of the last cache tried.
        last: String,
    },
    /// A member cannot reach a conductor.
    #[error("this member cannot reach the conductor at {address}: {reason}")]
    ConductorUnreachable {
        /// The conductor's advertised address.
        address: String,
        reason: String,
    },
    /// Another user has the machine's serial console open.
    #[error("{holder} has had the console of node {node} open for {}", quantity::duration(*held_for))]
    ConsoleInUse {
        /// Id of the node.
        node: String,
        holder: String,
        held_for: Duration,
    },
    /// The serial console could not be opened, or was closed remotely.
    #[error("no console of node {node}: {reason}")]
    ConsoleClosed {
        /// Id of the node.
        node: String,
        /// The cause, with any remedy.
        reason: String,
    },
    /// An agent that came to the wrong conductor, or with the wrong token.
    #[error(
        "this conductor does not hold node {node}, or the token is not the node's; look the node up again"
    )]
    SessionNotAdmitted {
        /// Id of the node.
        node: String,
    },
    /// The caller has no valid credentials.
    #[error("{message}")]
    Unauthenticated { what: String, message: String },
    /// The caller is authenticated, but lacks permission.
    #[error("{message}")]
    PermissionDenied { who: String, what: String, message: String },
    /// The caller has exceeded a rate limit.
    #[error("{message}")]
    RateLimited {
        /// The caller's identity or address.
        who: String,
        what: String,
        /// The time until the next call would be accepted.
        retry_after: Duration,
        message: String,
    },
    /// Retention has dropped the requested events.
    #[error(
        "{what} are no longer retained: by event_retention_days, history begins with revision {first} at this member"
    )]
    EventsDropped {
        what: String,
        /// The first revision that is kept.
        first: u64,
    },
    /// The member has stopped or is about to.
    #[error("this member is stopping; use another member")]
    Stopping,
    /// Stored data is unusable.
    #[error("stored data cannot be used: {what}")]
    Stored {
        /// Describes the problem without quoting the data.
        what: String,
    },
}

impl Failure {
    /// No resource of this kind has the id or name `reference`.
    #[must_use]
    pub fn not_found(kind: &str, reference: &str) -> Self {
        Self::Rejected(Rejection::NotFound {
            kind: kind.to_owned(),
            reference: reference.to_owned(),
        })
    }

    /// Its stable reason.
    #[must_use]
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::Invalid(_) => ErrorCode::InvalidField,
            Self::Rejected(rejection) => rejection_code(rejection),
            Self::MemberNotFound { .. } => ErrorCode::MemberNotFound,
            Self::MemberTaken { .. } => ErrorCode::MemberTaken,
            Self::MemberNotReady { .. } => ErrorCode::MemberNotReady,
            Self::QuorumAtRisk { .. } => ErrorCode::QuorumAtRisk,
            Self::ChangeUnfinished { .. } => ErrorCode::ChangeUnfinished,
            Self::Upgrading { .. } => ErrorCode::Upgrading,
            Self::NoLeader => ErrorCode::NoLeader,
            Self::TimedOut { .. } => ErrorCode::TimedOut,
            Self::NoConductorOnline { .. } => ErrorCode::NoConductorOnline,
            Self::NoImageCache { .. } => ErrorCode::NoImageCache,
            Self::ConductorUnreachable { .. } => ErrorCode::ConductorUnreachable,
            Self::ConsoleInUse { .. } => ErrorCode::ConsoleInUse,
            Self::ConsoleClosed { .. } => ErrorCode::ConsoleClosed,
            Self::SessionNotAdmitted { .. } => ErrorCode::SessionNotAdmitted,
            Self::Unauthenticated { .. } => ErrorCode::Unauthenticated,
            Self::PermissionDenied { .. } => ErrorCode::PermissionDenied,
            Self::RateLimited { .. } => ErrorCode::RateLimited,
            Self::EventsDropped { .. } => ErrorCode::EventsDropped,
            Self::Stopping => ErrorCode::Stopping,
            Self::Stored { .. } => ErrorCode::StorageFailed,
        }
    }

    /// A refusal by the rules for projects, which no role lifts. `details` follows "may not".
    #[must_use]
    pub fn denied_to_project(project: &str, action: &str, details: &str) -> Self {
        let who = format!("{PROJECT_CALLER}{project}");
        let message = format!("{who} may not {details}");
        Self::PermissionDenied { who, what: action.to_owned(), message }
    }

    /// The request field that is invalid, if that is the failure.
    #[must_use]
    pub fn field(&self) -> Option<String> {
        self.metadata().into_iter().find_map(|(key, value)| (key == "field").then_some(value))
    }

    /// The value of HTTP's `Retry-After` for a rate-limited caller.
    #[must_use]
    pub fn retry_after_seconds(&self) -> Option<u64> {
        let Self::RateLimited { retry_after, .. } = self else { return None };
        Some(retry_after.as_secs() + u64::from(retry_after.subsec_nanos() > 0))
    }

    /// The machine-readable metadata of `google.rpc.ErrorInfo`.
    fn metadata(&self) -> Vec<(&'static str, String)> {
        match self {
            Self::Invalid(invalid) => invalid_metadata(invalid),
            Self::Rejected(rejection) => rejection_metadata(rejection),
            Self::TimedOut { operation, limit } => vec![
                ("operation", (*operation).to_owned()),
                ("limit_milliseconds", limit.as_millis().to_string()),
            ],
            Self::NoConductorOnline { node }
            | Self::SessionNotAdmitted { node }
            | Self::ConsoleClosed { node, .. } => vec![("node", node.clone())],
            Self::ConsoleInUse { node, holder, .. } => {
                vec![("node", node.clone()), ("holder", holder.clone())]
            }
            Self::ConductorUnreachable { address, .. } => vec![("address", address.clone())],
            Self::NoImageCache { configured, .. } => vec![("configured", configured.to_string())],
            Self::MemberNotFound { id, .. } => vec![("member", id.to_string())],
            Self::MemberTaken { holder, address, .. } => {
                vec![("member", holder.to_string()), ("address", address.clone())]
            }
            Self::MemberNotReady { id, lag, .. } => {
                let lag = lag.map(|lag| ("lag", lag.to_string()));
                std::iter::once(("member", id.to_string())).chain(lag).collect()
            }
            Self::QuorumAtRisk { up, down, .. } => {
                vec![("up", joined(up)), ("down", joined(down))]
            }
            Self::Unauthenticated { what, .. } => vec![("call", what.clone())],
            Self::PermissionDenied { who, what, .. } => {
                let project = legacy::project_of_caller(who).map(|it| ("project", it.to_owned()));
                [("caller", who.clone()), ("call", what.clone())]
                    .into_iter()
                    .chain(project)
                    .collect()
            }
            Self::RateLimited { who, what, .. } => {
                vec![("caller", who.clone()), ("call", what.clone())]
            }
            Self::EventsDropped { first, .. } => vec![("first_revision", first.to_string())],
            Self::ChangeUnfinished { .. }
            | Self::Upgrading { .. }
            | Self::NoLeader
            | Self::Stopping
            | Self::Stored { .. } => Vec::new(),
        }
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Self {
        ApiError::from(failure).into()
    }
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
    match code {
        Code::InvalidArgument => 400,
        Code::Unauthenticated => 401,
        Code::PermissionDenied => 403,
        Code::NotFound => 404,
        Code::FailedPrecondition | Code::Aborted | Code::AlreadyExists => 409,
        Code::ResourceExhausted => 429,
        Code::Unavailable | Code::DeadlineExceeded => 503,
        _ => 500,
    }
}

fn rejection_code(rejection: &Rejection) -> ErrorCode {
    match rejection {
        Rejection::Invalid(_) => ErrorCode::InvalidField,
        Rejection::NotFound { kind, .. } => match kind.as_str() {
            "node" => ErrorCode::NodeNotFound,
            "port" => ErrorCode::PortNotFound,
            _ => ErrorCode::ResourceNotFound,
        },
        Rejection::AlreadyExists { .. } => ErrorCode::AlreadyExists,
        Rejection::IllegalTransition { .. } => ErrorCode::IllegalTransition,
        Rejection::VersionConflict { .. } => ErrorCode::VersionConflict,
        Rejection::InMaintenance { .. } => ErrorCode::InMaintenance,
        Rejection::Protected { .. } => ErrorCode::NodeProtected,
        Rejection::Retired { .. } => ErrorCode::NodeRetired,
        Rejection::Busy { .. } => ErrorCode::NodeBusy,
        Rejection::CommandIdReused { .. } => ErrorCode::CommandIdReused,
        Rejection::OutcomeForgotten { .. } => ErrorCode::OutcomeForgotten,
        Rejection::NoConductor { .. } => ErrorCode::NoConductorForDriver,
        Rejection::NoSuccessor { .. } => ErrorCode::NoSuccessor,
        Rejection::StaleEpoch { .. } => ErrorCode::StaleEpoch,
        Rejection::NotOwner { .. } => ErrorCode::NotOwner,
        Rejection::StillClaimed { .. } => ErrorCode::StillClaimed,
        Rejection::NotRegistered { .. } => ErrorCode::ConductorNotRegistered,
        Rejection::StepNotInProgress { .. } => ErrorCode::StepNotInProgress,
        Rejection::RolloutNotRunning { .. } => ErrorCode::RolloutNotRunning,
        Rejection::NotChecking { .. } => ErrorCode::NodeNotChecking,
        Rejection::AgentNotExpected { .. } => ErrorCode::AgentNotExpected,
        Rejection::AgentAlreadyBound { .. } => ErrorCode::AgentAlreadyBound,
        Rejection::AlreadyInitialised { .. } => ErrorCode::ClusterAlreadyInitialised,
    }
}

fn invalid_metadata(invalid: &Invalid) -> Vec<(&'static str, String)> {
    vec![("field", invalid.field.clone()), ("value", invalid.value.clone())]
}

fn rejection_metadata(rejection: &Rejection) -> Vec<(&'static str, String)> {
    match rejection {
        Rejection::Invalid(invalid) => invalid_metadata(invalid),
        Rejection::NotFound { kind, reference } => {
            vec![("kind", kind.clone()), ("reference", reference.clone())]
        }
        Rejection::AlreadyExists { field, value, holder } => {
            vec![("field", field.clone()), ("value", value.clone()), ("holder", holder.clone())]
        }
        Rejection::IllegalTransition { node, state, verb, allowed } => vec![
            ("node", node.clone()),
            ("state", state.to_string()),
            ("verb", verb.clone()),
            ("allowed", joined(allowed)),
        ],
        Rejection::VersionConflict { node, expected, current } => vec![
            ("node", node.clone()),
            ("expected", expected.to_string()),
            ("current", current.to_string()),
        ],
        Rejection::InMaintenance { node, reason, verb }
        | Rejection::Protected { node, reason, verb }
        | Rejection::Retired { node, reason, verb } => {
            vec![("node", node.clone()), ("reason", reason.clone()), ("verb", verb.clone())]
        }
        Rejection::Busy { node, work, verb } => {
            vec![("node", node.clone()), ("work", work.clone()), ("verb", verb.clone())]
        }
        Rejection::CommandIdReused { command_id } | Rejection::OutcomeForgotten { command_id } => {
            vec![("command_id", command_id.to_string())]
        }
        Rejection::NoConductor { group, driver, known } => vec![
            ("conductor_group", group.clone()),
            ("driver", driver.clone()),
            ("known", joined(known)),
        ],
        Rejection::NoSuccessor { conductor, nodes, group, driver } => vec![
            ("conductor", conductor.to_string()),
            ("nodes", nodes.to_string()),
            ("conductor_group", group.clone()),
            ("driver", driver.clone()),
        ],
        Rejection::StaleEpoch { given, held } => {
            vec![("given", given.to_string()), ("held", held.to_string())]
        }
        Rejection::NotOwner { conductor, owner } => {
            vec![("conductor", conductor.to_string()), ("owner", owner.clone())]
        }
        Rejection::StillClaimed { conductor, holder } => {
            vec![("conductor", conductor.to_string()), ("holder", holder.to_string())]
        }
        Rejection::NotRegistered { conductor } => vec![("conductor", conductor.to_string())],
        Rejection::StepNotInProgress { plan, index } => {
            vec![("plan", plan.to_string()), ("index", index.to_string())]
        }
        Rejection::RolloutNotRunning { rollout, state, verb } => {
            vec![("rollout", rollout.clone()), ("state", state.clone()), ("verb", verb.clone())]
        }
        Rejection::NotChecking { node, rollout, stage } => {
            vec![("node", node.clone()), ("rollout", rollout.clone()), ("state", stage.clone())]
        }
        Rejection::AgentNotExpected { node, state } => {
            vec![("node", node.clone()), ("state", state.to_string())]
        }
        Rejection::AgentAlreadyBound { node } => vec![("node", node.clone())],
        Rejection::AlreadyInitialised { revision } => vec![("revision", revision.to_string())],
    }
}

fn joined<T: ToString>(items: &[T]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use bessemer_domain::Revision;
    use bessemer_domain::model::ids::{CommandId, ConductorId};
    use bessemer_domain::model::node::{ProvisionState, Verb};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn project_refusals_and_invalid_fields_are_in_the_metadata() {
        let project = |failure: Failure| {
            Status::from(failure).get_details_error_info().unwrap().metadata.remove("project")
        };
        let by_role = Failure::PermissionDenied {
            who: "reader bob".into(),
            what: "NodeService/DeleteNode".into(),
            message: "m".into(),
        };
        assert_eq!(project(by_role), None);
        assert_eq!(project(Failure::denied_to_project("blue", "a", "a")).unwrap(), "blue");

        let revoked = Failure::from(Rejection::Invalid(Invalid::new("token", "", "is revoked")));
        assert_eq!(invalid_field(&revoked.into()).unwrap(), "token");
        assert_eq!(invalid_field(&Failure::NoLeader.into()), None);
    }

    /// One of each. The test below fails when a code is missing here.
    fn one_of_each() -> Vec<Failure> {
        let node = || "node-7".to_owned();
        let conductor = ConductorId::try_new("c1").unwrap();
        let rejections = vec![
            Rejection::AlreadyExists { field: "name".into(), value: node(), holder: "x".into() },
            Rejection::IllegalTransition {
                node: node(),
                state: ProvisionState::Active,
                verb: "provide".into(),
                allowed: vec![Verb::Rebuild, Verb::Undeploy],
            },
            Rejection::VersionConflict { node: node(), expected: 3, current: 5 },
            Rejection::InMaintenance { node: node(), reason: "fan".into(), verb: "deploy".into() },
            Rejection::Protected { node: node(), reason: "db".into(), verb: "undeploy".into() },
            Rejection::Retired { node: node(), reason: "old".into(), verb: "provide".into() },
            Rejection::Busy { node: node(), work: "deploying".into(), verb: "power on".into() },
            Rejection::CommandIdReused { command_id: CommandId::new(Uuid::nil()) },
            Rejection::OutcomeForgotten { command_id: CommandId::new(Uuid::nil()) },
            Rejection::NoConductor { group: String::new(), driver: "ilo".into(), known: vec![] },
            Rejection::StaleEpoch { given: 1, held: 2 },
            Rejection::NoSuccessor {
                conductor: conductor.clone(),
                nodes: 2,
                group: String::new(),
                driver: "fake".into(),
            },
            Rejection::NotOwner { conductor: conductor.clone(), owner: "c2".into() },
            Rejection::StillClaimed { conductor: conductor.clone(), holder: conductor.clone() },
            Rejection::NotRegistered { conductor },
            Rejection::StepNotInProgress { plan: CommandId::new(Uuid::nil()), index: 2 },
            Rejection::RolloutNotRunning {
                rollout: "r".into(),
                state: "completed".into(),
                verb: "pause".into(),
            },
            Rejection::NotChecking { node: node(), rollout: "r".into(), stage: "deploying".into() },
            Rejection::AgentNotExpected { node: node(), state: ProvisionState::Active },
            Rejection::AgentAlreadyBound { node: node() },
            Rejection::AlreadyInitialised { revision: Revision(1) },
        ];
        let mut all: Vec<_> = rejections.into_iter().map(Failure::Rejected).collect();
        all.extend([
            Failure::Invalid(Invalid::new("name", "a b", "holds a space")),
            Failure::not_found("node", "nodule"),
            Failure::not_found("port", "52:54:00:00:00:01"),
            Failure::not_found("event", "9"),
            Failure::MemberNotFound { id: 9, message: "no member 9".into() },
            Failure::MemberTaken { holder: 2, address: "h:1".into(), message: "taken".into() },
            Failure::MemberNotReady { id: 4, lag: Some(7), message: "behind".into() },
            Failure::QuorumAtRisk { up: vec![1], down: vec![2, 3], message: "few".into() },
            Failure::ChangeUnfinished { message: "waiting".into() },
            Failure::Upgrading { message: "upgrade".into() },
            Failure::NoLeader,
            Failure::TimedOut { operation: "commit", limit: Duration::from_secs(5) },
            Failure::NoConductorOnline { node: node() },
            Failure::NoImageCache { configured: 2, last: "refused".into() },
            Failure::ConductorUnreachable { address: "http://c1:1".into(), reason: "down".into() },
            Failure::ConsoleInUse { node: node(), holder: "ada".into(), held_for: Duration::ZERO },
            Failure::ConsoleClosed { node: node(), reason: "ada has taken it over".into() },
            Failure::SessionNotAdmitted { node: node() },
            Failure::Unauthenticated { what: "NodeService/GetNode".into(), message: "m".into() },
            Failure::PermissionDenied {
                who: "reader bob".into(),
                what: "NodeService/DeleteNode".into(),
                message: "m".into(),
            },
            Failure::RateLimited {
                who: "reader bob".into(),
                what: "NodeService/GetNode".into(),
                retry_after: Duration::from_secs(1),
                message: "m".into(),
            },
            Failure::EventsDropped { what: "the events after revision 3".into(), first: 9 },
            Failure::Stopping,
            Failure::Stored { what: "event 3 does not decode".into() },
        ]);
        all
    }

    #[test]
    fn every_code_reaches_the_caller_with_its_reason_and_metadata() {
        let mut seen = HashSet::new();
        for failure in one_of_each() {
            let code = failure.code();
            let (message, metadata) = (failure.to_string(), failure.metadata());
            let status = Status::from(failure);
            let info = status.get_details_error_info().expect("every status carries ErrorInfo");
            assert_eq!((status.code(), status.message()), (code.grpc(), message.as_str()));
            assert_eq!((info.reason.as_str(), info.domain.as_str()), (code.reason(), "bessemer"));
            for (key, value) in metadata {
                assert_eq!(info.metadata.get(key), Some(&value), "{key} of {}", code.reason());
            }
            seen.insert(code);
        }
        let missing: Vec<_> = ErrorCode::ALL.iter().filter(|code| !seen.contains(code)).collect();
        assert!(missing.is_empty(), "nothing leads to {missing:?}");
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
        let failure = Failure::Rejected(Rejection::IllegalTransition {
            node: "n".into(),
            state: ProvisionState::Active,
            verb: "provide".into(),
            allowed: vec![Verb::Rebuild, Verb::Undeploy],
        });
        let info = Status::from(failure).get_details_error_info().unwrap();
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
            let failure = one_of_each().into_iter().find(|it| it.code() == code).unwrap();
            let info = Status::from(failure).get_details_error_info().unwrap();
            assert_eq!(info.metadata["reason"], reason);
        }
    }
}
